"""A pusher that fetches ahead."""

from itertools import pairwise

from cluster import wait_until
from queues import seconds
from targets import Request


def start_behind_slow_task(queue, target, push, **fields):
    """Returns a pusher with one slot, its request, and three tasks that it has fetched."""
    # After this task, the pusher is busy.
    queue.enqueue("first")
    queue.enqueue("slow")
    tasks = [queue.enqueue(number, max_attempts=1, **fields) for number in range(3)]
    target.answer = lambda it: it.reply() if it.task["payload"] == "first" else it.hold()
    pusher = push("--concurrency=1", "--prefetch=5")
    [_, request] = target.until_requests(2)
    wait_until(lambda: "started_at" in queue.task(tasks[-1]), "it has fetched ahead")
    return pusher, request, tasks


def test_tasks_behind_a_slow_one_return_unused_and_keep_their_order(queue, target, push):
    _, request, tasks = start_behind_slow_task(queue, target, push)
    assert [queue.until(task, "ready")["attempt"] for task in tasks] == [0, 0, 0]
    target.answer = Request.reply
    request.reply()
    queue.until_count("succeeded", 5)
    assert [it.task["payload"] for it in target.requests] == ["first", "slow", 0, 1, 2]


def test_a_stop_returns_the_waiting_tasks(queue, target, push):
    pusher, request, tasks = start_behind_slow_task(queue, target, push)
    pusher.terminate()
    assert [queue.until(task, "ready")["attempt"] for task in tasks] == [0, 0, 0]
    request.reply()
    pusher.succeeds()


def test_a_task_that_has_waited_gets_its_whole_time_limit(queue, target, push):
    _, request, tasks = start_behind_slow_task(queue, target, push, time_limit_ms=1_000)
    # No worker gets this task. It expires once the others have waited for a while.
    clock = queue.until(queue.enqueue(ttl_ms=300, selector={"no": "worker"}), "expired")
    request.reply()
    task = queue.until(tasks[0], "dead")
    assert (task["attempt"], task["last_error"]) == (1, "time limit exceeded")
    assert seconds(task["finished_at"]) - seconds(clock["finished_at"]) > 0.99


def test_nothing_waits_in_a_queue_whose_tasks_may_not_lose_a_lease(queue, target, push):
    queue.configure(max_lost_leases=1)
    queue.fill(20)
    push("--concurrency=1", "--prefetch=5", "--drain").succeeds()
    assert all(a["finished_at"] <= b["started_at"] for a, b in pairwise(queue.tasks()))
