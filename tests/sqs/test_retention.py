"""The retention period of a queue applies to the messages that are in it."""

import pytest

from conftest import FIFO, kill, redrive

HOUR = 3_600
both_types = pytest.mark.parametrize("kind", [{}, FIFO], ids=["standard", "fifo"])


def hours(count):
    return {"MessageRetentionPeriod": str(count * HOUR)}


def assert_hours_left(clocked, queue, left, messages=1):
    clocked.pass_time(left * HOUR - HOUR // 2)
    assert queue.counts() == (messages, 0, 0)
    clocked.pass_time(HOUR)
    queue.wait_for_counts(0, 0, 0)


@both_types
@pytest.mark.parametrize(("old", "new"), [(2, 5), (9, 5)], ids=["longer", "shorter"])
def test_a_new_period_counts_from_the_send(clocked, kind, old, new):
    queue = clocked.create(**kind, **hours(old))
    queue.send_all("abc", MessageGroupId="a")
    clocked.pass_time(HOUR)
    queue.set(**hours(new))
    assert_hours_left(clocked, queue, new - 1, messages=3)


@pytest.mark.parametrize("old", [1, 9], ids=["longer", "shorter"])
def test_a_new_period_applies_to_invisible_and_delayed_messages(clocked, old):
    queue = clocked.create(**hours(old))
    queue.send_all(["in flight", "returned"])
    queue.show(queue.receive(VisibilityTimeout=600)[1])
    queue.send("delayed", DelaySeconds=600)
    queue.set(**hours(5))
    assert queue.counts() == (1, 1, 1)
    assert_hours_left(clocked, queue, 5, messages=3)


@both_types
def test_a_shorter_period_removes_older_messages_at_once(clocked, kind):
    queue, other = clocked.create(**kind), clocked.create()
    queue.send("old", MessageGroupId="a")
    other.send()
    clocked.pass_time(2 * HOUR)
    queue.send("new", MessageGroupId="a")
    queue.set(**hours(1))
    queue.wait_for_counts(1, 0, 0)
    assert (queue.bodies(), other.bodies()) == (["new"], ["body"])


def test_the_last_of_several_periods_applies_to_a_large_backlog(clocked):
    queue = clocked.create(**hours(1))
    for _ in range(3):
        clocked.native("POST", f"/queues/{queue.name}/tasks", {"tasks": [{"payload": 1}] * 1_000})
    for count in (9, 2, 5):
        queue.set(**hours(count))
    assert_hours_left(clocked, queue, 5, messages=3_000)


def test_setting_the_same_period_shortens_nothing(clocked):
    queue = clocked.create(**hours(2))
    task = {"payload": 1, "ttl_ms": 5 * HOUR * 1_000}
    clocked.native("POST", f"/queues/{queue.name}/tasks", {"tasks": [task]})
    clocked.pass_time(HOUR)
    queue.set(**hours(2), VisibilityTimeout="5")
    assert_hours_left(clocked, queue, 4)


def dead_letter(clocked, kind, period):
    """Returns a queue and its dead-letter queue, which just got a message that is 3 hours old."""
    letters = clocked.create(**kind, **hours(period))
    queue = clocked.create(**kind, **hours(4), RedrivePolicy=redrive(letters, 1))
    queue.send(MessageGroupId="a")
    clocked.pass_time(3 * HOUR)
    assert queue.bodies(VisibilityTimeout=0) == ["body"]
    return queue, letters


@pytest.mark.parametrize(("kind", "period"), [({}, 5), (FIFO, 2)], ids=["standard", "fifo"])
def test_only_a_fifo_dead_letter_starts_its_retention_again(clocked, kind, period):
    _, letters = dead_letter(clocked, kind, period)
    assert_hours_left(clocked, letters, 2)


@pytest.mark.parametrize(("kind", "left"), [({}, 4), (FIFO, 7)], ids=["standard", "fifo"])
def test_a_new_period_applies_to_dead_letters(clocked, kind, left):
    _, letters = dead_letter(clocked, kind, 5)
    clocked.pass_time(HOUR)
    letters.set(**hours(8))
    assert_hours_left(clocked, letters, left)


def test_a_fifo_message_survives_a_last_timeout_that_ends_by_itself(clocked):
    letters = clocked.create(**FIFO, **hours(2))
    queue = clocked.create(**FIFO, RedrivePolicy=redrive(letters, 1))
    queue.send(MessageGroupId="a")
    assert queue.receive(VisibilityTimeout=3 * HOUR)
    clocked.pass_time(3 * HOUR + 1)
    assert_hours_left(clocked, letters, 2)


@both_types
@pytest.mark.parametrize("period", [4, 2], ids=["same", "changed"])
def test_a_move_task_starts_the_retention_again(clocked, kind, period):
    queue, letters = dead_letter(clocked, kind, 9)
    clocked.pass_time(2 * HOUR)
    letters.move()
    queue.set(**hours(period))
    assert_hours_left(clocked, queue, period)


def test_a_standard_dead_letter_counts_from_its_last_move_task(clocked):
    letters = clocked.create(**hours(4))
    queue = clocked.create(RedrivePolicy=redrive(letters, 1))
    kill(queue, "poison")
    clocked.pass_time(3 * HOUR)
    letters.move()
    clocked.pass_time(2 * HOUR)
    assert queue.bodies(VisibilityTimeout=0) == ["poison"]
    assert_hours_left(clocked, letters, 2)


def test_the_retention_of_a_dead_letter_begins_after_its_delay(clocked):
    letters = clocked.create(MessageRetentionPeriod="600")
    queue = clocked.create(MessageRetentionPeriod="600", RedrivePolicy=redrive(letters, 1))
    queue.send(DelaySeconds=900)
    clocked.pass_time(901)
    assert queue.bodies(VisibilityTimeout=0, WaitTimeSeconds=20) == ["body"]
    assert letters.bodies() == ["body"]


def test_an_unchanged_period_leaves_the_time_to_live_of_a_native_task(create, cluster):
    queue = create(**hours(1))
    task = cluster.native("POST", f"/queues/{queue.name}/tasks", {"payload": 1, "ttl_ms": 600_000})
    queue.set(**hours(1))
    assert cluster.native("GET", f"/tasks/{task['id']}")["ttl_ms"] == 600_000
