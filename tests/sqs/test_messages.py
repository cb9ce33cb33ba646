"""Sending, receiving and deleting messages, alone and in batches."""

import hashlib
import struct
import time
import uuid

import pytest

from conftest import refused

INVALID = "InvalidParameterValue"
PREFIX = "AWS.SimpleQueueService."
ATTRIBUTES = {
    "a.text": {"DataType": "String.name", "StringValue": "Zoë\r\n<&>"},
    "a.number": {"DataType": "Number", "StringValue": "-1.50e3"},
    "bytes": {"DataType": "Binary", "BinaryValue": b"\0\xff"},
}
TRACE = {"AWSTraceHeader": {"DataType": "String", "StringValue": "Root=1-5759e988"}}


def md5(data):
    return hashlib.md5(data).hexdigest()


def attributes_md5(attributes):
    def part(data):
        return struct.pack(">I", len(data)) + data

    data = b""
    for name, it in sorted(attributes.items()):
        kind, value = (
            (b"\1", it["StringValue"].encode())
            if "StringValue" in it
            else (b"\2", it["BinaryValue"])
        )
        data += part(name.encode()) + part(it["DataType"].encode()) + kind + part(value)
    return md5(data)


def text(value="v", data_type="String"):
    return {"DataType": data_type, "StringValue": value}


BODIES = {
    "json": '{"a": 1.10,\n "a": 1e400}',
    "spaces": " 1 ",
    "null": "null",
    "markup": "]]><a b='c'>&amp;\"\r\n\t\x85\u2028+%20=&",
    "unicode": "\U0001f680\ud7ff\ue000\ufffd",
    "surrogate": '"\\ud800"',
    "deep": "[" * 100 + "]" * 100,
    "envelope": '{"sqs_attributes":{},"text":"inner"}',
    "quotes": '"' * 700_000,
}


@pytest.mark.parametrize("attributes", [{}, ATTRIBUTES], ids=["plain", "attributes"])
@pytest.mark.parametrize("name", BODIES)
def test_a_message_arrives_as_it_was_sent(queue, name, attributes):
    body = BODIES[name]
    sent = queue.send(body, MessageAttributes=attributes)
    (message,) = queue.receive(MessageAttributeNames=["All"])
    assert (message["Body"], message.get("MessageAttributes", {})) == (body, attributes)
    assert sent["MD5OfMessageBody"] == message["MD5OfBody"] == md5(body.encode())
    digest = attributes_md5(attributes) if attributes else None
    assert sent.get("MD5OfMessageAttributes") == message.get("MD5OfMessageAttributes") == digest
    assert uuid.UUID(sent["MessageId"]) == uuid.UUID(message["MessageId"])
    assert "SequenceNumber" not in sent
    uuid.UUID(sent["ResponseMetadata"]["RequestId"])


def test_a_receive_returns_only_what_it_asks_for(create):
    queue = create(VisibilityTimeout="0")
    sent = queue.send(MessageAttributes=ATTRIBUTES, MessageSystemAttributes=TRACE)
    assert sent["MD5OfMessageSystemAttributes"] == attributes_md5(TRACE)
    (message,) = queue.receive(AttributeNames=[])
    assert set(message) == {"MessageId", "ReceiptHandle", "MD5OfBody", "Body"}
    for names, expected in [
        ([".*"], ATTRIBUTES),
        (["a.*"], ["a.text", "a.number"]),
        (["bytes", "a"], ["bytes"]),
    ]:
        (message,) = queue.receive(MessageAttributeNames=names, AttributeNames=["SenderId"])
        assert message["MD5OfMessageAttributes"] == attributes_md5(
            {it: ATTRIBUTES[it] for it in expected}
        )
        assert message["Attributes"] == {"SenderId": "000000000000"}
    attributes = queue.receive()[0]["Attributes"]
    first = attributes.pop("ApproximateFirstReceiveTimestamp")
    assert 0 <= int(first) - int(attributes.pop("SentTimestamp")) < 60_000
    assert attributes == {
        "ApproximateReceiveCount": "5",
        "AWSTraceHeader": "Root=1-5759e988",
        "SenderId": "000000000000",
    }
    assert queue.receive()[0]["Attributes"]["ApproximateFirstReceiveTimestamp"] == first


def test_bodies_are_checked(create, queue):
    with refused("MissingParameter", "The request must contain the parameter MessageBody."):
        queue.send("")
    for body in ("\0", "\x1b", "\ufffe"):
        with refused("InvalidMessageContents", "Valid unicode characters are #x9 | #xA | #xD"):
            queue.send(body)
    queue.send("é" * 524_288)
    with refused(INVALID, "are invalid. Reason: Message must be shorter than 1048576 bytes."):
        queue.send("é" * 524_288 + "x")
    small = create(MaximumMessageSize="1024")
    small.send("x" * 1_016, MessageAttributes={"a": text()})
    with refused(INVALID, "shorter than 1024 bytes"):
        small.send("x" * 1_017, MessageAttributes={"a": text()})


def test_attributes_are_checked(queue):
    queue.send(MessageAttributes={"n" * 256: text(data_type="String." + "t" * 249)})
    queue.send(MessageAttributes={f"ø{number}": text() for number in range(10)})
    names = ["n" * 257, "a b", "§", "aWs.a", "Amazon.a", ".a", "a.", "a..b"]
    values = [
        text(data_type="Text"),
        text(data_type="String." + "t" * 250),
        text("x", "Number"),
        text("\0"),
    ]
    too_many = {f"a{number}": text() for number in range(11)}
    for attributes in (
        [{name: text()} for name in names] + [{"a": value} for value in values] + [too_many]
    ):
        with refused(INVALID):
            queue.send(MessageAttributes=attributes)
    with refused(
        INVALID,
        "Message (user) attribute 'a' must contain a non-empty value of type 'String'.",
    ):
        queue.send(MessageAttributes={"a": text("")})
    with refused(INVALID):
        queue.send(MessageSystemAttributes={"Other": text()})


def test_parameters_have_ranges(queue):
    for name, values, reason in [
        ("MaxNumberOfMessages", (0, 11), "Must be between 1 and 10, if provided."),
        ("WaitTimeSeconds", (-1, 21), "Must be >= 0 and <= 20, if provided."),
        ("VisibilityTimeout", (-1, 43_201), "Must be between 0 and 43200"),
    ]:
        for value in values:
            with refused(
                INVALID,
                f"Value {value} for parameter {name} is invalid. Reason: {reason}",
            ):
                queue.receive(**{name: value})
    with refused(INVALID, "Value 901 for parameter DelaySeconds"):
        queue.send(DelaySeconds=901)
    with refused(INVALID, "The request include parameter that is not valid for this queue type."):
        queue.send(MessageDeduplicationId="a")


def test_a_delay_of_the_message_overrides_that_of_the_queue(create):
    queue = create(DelaySeconds="900")
    for body, delay in [
        ("never", {}),
        ("soon", {"DelaySeconds": 1}),
        ("now", {"DelaySeconds": 0}),
    ]:
        queue.send(body, **delay)
    bodies = queue.bodies()
    bodies += queue.bodies(WaitTimeSeconds=20) if bodies == ["now"] else []
    assert (sorted(bodies), queue.counts()) == (["now", "soon"], (0, 2, 1))


def test_a_long_poll_returns_with_the_first_message(create, cluster):
    queue = create(ReceiveMessageWaitTimeSeconds="20")
    assert "Messages" not in queue.receive_message(WaitTimeSeconds=0)
    with cluster.long_poll(queue) as waiting:
        queue.send("one")
        assert waiting.result(15) == ["one"]
    start = time.monotonic()
    assert queue.bodies(WaitTimeSeconds=1) == []
    assert time.monotonic() - start >= 0.99


def test_visibility(queue, create):
    queue.send()
    (first,) = queue.receive()
    assert queue.receive() == []
    queue.show(first)
    queue.show(first)
    (second,) = queue.receive(VisibilityTimeout=600)
    queue.show(second, 1)
    (third,) = queue.receive(WaitTimeSeconds=20)
    assert third["Attributes"]["ApproximateReceiveCount"] == "3"
    with refused(INVALID, "VisibilityTimeout"):
        queue.show(third, 43_201)
    # A handle that has expired still deletes its message, also twice.
    queue.delete(first)
    queue.delete(first)
    assert queue.counts() == (0, 0, 0)
    with refused(
        INVALID,
        "Message does not exist or is not available for visibility timeout change.",
    ):
        queue.show(third, 5)
    with refused(
        "ReceiptHandleIsInvalid",
        'The input receipt handle "<x>" is not a valid receipt handle.',
    ):
        queue.delete_message(ReceiptHandle="<x>")
    with refused("ReceiptHandleIsInvalid"):
        create().delete(third)


def test_a_message_survives_any_number_of_receives(queue):
    queue.send()
    assert all(queue.receive(VisibilityTimeout=0) for _ in range(30))


def test_groups_of_a_standard_queue_do_not_wait(queue):
    queue.send(MessageGroupId="a")
    queue.send(MessageGroupId="a")
    assert [message["Attributes"]["MessageGroupId"] for message in queue.receive()] == [
        "a",
        "a",
    ]


def test_the_entries_of_a_batch_fail_alone(queue):
    entries = [{"Id": f"e{number}", "MessageBody": str(number)} for number in range(10)]
    entries[3]["MessageBody"] = "\0"
    entries[9]["MessageAttributes"] = ATTRIBUTES
    sent = queue.send_message_batch(Entries=entries)
    assert [(it["Id"], it["Code"], it["SenderFault"]) for it in sent["Failed"]] == [
        ("e3", "InvalidMessageContents", True)
    ]
    assert sent["Successful"][-1]["MD5OfMessageAttributes"] == attributes_md5(ATTRIBUTES)
    messages = queue.receive()
    assert [it["MessageId"] for it in messages] == [it["MessageId"] for it in sent["Successful"]]
    assert "".join(it["Body"] for it in messages) == "012456789"

    handles = [{"Id": it["Body"], "ReceiptHandle": it["ReceiptHandle"]} for it in messages]
    shown = queue.change_message_visibility_batch(
        Entries=[{**it, "VisibilityTimeout": 0} for it in handles[:2]]
    )
    assert (len(shown["Successful"]), shown.get("Failed"), queue.counts()) == (
        2,
        None,
        (2, 7, 0),
    )
    deleted = queue.delete_message_batch(Entries=[{"Id": "bad", "ReceiptHandle": "x"}, *handles])
    assert [(it["Id"], it["Code"]) for it in deleted["Failed"]] == [
        ("bad", "ReceiptHandleIsInvalid")
    ]
    assert (len(deleted["Successful"]), queue.counts()) == (9, (0, 0, 0))


@pytest.mark.parametrize("action", ["SendMessage", "DeleteMessage", "ChangeMessageVisibility"])
def test_the_rules_of_a_batch(queue, sqs, action):
    method = next(
        name for name, api in sqs.meta.method_to_api_mapping.items() if api == action + "Batch"
    )
    for ids, code, message in [
        (
            [],
            "EmptyBatchRequest",
            f"There should be at least one {action}BatchRequestEntry in the request.",
        ),
        (
            "abcdefghijk",
            "TooManyEntriesInBatchRequest",
            "per request are 10. You have sent 11.",
        ),
        ("aba", "BatchEntryIdsNotDistinct", "Id a repeated."),
        (["a.b"], "InvalidBatchEntryId", "It can be at most 80 letters long."),
        (
            ["a" * 81],
            "InvalidBatchEntryId",
            "alphanumeric characters, hyphens and underscores",
        ),
    ]:
        with refused(PREFIX + code, message):
            getattr(queue, method)(Entries=[{"Id": it} for it in ids])


def test_the_size_of_a_batch(queue, create):
    entries = [{"Id": it, "MessageBody": "x" * 524_289} for it in "ab"]
    with refused(
        PREFIX + "BatchRequestTooLong",
        "longer than 1048576 bytes. You have sent 1048578 bytes.",
    ):
        queue.send_message_batch(Entries=entries)
    (failed,) = create(MaximumMessageSize="1024").send_message_batch(Entries=entries[:1])["Failed"]
    assert failed["Message"].startswith("One or more parameters cannot be validated.")
    entries = [
        {"Id": "a", "MessageBody": "x" * 1_048_568, "MessageAttributes": {"a": text()}},
        {"Id": "b", "MessageBody": "x"},
    ]
    with refused(PREFIX + "BatchRequestTooLong", "You have sent 1048577 bytes."):
        queue.send_message_batch(Entries=entries)
