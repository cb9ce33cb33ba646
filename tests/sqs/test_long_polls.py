"""A long poll does not outlive its credentials or its queue."""

import pytest

from conftest import credentials, new_queue, refused

pytestmark = pytest.mark.parametrize("role", ["leader", "follower"])
WAIT = {"ReceiveMessageWaitTimeSeconds": "20"}
REVOCATIONS = {
    "replaced": (["aws", "--finish"], "InvalidClientTokenId"),
    "deleted": (["delete"], "InvalidClientTokenId"),
    "restricted": (["set", "--read=*"], "AccessDenied"),
}


@pytest.mark.parametrize("how", REVOCATIONS)
def test_a_poll_with_revoked_credentials_takes_no_message(secure, owner, role, how):
    command, code = REVOCATIONS[how]
    queue = new_queue(owner, **WAIT)
    old = credentials(secure, queue.name, "--consume", queue.name)
    credentials(secure, queue.name)
    with secure.long_poll(queue.through(secure.client(secure.node(role)["http"], **old))) as poll:
        secure.ferry("api-keys", *command, queue.name)
        queue.send()
        with refused(code, status=403):
            poll.result()
    (message,) = queue.receive()
    assert message["Attributes"]["ApproximateReceiveCount"] == "1"


def test_a_poll_with_the_new_credentials_goes_on(secure, owner, role):
    queue = new_queue(owner, **WAIT)
    credentials(secure, queue.name, "--consume", queue.name)
    new = secure.client(secure.node(role)["http"], **credentials(secure, queue.name))
    with secure.long_poll(queue.through(new)) as poll:
        secure.ferry("api-keys", "aws", queue.name, "--finish")
        queue.send()
        assert poll.result() == ["body"]


def test_a_poll_ends_with_its_queue(cluster, role):
    queue = new_queue(cluster.client(cluster.node(role)["http"]), **WAIT)
    with cluster.long_poll(queue) as poll:
        queue.delete_queue()
        assert poll.result(15) == []


def test_a_poll_takes_nothing_from_a_new_queue_with_the_same_name(cluster, role):
    queue = new_queue(cluster.client(cluster.node(role)["http"]), **WAIT)
    with cluster.long_poll(queue) as poll:
        queue.delete_queue()
        queue.sqs.create_queue(QueueName=queue.name)
        queue.send()
        assert poll.result() == []
    (message,) = queue.receive()
    assert message["Attributes"]["ApproximateReceiveCount"] == "1"
