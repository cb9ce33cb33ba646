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


@pytest.mark.parametrize("kind", [{}, FIFO], ids=["standard", "fifo"])
def test_a_move_runs_at_its_rate(clocked, kind):
    queue, letters = with_dead_letters(clocked.create, 100, **kind)
    start = time.monotonic()
    handle = letters.move(MaxNumberOfMessagesPerSecond=1)
    assert letters.counts() == (0, 0, 0)
    for passed in (10, 20):
        clocked.pass_time(10)
        visible, invisible, delayed = queue.counts()
        status, reason, moved, total = letters.last_move()
        most = passed + time.monotonic() - start + 2
        assert (status, reason, total) == ("RUNNING", None, 100)
        assert (invisible, visible + delayed) == (0, 100)
        assert passed <= visible <= most
        assert passed <= moved <= most
    (result,) = letters.moves()
    assert (result["TaskHandle"], result["MaxNumberOfMessagesPerSecond"]) == (handle, 1)
    with refused("AWS.SimpleQueueService.UnsupportedOperation"):
        clocked.sqs.cancel_message_move_task(TaskHandle=handle)

    with refused("InvalidParameterValue", "already a task running"):
        letters.move(MaxNumberOfMessagesPerSecond=1)
    clocked.pass_time(90)
    assert letters.last_move() == ("COMPLETED", None, 100, 100)
    assert "TaskHandle" not in letters.moves()[0]
    assert queue.drain() == [str(number) for number in range(100)]
    with refused("ResourceNotFoundException", status=404):
        clocked.sqs.cancel_message_move_task(TaskHandle=handle)


def test_a_large_move_to_a_named_queue_keeps_its_rate(clocked):
    _, letters = with_dead_letters(clocked.create, 0)
    target = clocked.create()
    for _ in range(3):
        clocked.native("POST", f"/queues/{letters.name}/tasks", {"tasks": [{"payload": 1}] * 1_000})
    start = time.monotonic()
    letters.move(DestinationArn=target.arn, MaxNumberOfMessagesPerSecond=3)
    clocked.pass_time(500)
    wait_for("half of the messages", lambda: target.counts()[0] >= 1_500)
    visible, _, delayed = target.counts()
    assert visible <= 3 * (502 + time.monotonic() - start)
    assert visible + delayed == 3_000


def test_a_message_does_not_expire_while_it_waits_for_its_turn(clocked):
    queue, letters = with_dead_letters(clocked.create, 100)
    queue.set(MessageRetentionPeriod="60")
    letters.move(MaxNumberOfMessagesPerSecond=1)
    clocked.pass_time(101)
    assert "99" in queue.drain()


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
