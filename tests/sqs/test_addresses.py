"""The ARNs and the paths of another installation keep working."""

import json

import pytest

from conftest import kill, redrive, refused


def policy(letters, prefix="arn:aws:sqs:ap-south-1:123456789012"):
    return json.dumps({"deadLetterTargetArn": f"{prefix}:{letters.name}", "maxReceiveCount": 1})


def assert_policy(queue, expected):
    assert json.loads(queue.attributes()["RedrivePolicy"]) == json.loads(expected)


def test_a_redrive_policy_reads_back_as_it_was_set(create):
    letters = create()
    queue = create(RedrivePolicy=policy(letters))
    assert_policy(queue, policy(letters))
    kill(queue, "poison")
    assert letters.bodies() == ["poison"]
    for changed in (policy(letters, "arn:aws-cn:sqs:cn-north-1:210987654321"), redrive(letters, 1)):
        queue.set(RedrivePolicy=changed)
        queue.set(VisibilityTimeout="5")
        assert_policy(queue, changed)
    assert "Tags" not in queue.list_queue_tags()


def test_a_redrive_policy_follows_a_native_change(create, cluster):
    queue, other = create(RedrivePolicy=policy(create())), create()
    cluster.native("PATCH", f"/queues/{queue.name}", {"dead_letter_queue": other.name})
    arn = json.loads(queue.attributes()["RedrivePolicy"])["deadLetterTargetArn"]
    assert arn.endswith(f":{other.name}")


def test_creating_a_queue_again_ignores_the_account_and_the_region(create, sqs):
    letters = create()
    queue = create(RedrivePolicy=policy(letters))
    for same in (policy(letters), redrive(letters, 1)):
        sqs.create_queue(QueueName=queue.name, Attributes={"RedrivePolicy": same})
    for different in (policy(create()), redrive(letters, 2)):
        with refused("QueueAlreadyExists", "RedrivePolicy"):
            sqs.create_queue(QueueName=queue.name, Attributes={"RedrivePolicy": different})
    assert_policy(queue, policy(letters))


@pytest.mark.parametrize("path", ["", "/queue", "/queues", "/queue/eu-west-1/123", "/123/team"])
def test_a_client_can_post_to_any_path_that_ends_with_the_queue(queue, cluster, path):
    url = f"{cluster.urls[0]}{path}/{queue.name}"
    sqs = cluster.client(url)
    sqs.send_message(QueueUrl=url, MessageBody="by parameter")
    sqs.send_message(MessageBody="by path")
    assert queue.bodies() == ["by parameter", "by path"]


def test_an_unsigned_request_can_use_such_a_path(queue, cluster):
    url, form = f"{cluster.urls[0]}/queue/{queue.name}", "Action=SendMessage&MessageBody="
    target = {"X-Amz-Target": "AmazonSQS.SendMessage", "Content-Type": "application/x-amz-json-1.0"}
    cluster.http("POST", url, b'{"MessageBody": "json"}', target)
    cluster.http("POST", url, f"{form}form".encode())
    cluster.http("GET", f"{url}?{form}query")
    assert queue.bodies() == ["json", "form", "query"]


def test_such_a_path_can_name_a_missing_queue(cluster):
    with refused("AWS.SimpleQueueService.NonExistentQueue"):
        cluster.client(f"{cluster.urls[0]}/queue/missing").send_message(MessageBody="a")


def test_other_requests_still_reach_the_api_and_the_dashboard(queue, cluster):
    url = cluster.node("leader")["http"]
    for method, path, body, kind in [
        ("GET", f"/queues/{queue.name}", None, "text/html"),
        ("POST", f"/v1/queues/{queue.name}/tasks", b"a=b", "application/problem+json"),
        ("GET", f"/v1/queue/{queue.name}", None, "application/problem+json"),
    ]:
        assert cluster.http(method, url + path, body)[1].get_content_type() == kind
