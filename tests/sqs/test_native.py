"""An SQS queue is an ordinary queue."""

import base64
import runpy
from pathlib import Path

from conftest import Queue, refused


def test_a_native_worker_sees_messages(queue, cluster):
    queue.send('{"to": "ada"}')
    queue.send("text")
    sent = queue.send("[1]", MessageAttributes={"a": {"DataType": "String", "StringValue": "b"}})
    (found,) = cluster.native("GET", f"/tasks?queue={queue.name}&payload=ada")["tasks"]
    assert "ada" in cluster.http("GET", f"{cluster.node('leader')['http']}/tasks/{found['id']}")[2]
    one, two, three = cluster.native("POST", f"/queues/{queue.name}/dequeue", {"max": 3})["tasks"]
    assert (one["payload"], base64.b64decode(two["payload_base64"])) == (
        {"to": "ada"},
        b"text",
    )
    assert three["payload"] == {
        "sqs_attributes": {"a": {"DataType": "String", "StringValue": "b"}},
        "json": [1],
    }
    assert three["id"] == f"t{int(sent['MessageId'][-12:], 16)}"


def test_a_consumer_receives_native_tasks(sqs, cluster):
    tasks = [
        {"payload": {"a": 1}},
        {"payload_base64": "AP8="},
        {"payload_base64": "aGk="},
    ]
    cluster.native("POST", "/queues/native/tasks", {"tasks": tasks})
    queue = Queue(sqs, "native", {})
    messages = queue.receive()
    assert [message["Body"] for message in messages] == ['{"a": 1}', "AP8=", "hi"]
    queue.delete(messages[0])
    assert cluster.native("GET", "/queues/native")["counts"]["succeeded"] == 1


def test_attributes_are_settings_and_tags_are_annotations(create, cluster):
    queue = create(VisibilityTimeout="7", MessageRetentionPeriod="60")
    settings = cluster.native("GET", f"/queues/{queue.name}")["settings"]
    assert (settings["lease_ms"], settings["ttl_ms"]) == (7_000, 60_000)
    cluster.ferry("queues", "set", queue.name, "--annotation", "owner=mail", "--lease", "9s")
    assert queue.list_queue_tags()["Tags"] == {"owner": "mail"}
    assert queue.attributes()["VisibilityTimeout"] == "9"
    # Native workers need a lease, and an annotation can contain anything.
    queue.set(VisibilityTimeout="0")
    cluster.ferry("queues", "set", queue.name, "--annotation", "aws:sqs:DelaySeconds=soon")
    assert cluster.native("GET", f"/queues/{queue.name}")["settings"]["lease_ms"] == 9_000
    assert queue.attributes()["DelaySeconds"] == "0"


def test_a_full_queue_is_over_its_limit(queue, cluster):
    cluster.ferry("queues", "set", queue.name, "--max-tasks", "1")
    queue.send()
    with refused("OverLimit", status=403):
        queue.send()


def test_the_first_example_of_the_manual(cluster, capsys, tmp_path):
    page = (Path(__file__).parents[2] / "docs/guides/sqs.md").read_text()
    example = page.split("```python")[1].split("```")[0]
    script = tmp_path / "example.py"
    script.write_text(example.replace("http://127.0.0.1:7101", cluster.urls[0]))
    runpy.run_path(script)
    assert capsys.readouterr().out == '{"to": "ada@example.org"}\n'


def test_a_task_that_waits_for_its_retry_is_not_visible(queue, cluster):
    queue.send()
    (task,) = cluster.native("POST", f"/queues/{queue.name}/dequeue", {})["tasks"]
    cluster.native("POST", f"/leases/{task['lease']['id']}/nack", {"delay_ms": 600_000})
    assert queue.counts() == (0, 1, 0)
