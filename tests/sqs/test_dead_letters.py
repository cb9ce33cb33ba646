"""Dead-letter queues and move tasks."""

import base64
import json

from conftest import kill, redrive, refused

INVALID = "InvalidParameterValue"


def test_a_message_moves_after_its_last_receive(create):
    letters = create()
    queue = create(RedrivePolicy=redrive(letters, 2))
    attributes = {"a": {"DataType": "String", "StringValue": "b"}}
    sent = kill(queue, "poison", MessageAttributes=attributes)
    (last,) = queue.receive(VisibilityTimeout=1)
    (message,) = letters.receive(WaitTimeSeconds=20, MessageAttributeNames=["All"])
    assert (message["MessageId"], message["MessageAttributes"]) == (
        sent["MessageId"],
        attributes,
    )
    assert message["Attributes"]["ApproximateReceiveCount"] == "3"
    assert message["Attributes"]["DeadLetterQueueSourceArn"] == queue.arn
    queue.delete(last)
    assert (queue.counts(), letters.counts()) == ((0, 0, 0), (0, 1, 0))


def test_a_dead_letter_can_be_sent_to_its_fifo_queue_again(create):
    policy = redrive(create(FifoQueue="true"), 1)
    fifo = create(FifoQueue="true", ContentBasedDeduplication="true", RedrivePolicy=policy)
    kill(fifo, "poison", MessageGroupId="a")
    fifo.send("poison", MessageGroupId="a")
    assert fifo.bodies() == ["poison"]


def test_a_dead_letter_of_a_fifo_queue_frees_its_group(create):
    letters = create(FifoQueue="true")
    fifo = create(
        FifoQueue="true",
        ContentBasedDeduplication="true",
        RedrivePolicy=redrive(letters, 1),
    )
    sent = kill(fifo, "poison", MessageGroupId="a")
    fifo.send("next", MessageGroupId="a")
    assert fifo.bodies() == ["next"]
    attributes = letters.receive()[0]["Attributes"]
    assert (attributes["MessageGroupId"], attributes["MessageDeduplicationId"]) == (
        "a",
        sent["MessageId"],
    )


def test_a_move_task_returns_each_message_to_its_source(create, sqs):
    letters, other = create(), create()
    one, two = (create(RedrivePolicy=redrive(letters, 1)) for _ in range(2))
    kill(one, "one")
    kill(two, "two")
    handle = sqs.start_message_move_task(SourceArn=letters.arn)["TaskHandle"]
    assert json.loads(base64.b64decode(handle))["sourceArn"] == letters.arn
    assert two.bodies() == ["two"]
    (message,) = one.receive(VisibilityTimeout=0)
    assert message["Attributes"]["ApproximateReceiveCount"] == "1"
    assert "DeadLetterQueueSourceArn" not in message["Attributes"]

    sqs.start_message_move_task(SourceArn=letters.arn, DestinationArn=other.arn)
    assert other.bodies() == ["one"]
    assert len(sqs.list_message_move_tasks(SourceArn=letters.arn)["Results"]) == 1
    newest, oldest = sqs.list_message_move_tasks(SourceArn=letters.arn, MaxResults=10)["Results"]
    assert newest.pop("StartedTimestamp") >= oldest["StartedTimestamp"] > 1e12
    assert newest == {
        "Status": "COMPLETED",
        "SourceArn": letters.arn,
        "DestinationArn": other.arn,
        "ApproximateNumberOfMessagesMoved": 1,
        "ApproximateNumberOfMessagesToMove": 1,
    }
    assert oldest["ApproximateNumberOfMessagesMoved"] == 2
    with refused("ResourceNotFoundException", "Task does not exist.", 404):
        sqs.cancel_message_move_task(TaskHandle=handle)


def test_the_rules_of_a_move_task(create, sqs):
    letters = create()
    with refused(INVALID, "Source queue must be configured as a Dead Letter Queue."):
        sqs.start_message_move_task(SourceArn=letters.arn)
    create(RedrivePolicy=redrive(letters, 1))
    for name in ("SourceArn", "DestinationArn"):
        with refused("ResourceNotFoundException", f"for the {name} parameter doesn't exist.", 404):
            sqs.start_message_move_task(**{"SourceArn": letters.arn, name: letters.arn + "-gone"})
    with refused(INVALID, "MaxResults"):
        sqs.list_message_move_tasks(SourceArn=letters.arn, MaxResults=11)
    with refused(INVALID, "Value for parameter TaskHandle is invalid."):
        sqs.cancel_message_move_task(TaskHandle="x")
