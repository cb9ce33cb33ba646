"""A receipt handle belongs to its queue, and in a standard queue it outlasts its timeout."""

import base64

import pytest

from conftest import FIFO, handles, redrive, refused


def renamed(message, old, new):
    handle = base64.urlsafe_b64decode(message["ReceiptHandle"] + "==")
    assert old.name.encode() in handle
    handle = handle.replace(old.name.encode(), new.name.encode())
    return {"ReceiptHandle": base64.urlsafe_b64encode(handle).decode().rstrip("=")}


def receive_counts(queue):
    return [int(it["Attributes"]["ApproximateReceiveCount"]) for it in queue.receive()]


@pytest.mark.parametrize("kind", [{}, FIFO], ids=["standard", "fifo"])
@pytest.mark.parametrize("timeout", [600, 0], ids=["current", "late"])
def test_a_handle_with_the_name_of_another_queue_is_invalid(create, kind, timeout):
    queue, other = create(**kind), create(**kind)
    for it in (queue, other):
        it.send(MessageGroupId="a")
    wrong = renamed(other.receive(VisibilityTimeout=timeout)[0], other, queue)
    before = other.counts()
    for call in (queue.delete, queue.show, lambda message: queue.show(message, 600)):
        with refused("ReceiptHandleIsInvalid"):
            call(wrong)
    messages = [wrong, *queue.receive()]
    for result in (
        queue.change_message_visibility_batch(Entries=handles(messages, VisibilityTimeout=600)),
        queue.delete_message_batch(Entries=handles(messages)),
    ):
        assert [(it["Id"], it["Code"]) for it in result["Failed"]] == [
            ("0", "ReceiptHandleIsInvalid")
        ]
    assert (queue.counts(), other.counts()) == ((0, 0, 0), before)


def test_a_late_change_hides_the_message_without_using_a_receive(clocked):
    queue = clocked.create(RedrivePolicy=redrive(clocked.create(), 2))
    queue.send()
    (message,) = queue.receive()
    for _ in range(2):
        clocked.pass_time(200)
        assert queue.counts() == (1, 0, 0)
        queue.show(message, 600)
        clocked.pass_time(500)
        assert (queue.bodies(), queue.counts()) == ([], (0, 1, 0))
    clocked.pass_time(200)
    assert receive_counts(queue) == [2]


def test_messages_that_were_hidden_late_can_be_shown_deleted_and_purged(queue):
    queue.send_all("abc")
    messages = queue.receive(VisibilityTimeout=0)
    result = queue.change_message_visibility_batch(Entries=handles(messages, VisibilityTimeout=600))
    assert (result.get("Failed"), queue.counts()) == (None, (0, 3, 0))
    queue.show(messages[0])
    queue.delete(messages[1])
    assert (queue.counts(), receive_counts(queue)) == ((1, 1, 0), [2])
    queue.purge_queue()
    assert queue.counts() == (0, 0, 0)


@pytest.mark.parametrize("seconds", [0, 200, 900])
def test_an_older_handle_changes_the_timeout_of_a_later_receive(clocked, seconds):
    queue = clocked.create()
    queue.send()
    (older,) = queue.receive(VisibilityTimeout=0)
    assert queue.receive(VisibilityTimeout=600)
    queue.show(older, seconds)
    if seconds:
        clocked.pass_time(seconds - 100)
        assert queue.counts() == (0, 1, 0)
        clocked.pass_time(200)
    assert receive_counts(queue) == [3]


def test_the_latest_handle_works_after_a_change_with_an_older_one(queue):
    queue.send()
    (older,) = queue.receive(VisibilityTimeout=0)
    (latest,) = queue.receive()
    for message in (older, latest):
        queue.show(message, 600)
    queue.delete(latest)
    assert queue.counts() == (0, 0, 0)


def test_a_late_change_does_not_reach_a_dead_letter(create):
    letters = create()
    queue = create(RedrivePolicy=redrive(letters, 1))
    queue.send()
    (message,) = queue.receive(VisibilityTimeout=0)
    with pytest.raises(queue.sqs.exceptions.ClientError):
        queue.show(message, 600)
    assert letters.counts() == (1, 0, 0)


def test_a_fifo_queue_refuses_late_and_older_handles(fifo):
    fifo.send(MessageGroupId="a")
    (message,) = fifo.receive(VisibilityTimeout=0)
    with refused("AWS.SimpleQueueService.MessageNotInflight"):
        fifo.show(message, 600)
    assert fifo.receive(VisibilityTimeout=600)
    for seconds in (0, 600):
        with refused("InvalidParameterValue", "not available for visibility timeout change"):
            fifo.show(message, seconds)
    assert fifo.counts() == (0, 1, 0)
