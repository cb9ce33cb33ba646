"""`legacy_rules` brings back the rules of earlier releases, except those that lost messages."""

import pytest

from conftest import FIFO, Cluster, kill, new_queue, redrive, with_headers


@pytest.fixture(scope="module")
def node():
    rules = "sqs_counts, sqs_order, sqs_route, sqs_times, sqs_traces"
    with Cluster(nodes=1, legacy_rules=rules) as node:
        yield node


@pytest.fixture
def create(node):
    return lambda **attributes: new_queue(node.client(node.urls[0]), **attributes)


def only_task(node, queue):
    (task,) = node.native("GET", f"/tasks?queue={queue.name}")["tasks"]
    return task


def test_only_a_longer_retention_applies_to_old_messages(node, create):
    queue = create(MessageRetentionPeriod="600")
    queue.send()
    for seconds in ("900", "60", "60"):
        queue.set(MessageRetentionPeriod=seconds)
        assert only_task(node, queue)["ttl_ms"] == 900_000


def test_only_a_shorter_delay_applies_to_old_messages(node, create):
    fifo = create(**FIFO, DelaySeconds="600")
    fifo.send("A", MessageGroupId="a")
    due = only_task(node, fifo)["run_at"]
    fifo.set(DelaySeconds="900")
    assert only_task(node, fifo)["run_at"] == due
    fifo.set(DelaySeconds="0")
    fifo.send("B", MessageGroupId="a")
    assert fifo.drain() == ["A", "B"]


@pytest.mark.parametrize("kind", [{}, FIFO], ids=["standard", "fifo"])
def test_a_failing_message_stays_first(create, kind):
    queue = create(**kind)
    for body in "ab":
        queue.send(body, MessageGroupId=body)
    for _ in range(5):
        assert queue.bodies(MaxNumberOfMessages=1, VisibilityTimeout=0) == ["a"]


def test_a_message_stays_without_its_dead_letter_queue(create):
    letters = create()
    queue = create(RedrivePolicy=redrive(letters, 1))
    letters.delete_queue()
    kill(queue, "bad")
    assert queue.counts() == (1, 0, 0)


def test_a_retrying_task_is_delayed(node, queue):
    queue.send()
    (task,) = node.native("POST", f"/queues/{queue.name}/dequeue", {})["tasks"]
    node.native("POST", f"/leases/{task['lease']['id']}/nack", {"delay_ms": 600_000})
    assert queue.counts() == (0, 0, 1)


def test_requests_count_as_other(node, queue):
    queue.send()
    metrics = node.http("GET", f"{node.urls[0]}/metrics")[2]
    assert 'ferry_http_requests_total{route="other",status="200"}' in metrics
    assert 'ferry_http_requests_total{route="sqs",status="200"}' not in metrics


def test_a_trace_with_only_a_root_is_kept(node, create):
    queue = create()
    queue.through(with_headers(node.client(node.urls[0]), {"X-Amzn-Trace-Id": "Root=1-57"})).send()
    assert only_task(node, queue)["labels"] == {"AWSTraceHeader": "Root=1-57"}
