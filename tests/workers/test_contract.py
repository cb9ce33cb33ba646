"""The scenarios that the workers in Rust, Python and TypeScript must all pass."""

import json
import signal

from cluster import wait_until
from conftest import PROGRAMS, only_pull, parse_time

VALUES = [
    "one\u2028two\u0085three\n",
    "中" * 200_000,
    {"id": 25_000_000_000_000_000_001, "score": 449.49106478873813, "__proto__": [None, False]},
    [],
    0,
]
FAILURES = [
    ("fail", 3, "the disk is full"),
    ("crash", 3, "the disk is full"),
    ("give up", 1, "the disk is full"),
    ("return too much", 1, "the limit is"),
    ("return too deep", 1, "the result"),
]


def test_values_arrive_and_return_unchanged(queue):
    queue.start_worker()
    tasks = [queue.enqueue("echo", value) for value in VALUES]
    assert [queue.until(task, "succeeded")["result"] for task in tasks] == VALUES
    assert [queue.runs(task) for task in tasks] == [1] * len(VALUES)


def test_every_failure_ends_its_attempt_once_with_its_reason(queue):
    check_failures(queue, FAILURES)


def check_failures(queue, expected):
    queue.start_worker(slots=1)
    for action, runs, reason in expected:
        task = queue.until(queue.order(action, "the disk is full", max_attempts=3), "dead")
        assert reason in task["last_error"].splitlines()[0], action
        assert (task["attempt"], queue.runs(task["id"]), task.get("lost_leases")) == (
            runs,
            runs,
            None,
        )
    assert queue.until(queue.enqueue("echo", 1), "succeeded")["result"] == 1


def test_a_snoozed_task_waits_and_its_attempt_does_not_count(queue):
    queue.start_worker()
    task = queue.until(queue.order("snooze", max_attempts=1), "scheduled")
    waits = parse_time(task["run_at"]) - parse_time(task["enqueued_at"])
    assert (task["attempt"], round(waits.total_seconds() / 3600, 1)) == (0, 1)


def test_a_lease_is_extended_and_carries_the_progress(queue):
    queue.start_worker()
    task = queue.order_to_wait(lease_ms=1500)
    started_at = parse_time(queue.until(task, "leased")["started_at"])

    def has_outlived_its_first_lease():
        return (parse_time(queue.task(task)["lease"]["expires_at"]) - started_at).seconds >= 3

    wait_until(has_outlived_its_first_lease, "the lease is extended")
    assert queue.task(task)["report"]["progress"] == "waiting"
    queue.gate.touch()
    assert (queue.until(task, "succeeded")["attempt"], queue.runs(task)) == (1, 1)


def test_a_handler_is_interrupted_by_a_cancellation_a_time_limit_and_a_lost_lease(queue):
    queue.start_worker()
    cancelled = queue.order_to_wait(lease_ms=3000)
    taken_back = queue.order_to_wait(lease_ms=3000)
    for task in (cancelled, taken_back):
        queue.until_printed(f"started {task}")
    too_slow = queue.order_to_wait(time_limit_ms=500, max_attempts=1)
    queue.request("DELETE", f"/v1/tasks/{cancelled}")
    lease = queue.task(taken_back)["lease"]["id"]
    queue.request("POST", f"/v1/leases/{lease}/release", {"delay_ms": 3_600_000})
    for task in (cancelled, taken_back, too_slow):
        queue.until_printed(f"ended {task}")
    assert "time limit" in queue.until(too_slow, "dead")["last_error"]
    assert [queue.task(task)["state"] for task in (cancelled, taken_back)] == [
        "cancelled",
        "scheduled",
    ]


def test_slots_limit_the_handlers_and_sigterm_lets_them_finish(queue):
    tasks = [queue.order_to_wait() for _ in range(5)]
    worker = queue.start_worker(slots=2)
    wait_until(lambda: len(queue.lines()) == 2, "two handlers run")
    name = queue.task(tasks[0])["lease"]["worker"]
    worker.send_signal(signal.SIGTERM)
    wait_until(lambda: queue.cluster.get(f"/v1/workers/{name}")["draining"], "the worker drains")
    queue.gate.touch()
    assert worker.wait(30) == 0
    ends = [(task["state"], task["attempt"]) for task in map(queue.task, tasks)]
    assert ends == [("succeeded", 1)] * 2 + [("ready", 0)] * 3
    assert len(queue.lines()) == 4


@only_pull
def test_the_task_of_a_killed_worker_runs_on_another_one(queue):
    worker = queue.start_worker()
    task = queue.order_to_wait(lease_ms=1500, max_attempts=1)
    queue.until_printed(f"started {task}")
    worker.kill()
    worker.wait()
    queue.gate.touch()
    queue.start_worker()
    assert queue.until(task, "succeeded")["lost_leases"] == 1


def test_tasks_run_once_although_the_leader_is_killed(queue):
    queue.start_worker()
    tasks = [queue.order_to_wait() for _ in range(20)]
    wait_until(lambda: len(queue.lines()) == 4, "four handlers run")
    killed = queue.cluster.kill_leader()
    try:
        queue.gate.touch()
        assert [queue.until(task, "succeeded")["attempt"] for task in tasks] == [1] * 20
        assert [queue.runs(task) for task in tasks] == [1] * 20
    finally:
        queue.cluster.start(killed)


@only_pull
def test_tasks_and_workflows_of_every_language_run(queue):
    queue.start_worker()
    for producer in PROGRAMS:
        # The second value looks like the payload of a call.
        for value in ({"to": "ada@example.org"}, {"args": ["-l"]}, [1, 2]):
            task = queue.run(producer, "enqueue", json.dumps(value))
            assert queue.until(task, "succeeded")["result"] == value, producer
        assert queue.until(queue.run(producer, "workflow"), "succeeded")["result"] == ["a", "b"]
