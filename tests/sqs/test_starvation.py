"""A message or a group that keeps failing does not hold up the others."""

import pytest

from conftest import FIFO, handles, kill, redrive


def consume(queue, receives, fail=None):
    """Receives one message at a time. Those that begin with "bad" fail."""
    bodies = []
    for _ in range(receives):
        (message,) = queue.receive(MaxNumberOfMessages=1, VisibilityTimeout=600)
        bodies.append(message["Body"])
        settle = (fail or queue.show) if message["Body"].startswith("bad") else queue.delete
        settle(message)
    return bodies


@pytest.mark.parametrize("group", [{}, {"MessageGroupId": "a"}], ids=["plain", "group"])
def test_a_message_goes_to_the_back_from_its_third_receive(queue, group):
    queue.send_all(["bad", "one", "two"], **group)
    assert consume(queue, 5) == ["bad", "bad", "bad", "one", "two"]
    queue.send("three", **group)
    assert consume(queue, 3) == ["bad", "three", "bad"]


@pytest.mark.parametrize(("kind", "tries"), [({}, 3), (FIFO, 1)], ids=["standard", "fifo"])
def test_a_timeout_that_ends_by_itself_also_gives_way(clocked, kind, tries):
    queue = clocked.create(**kind)
    for body in ("bad", "good"):
        queue.send(body, MessageGroupId=body)
    bodies = consume(queue, tries + 1, fail=lambda _: clocked.pass_time(601))
    assert bodies == ["bad"] * tries + ["good"]


def test_a_message_gives_way_before_it_is_a_dead_letter(create):
    letters = create()
    queue = create(RedrivePolicy=redrive(letters, 4))
    queue.send_all(["bad", "good"])
    assert consume(queue, 5) == ["bad", "bad", "bad", "good", "bad"]
    assert letters.bodies() == ["bad"]


def test_a_whole_batch_gives_way(queue):
    queue.send_all(["bad"] * 10 + ["good"])
    for _ in range(3):
        queue.change_message_visibility_batch(Entries=handles(queue.receive(), VisibilityTimeout=0))
    assert queue.bodies() == ["good"] + ["bad"] * 9


def test_browsing_shows_every_message(queue):
    queue.send_all(range(30))
    seen = {int(body) for _ in range(9) for body in queue.bodies(VisibilityTimeout=0)}
    assert (seen, queue.counts()) == (set(range(30)), (30, 0, 0))


def test_a_failing_fifo_group_gives_way_and_keeps_its_order(fifo):
    fifo.send_all(["bad", "behind"], MessageGroupId="a")
    for body in ("one", "two"):
        fifo.send(body, MessageGroupId=body)
    assert consume(fifo, 5) == ["bad", "one", "two", "bad", "bad"]
    assert fifo.drain() == ["bad", "behind"]


def test_failing_fifo_groups_take_turns(fifo):
    bodies = ["bad-a", "bad-b", "bad-c"]
    for body in bodies:
        fifo.send(body, MessageGroupId=body)
    assert consume(fifo, 9) == bodies * 3


def test_a_fifo_group_that_fills_a_receive_gives_way(fifo):
    bodies = [str(number) for number in range(12)]
    fifo.send_all(bodies, MessageGroupId="a")
    fifo.send("good", MessageGroupId="b")
    assert fifo.bodies(VisibilityTimeout=0) == bodies[:10]
    assert fifo.drain() == ["good", *bodies]


@pytest.mark.parametrize(("limit", "fourth"), [(0, "good"), (25, "bad")])
def test_a_native_queue_keeps_its_order_if_it_limits_lost_leases(create_natively, limit, fourth):
    queue = create_natively(max_lost_leases=limit)
    queue.send_all(["bad", "good"])
    assert consume(queue, 4) == ["bad", "bad", "bad", fourth]


def test_native_dequeues_keep_their_order(queue, cluster):
    queue.send_all([1, 2])
    for _ in range(5):
        (task,) = cluster.native("POST", f"/queues/{queue.name}/dequeue", {})["tasks"]
        assert task["payload"] == 1
        cluster.native("POST", f"/leases/{task['lease']['id']}/release", {"lost": True})


@pytest.mark.parametrize("kind", [{}, FIFO], ids=["standard", "fifo"])
@pytest.mark.parametrize("state", ["deleted", "full"])
def test_a_message_stays_until_its_dead_letter_queue_takes_it(create, cluster, sqs, kind, state):
    letters = create(**kind)
    queue = create(**kind, RedrivePolicy=redrive(letters, 1))
    if state == "deleted":
        letters.delete_queue()
    else:
        cluster.native("PATCH", f"/queues/{letters.name}", {"max_tasks": 1})
        letters.send(MessageGroupId="a")
    kill(queue, "bad", MessageGroupId="a")
    queue.send("good", MessageGroupId="b")
    assert queue.counts() == (2, 0, 0)
    assert sorted(consume(queue, 4)) == ["bad", "bad", "bad", "good"]

    sqs.create_queue(QueueName=letters.name, Attributes=kind)
    letters.purge_queue()
    assert consume(queue, 1) == ["bad"]
    assert (queue.counts(), letters.bodies()) == ((0, 0, 0), ["bad"])


def test_a_native_queue_with_a_policy_of_release_0_1_keeps_its_messages(create_natively):
    trace = {"aws:sqs:LastModifiedTimestamp": "1"}
    queue = create_natively(dead_letter_queue="deleted", max_lost_leases=1, annotations=trace)
    kill(queue, "bad")
    assert queue.counts() == (1, 0, 0)


def groups(queue):
    return [message["Attributes"]["MessageGroupId"] for message in queue.receive()]


@pytest.mark.parametrize("group", ["tenant", "!=,~" * 32], ids=["short", "long"])
def test_a_group_does_not_serialise_a_native_queue(create_natively, cluster, group):
    queue = create_natively()
    queue.send(MessageGroupId=group)
    queue.send_all("ab", MessageGroupId=group)
    assert groups(queue) == [group] * 3
    task = cluster.native("GET", f"/tasks?queue={queue.name}")["tasks"][0]
    assert (task.get("key"), group in task["labels"].values()) == (None, True)


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"key_concurrency": 2}, "aab"),
        ({"fair": True}, "abaa"),
        ({"key_rate": {"per_second": 0.001}}, "ab"),
    ],
    ids=["key_concurrency", "fair", "key_rate"],
)
def test_the_settings_for_keys_apply_to_groups(create_natively, settings, expected):
    queue = create_natively(**settings)
    for group in "aaab":
        queue.send(MessageGroupId=group)
    assert "".join(groups(queue)) == expected
