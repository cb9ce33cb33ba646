"""Order and deduplication in FIFO queues."""

import hashlib

from conftest import refused

INVALID = "InvalidParameterValue"


def test_a_receive_takes_one_group_after_the_other(fifo):
    numbers = [
        fifo.send(body, MessageGroupId=body[0])["SequenceNumber"]
        for body in ("A0", "B0", "A1", "B1", "B2")
    ]
    assert numbers == sorted(set(numbers))
    assert all(len(number) == 20 for number in numbers)
    messages = fifo.receive(MaxNumberOfMessages=4)
    assert [message["Body"] for message in messages] == ["A0", "A1", "B0", "B1"]
    attributes = messages[0]["Attributes"]
    assert attributes["MessageDeduplicationId"] == hashlib.sha256(b"A0").hexdigest()
    assert (attributes["MessageGroupId"], attributes["SequenceNumber"]) == (
        "A",
        numbers[0],
    )
    fifo.delete(messages[2])
    assert fifo.bodies() == []
    fifo.show(messages[3])
    assert fifo.bodies() == ["B1", "B2"]


def test_a_duplicate_gets_the_first_id_even_after_the_delete(fifo):
    first = fifo.send("one", MessageGroupId="a", MessageDeduplicationId="d")
    fifo.delete(fifo.receive()[0])
    again = fifo.send("two", MessageGroupId="b", MessageDeduplicationId="d")
    assert (again["MessageId"], again["MD5OfMessageBody"]) == (
        first["MessageId"],
        hashlib.md5(b"two").hexdigest(),
    )
    entries = [
        {
            "Id": str(index),
            "MessageBody": str(index),
            "MessageGroupId": "a",
            "MessageDeduplicationId": it,
        }
        for index, it in enumerate("xdxy")
    ]
    ids = [entry["MessageId"] for entry in fifo.send_message_batch(Entries=entries)["Successful"]]
    assert (ids[1], ids[2], len(set(ids))) == (first["MessageId"], ids[0], 3)
    assert fifo.bodies() == ["0", "3"]


def test_deduplication_can_be_limited_to_a_group(create):
    fifo = create(FifoQueue="true", DeduplicationScope="messageGroup")
    for group in "aab":
        fifo.send(group, MessageGroupId=group, MessageDeduplicationId="d" * 128)
    received = [(it["Body"], it["Attributes"]["MessageDeduplicationId"]) for it in fifo.receive()]
    assert received == [("a", "d" * 128), ("b", "d" * 128)]


def test_the_rules_of_a_send(fifo, create):
    with refused("MissingParameter", "The request must contain the parameter MessageGroupId."):
        fifo.send()
    with refused(INVALID, "MessageGroupId"):
        fifo.send_message_batch(Entries=[{"Id": "a", "MessageBody": "a"}])
    with refused(
        INVALID,
        "either have ContentBasedDeduplication enabled or MessageDeduplicationId",
    ):
        create(FifoQueue="true").send(MessageGroupId="a")
    fifo.send(MessageGroupId="!~", DelaySeconds=0)
    with refused(
        INVALID,
        "DelaySeconds is invalid. Reason: The request include parameter that is not valid",
    ):
        fifo.send(MessageGroupId="a", DelaySeconds=1)
    for name in ("MessageGroupId", "MessageDeduplicationId"):
        for value in ("", "a b", "a" * 129):
            with refused(
                INVALID,
                f"{name} can only include alphanumeric and punctuation characters.",
            ):
                fifo.send(**{"MessageGroupId": "a", name: value})


def test_an_expired_handle_is_refused(fifo):
    fifo.send(MessageGroupId="a")
    (message,) = fifo.receive(VisibilityTimeout=0)
    with refused(INVALID, "The receipt handle has expired."):
        fifo.delete(message)
    assert fifo.counts() == (1, 0, 0)


def test_a_repeated_receive_returns_the_same_messages(fifo):
    fifo.send("one", MessageGroupId="a")
    first = fifo.receive(ReceiveRequestAttemptId="try")
    assert (len(first), fifo.receive(ReceiveRequestAttemptId="other")) == (1, [])
    assert fifo.receive(ReceiveRequestAttemptId="try") == first
    fifo.delete(first[0])
    fifo.send("two", MessageGroupId="a")
    assert fifo.bodies(ReceiveRequestAttemptId="try") == ["two"]
