"""Workers that fetch ahead."""

import pytest

from cluster import wait_until
from conftest import only_pull

pytestmark = pytest.mark.usefixtures("typed_tasks")


def started(queue):
    return [report["id"] for report in queue.reports("before")]


def until_fetched(queue, task):
    wait_until(lambda: "started_at" in queue.task(task), f"{task} was fetched")


def start_behind_slow_job(queue, **fields):
    """Returns a worker with one slot, the job that it runs, and three that it has fetched."""
    slow = queue.order_to_wait()
    tasks = [queue.enqueue("echo", number, max_attempts=1, **fields) for number in range(3)]
    worker = queue.start_worker(slots=1, PREFETCH=5, NAME=queue.name)
    queue.until_reported("before", slow)
    until_fetched(queue, tasks[-1])
    return worker, slow, tasks


def assert_returned(queue, tasks):
    for task in tasks:
        document = queue.until(task, "ready")
        assert (document["attempt"], document.get("lost_leases", 0)) == (0, 0)


@only_pull
@pytest.mark.parametrize("fields", [{}, {"time_limit_ms": 60_000}])
def test_jobs_behind_a_slow_one_return_once_and_a_cancelled_one_never_starts(queue, fields):
    _, slow, (cancelled, *tasks) = start_behind_slow_job(queue, **fields)
    fetched_at = queue.task(tasks[0])["started_at"]
    queue.request("DELETE", f"/v1/tasks/{cancelled}")
    assert_returned(queue, tasks)
    assert queue.task(tasks[0])["started_at"] == fetched_at
    queue.gate.touch()
    assert [queue.until(task, "succeeded")["attempt"] for task in tasks] == [1, 1]
    assert started(queue) == [slow, *tasks]


@only_pull
@pytest.mark.parametrize("action", ["stop", "workers/{}/drain", "queues/{}/pause"])
def test_waiting_jobs_return_without_using_an_attempt(queue, action):
    worker, slow, tasks = start_behind_slow_job(queue)
    if action == "stop":
        worker.terminate()
    else:
        queue.request("POST", f"/v1/{action.format(queue.name)}")
    assert_returned(queue, tasks)
    wait_until(
        lambda: action != "stop" or queue.cluster.get(f"/v1/workers/{queue.name}")["draining"],
        "the worker is stopping",
    )
    queue.gate.touch()
    queue.until(slow, "succeeded")
    assert started(queue) == [slow]


@only_pull
@pytest.mark.parametrize("owner", ["job", "queue"])
def test_a_job_with_a_time_limit_is_leased_only_when_it_can_start(queue, owner):
    limit = {"time_limit_ms": 60_000}
    if owner == "queue":
        queue.request("PUT", f"/v1/queues/{queue.name}", limit)
    slow = queue.order_to_wait()
    # Takes the slot if the slow job ends before the others arrive.
    queue.enqueue("echo", 0)
    limited = queue.enqueue("echo", 1, **(limit if owner == "job" else {}))
    queue.start_worker(slots=1, PREFETCH=5)
    until_fetched(queue, limited if owner == "job" else slow)
    queue.gate.touch()
    assert queue.until(limited, "succeeded")["started_at"] >= queue.task(slow)["finished_at"]


def test_each_job_runs_once_and_assigning_queues_get_no_extra_slots(queue, policy):
    tasks = [
        queue.enqueue("echo", number, locks=[f"{queue.name}-{number % 8}"]) for number in range(20)
    ]
    queue.start_worker(slots=2, PREFETCH=5, NAME=queue.name, BATCH_WAIT=0.01, MODE="asyncio")
    wait_until(lambda: queue.counts()["succeeded"] == len(tasks), "all jobs have succeeded")
    assert sorted(started(queue)) == sorted(tasks)
    assert queue.cluster.get(f"/v1/workers/{queue.name}")["slots"] == (7 if policy == "pull" else 2)
    queue.until(queue.enqueue("bulk", {"do": "", "text": ""}, queue=queue.side), "succeeded")
    assert queue.cluster.get(f"/v1/workers/{queue.name}.{queue.side}")["slots"] == 3


@only_pull
@pytest.mark.parametrize("language", ["python"])
def test_a_child_that_dies_costs_only_its_own_job(queue):
    queue.order_to_wait()
    fatal = queue.order("abort", max_attempts=1)
    tasks = [queue.enqueue("echo", number) for number in range(3)]
    queue.start_worker(slots=1, PREFETCH=5, MODE="processes")
    until_fetched(queue, tasks[-1])
    queue.gate.touch()
    queue.until(fatal, "dead")
    assert [queue.until(task, "succeeded")["attempt"] for task in tasks] == [1, 1, 1]


@only_pull
def test_a_bad_value_is_explained(queue):
    assert queue.start_worker(PREFETCH=1001).wait(60) != 0
    assert any("prefetch" in it and "0 to 1" in it for it in queue.errors.read_text().splitlines())
