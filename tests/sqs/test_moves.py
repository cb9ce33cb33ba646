"""A move task keeps its rate, and reports what it has left behind."""

import time

import pytest

from conftest import FIFO, kill, redrive, refused, together, wait_for


def with_dead_letters(create, count, **kind):
    letters = create(**kind)
    queue = create(**kind, RedrivePolicy=redrive(letters, 1))
    queue.send_all(range(count), MessageGroupId="a")
    while queue.receive(VisibilityTimeout=0):
        pass
    assert letters.counts() == (count, 0, 0)
    return queue, letters


def final_result(letters):
    wait_for("the end of the move", lambda: letters.last_move()[0] != "RUNNING")
    return letters.last_move()


@pytest.mark.parametrize("kind", [{}, FIFO], ids=["standard", "fifo"])
def test_a_move_runs_at_its_rate(create, sqs, kind):
    queue, letters = with_dead_letters(create, 41, **kind)
    start = time.monotonic()
    handle = letters.move(MaxNumberOfMessagesPerSecond=10)
    assert final_result(letters) == ("COMPLETED", None, 41, 41)
    assert time.monotonic() - start > 3.9
    assert "TaskHandle" not in letters.moves()[0]
    assert queue.drain() == [str(number) for number in range(41)]
    with refused("ResourceNotFoundException", status=404):
        sqs.cancel_message_move_task(TaskHandle=handle)


def test_a_cancelled_move_leaves_the_other_messages(create, sqs):
    queue, letters = with_dead_letters(create, 100)
    handle = letters.move(MaxNumberOfMessagesPerSecond=1, DestinationArn=queue.arn)
    (result,) = letters.moves()
    assert (result["TaskHandle"], result["MaxNumberOfMessagesPerSecond"]) == (handle, 1)
    assert (result["Status"], result["DestinationArn"]) == ("RUNNING", queue.arn)
    with refused("InvalidParameterValue", "already a task running"):
        letters.move(MaxNumberOfMessagesPerSecond=1)
    moved = sqs.cancel_message_move_task(TaskHandle=handle)["ApproximateNumberOfMessagesMoved"]
    assert letters.last_move() == ("CANCELLED", None, moved, 100)
    assert (queue.counts(), letters.counts()) == ((moved, 0, 0), (100 - moved, 0, 0))


@pytest.mark.parametrize("is_named", [False, True])
def test_a_move_fails_and_keeps_the_rest_if_its_target_is_deleted(create, is_named):
    queue, letters = with_dead_letters(create, 100)
    target = {"DestinationArn": queue.arn} if is_named else {}
    letters.move(MaxNumberOfMessagesPerSecond=1, **target)
    queue.delete_queue()
    status, _, moved, total = final_result(letters)
    assert (status, total, letters.counts()) == ("FAILED", 100, (100 - moved, 0, 0))


def test_a_move_without_a_rate_overtakes_no_message(create):
    queue, letters = with_dead_letters(create, 30, **FIFO)
    letters.move(MaxNumberOfMessagesPerSecond=1)
    letters.send("30", MessageGroupId="a")
    letters.move(DestinationArn=queue.arn)
    assert queue.drain() == [str(number) for number in range(31)]


def test_a_message_that_fails_again_moves_only_once(create):
    queue, letters = with_dead_letters(create, 10)
    letters.move(MaxNumberOfMessagesPerSecond=10)
    bodies = []

    def fail_all():
        bodies.extend(it["Body"] for it in queue.receive(VisibilityTimeout=0))
        return len(bodies) >= 10

    wait_for("ten deliveries", fail_all)
    assert bodies == [str(number) for number in range(10)]
    assert final_result(letters) == ("COMPLETED", None, 10, 10)


def test_a_move_neither_catches_up_nor_loses_messages_after_an_outage(clocked):
    queue, letters = with_dead_letters(clocked.create, 100)
    queue.set(MessageRetentionPeriod="60")
    start = time.monotonic()
    letters.move(MaxNumberOfMessagesPerSecond=1)
    clocked.pass_time(200)
    assert letters.counts()[0] >= 97 - (time.monotonic() - start)
    assert letters.last_move()[0] == "RUNNING"


@pytest.mark.parametrize("source", ["deleted", "none"])
def test_a_move_fails_if_a_message_has_no_source(create, source):
    queue, letters = with_dead_letters(create, 0)
    if source == "deleted":
        gone = create(RedrivePolicy=redrive(letters, 1))
        kill(gone, "stays")
        gone.delete_queue()
    else:
        letters.send("stays")
    kill(queue, "moves")
    letters.move()
    assert letters.last_move() == ("FAILED", "CouldNotDetermineMessageSource", 1, 2)
    assert (queue.bodies(), letters.bodies()) == (["moves"], ["stays"])


@pytest.mark.parametrize("kind", [{}, FIFO], ids=["standard", "fifo"])
def test_a_move_fails_if_its_target_fills_up(create, cluster, kind):
    queue, letters = with_dead_letters(create, 3, **kind)
    cluster.native("PATCH", f"/queues/{queue.name}", {"max_tasks": 2})
    letters.move()
    assert letters.last_move() == ("FAILED", "QueueFull", 2, 3)
    assert (queue.bodies(), letters.bodies()) == (["0", "1"], ["2"])


@pytest.mark.parametrize("state", ["received", "delayed"])
def test_a_move_fails_if_a_message_is_not_visible(create, state):
    queue, letters = with_dead_letters(create, 1)
    letters.send(DelaySeconds=900 if state == "delayed" else 0)
    if state == "received":
        letters.receive(MaxNumberOfMessages=1, VisibilityTimeout=600)
    letters.move(DestinationArn=queue.arn)
    assert letters.last_move() == ("FAILED", "MessagesNotVisible", 1, 2)


@pytest.mark.parametrize("rate", [{}, {"MaxNumberOfMessagesPerSecond": 1}], ids=["plain", "rate"])
def test_a_move_of_nothing_is_completed(create, rate):
    _, letters = with_dead_letters(create, 0)
    letters.move(**rate)
    assert letters.last_move() == ("COMPLETED", None, 0, 0)


def test_the_results_of_concurrent_moves_are_all_kept(create, cluster):
    queue, letters = with_dead_letters(create, 5)
    together([letters.through(cluster.client(url)).move for url in cluster.urls] * 2)
    results = letters.moves()
    assert [it["Status"] for it in results] == ["COMPLETED"] * 6
    assert sum(it["ApproximateNumberOfMessagesMoved"] for it in results) == 5
    assert queue.counts() == (5, 0, 0)
