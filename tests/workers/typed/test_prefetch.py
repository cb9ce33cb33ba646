"""Workers that fetch ahead."""

import contextlib
import random
import re
import socket
import threading
from itertools import pairwise

import httpx
import pytest

from cluster import TLS, wait_until
from conftest import Queue, only_pull, parse_time

pytestmark = pytest.mark.usefixtures("typed_tasks")


def started(queue):
    return [report["id"] for report in queue.reports("before")]


def make_busy(queue):
    """A worker with one slot fetches ahead once it has got and finished this job."""
    queue.enqueue("echo", "first")


def until_fetched(queue, task):
    wait_until(lambda: "started_at" in queue.task(task), f"{task} was fetched")


def start_behind_slow_job(queue, **fields):
    """Returns a worker with one slot, the job that it runs, and three that it has fetched."""
    make_busy(queue)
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
    assert started(queue)[1:] == [slow, *tasks]


@contextlib.contextmanager
def holding_responses(url, gate):
    """Yields the URL of a proxy, in which the responses with waiting jobs wait for an event."""

    def copy(source, target, is_held):
        with contextlib.suppress(OSError), source:
            while data := source.recv(1 << 16):
                if b'"waiting":' in data:
                    is_held.set()
                elif is_held.is_set() and data.startswith(b"HTTP"):
                    gate.wait()
                target.sendall(data)

    def accept():
        with contextlib.suppress(OSError):
            while client := listener.accept()[0]:
                node = socket.create_connection(("127.0.0.1", httpx.URL(url).port))
                is_held = threading.Event()
                for ends in ((client, node), (node, client)):
                    threading.Thread(target=copy, args=(*ends, is_held), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        listener.shutdown(socket.SHUT_RDWR)


@only_pull
def test_the_wait_includes_the_time_of_a_late_response(queue):
    make_busy(queue)
    first, *tasks = (queue.enqueue("echo", number) for number in range(4))
    with holding_responses(queue.cluster.url(1), gate := threading.Event()) as url:
        queue.start_worker(slots=1, PREFETCH=5, FERRY_SERVER=url)
        until_fetched(queue, tasks[-1])
        queue.request("POST", f"/v1/queues/{queue.name}/pause")
        # No worker serves this job, so it shows when the longest wait is over.
        queue.until(queue.enqueue("echo", 0, queue=queue.side, ttl_ms=500), "expired")
        gate.set()
        wait_until(lambda: queue.counts()["leased"] == 0, "all leases have ended")
    assert started(queue)[1:] == [first]
    assert_returned(queue, tasks)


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
    assert started(queue)[1:] == [slow]


@only_pull
@pytest.mark.parametrize("limit_ms", [1, 1_500])
@pytest.mark.parametrize("owner", ["job", "queue"])
def test_a_job_that_has_waited_gets_its_whole_time_limit_and_no_more(queue, owner, limit_ms):
    limit = {"time_limit_ms": limit_ms}
    if owner == "queue":
        queue.request("PUT", f"/v1/queues/{queue.name}", limit)
    make_busy(queue)
    queue.order_to_wait(time_limit_ms=600_000)
    limited = queue.order("wait", "/nowhere", max_attempts=1, **(limit if owner == "job" else {}))
    queue.start_worker(slots=1, PREFETCH=5)
    until_fetched(queue, limited)
    # No worker serves this job. It expires once the other one has waited for a while.
    clock = queue.until(queue.enqueue("echo", 0, queue=queue.side, ttl_ms=300), "expired")
    queue.gate.touch()
    task = queue.until(limited, "dead")
    assert (task["attempt"], task["last_error"]) == (1, "time limit exceeded")
    seconds = (parse_time(task["finished_at"]) - parse_time(clock["finished_at"])).total_seconds()
    assert limit_ms / 1000 - 0.01 <= seconds < 20


@only_pull
def test_the_next_job_cannot_block_an_ack_whose_time_limit_may_run(queue):
    make_busy(queue)
    finished = queue.order_to_wait(time_limit_ms=600_000)
    blocker = queue.order("block", "/nowhere", time_limit_ms=600_000)
    queue.start_worker(slots=1, PREFETCH=5, MODE="asyncio")
    queue.until_reported("before", finished)
    until_fetched(queue, blocker)
    # No worker serves this job. It expires while the other one still waits in the worker.
    queue.until(queue.enqueue("echo", 0, queue=queue.side, ttl_ms=200), "expired")
    queue.gate.touch()
    queue.until_reported("before", blocker)
    assert queue.task(finished)["state"] == "succeeded"


@only_pull
@pytest.mark.parametrize("language", ["python"])
@pytest.mark.parametrize(("slots", "prefetch"), [(1, 5), (8, 0)])
def test_a_job_that_blocks_the_event_loop_holds_back_no_outcome(queue, slots, prefetch):
    tasks = [queue.enqueue("echo", number) for number in range(3)]
    failed = queue.order("give up")
    blocker = queue.order("block", "/nowhere")
    queue.start_worker(slots=slots, PREFETCH=prefetch, MODE="asyncio")
    queue.until_reported("before", blocker)
    assert [queue.until(task, "succeeded")["attempt"] for task in tasks] == [1] * 3
    assert queue.until(failed, "dead")["attempt"] == 1


@only_pull
@pytest.mark.parametrize("language", ["python", "typescript"])
def test_a_job_that_blocks_the_event_loop_fails_at_its_time_limit(queue):
    make_busy(queue)
    blocker = queue.order("block", "/nowhere", time_limit_ms=1_500, max_attempts=1)
    queue.start_worker(slots=1, PREFETCH=5, MODE="asyncio")
    task = queue.until(blocker, "dead")
    assert (task["attempt"], task["last_error"]) == (1, "time limit exceeded")


@only_pull
def test_a_crash_spares_the_jobs_that_may_not_lose_a_lease(queue: Queue) -> None:
    make_busy(queue)
    queue.order_to_wait()
    fatal = queue.order("abort")
    tasks = [queue.enqueue("echo", number, max_lost_leases=1) for number in range(3)]
    worker = queue.start_worker(slots=1, PREFETCH=5)
    until_fetched(queue, fatal)
    queue.gate.touch()
    worker.wait(60)
    assert [queue.task(task)["state"] for task in tasks] == ["ready"] * 3


@only_pull
def test_a_crash_spares_a_finished_job_that_may_not_lose_a_lease(queue: Queue) -> None:
    make_busy(queue)
    finished = queue.enqueue("echo", 1, max_lost_leases=1)
    fatal = queue.order("abort")
    queue.start_worker(slots=1, PREFETCH=5).wait(60)
    assert queue.task(finished)["state"] == "succeeded"
    assert queue.task(fatal)["started_at"] >= queue.task(finished)["finished_at"]


@only_pull
@pytest.mark.parametrize("seed", [1, 2])
def test_by_default_only_harmless_jobs_wait_and_all_keep_their_order(queue, seed):
    chance = random.Random(seed)
    harmful = [
        lambda _: {"max_lost_leases": 1},
        lambda _: {"locks": [queue.name]},
        lambda number: {"unique": {"key": str(number)}, "unique_ends": "start"},
    ]
    options = [chance.choice(harmful)(it) if chance.random() < 0.1 else {} for it in range(200)]
    ids = [queue.enqueue("echo", number, **fields) for number, fields in enumerate(options)]
    queue.start_worker(slots=1)
    tasks = [queue.until(task, "succeeded") for task in ids]
    assert started(queue) == ids
    assert {task["attempt"] for task in tasks} == {1}
    overlaps = [later["started_at"] < earlier["finished_at"] for earlier, later in pairwise(tasks)]
    assert any(overlaps)
    assert not any(it and (a or b) for it, (a, b) in zip(overlaps, pairwise(options), strict=True))


@only_pull
def test_the_time_in_the_worker_is_no_run_time(queue):
    make_busy(queue)
    ids = [queue.enqueue("echo", number) for number in range(200)]
    queue.start_worker(slots=1, PREFETCH=200)
    tasks = [queue.until(task, "succeeded") for task in ids]
    leased = sum(
        (parse_time(it["finished_at"]) - parse_time(it["started_at"])).total_seconds()
        for it in tasks
    )
    metrics = httpx.get(f"{queue.cluster.url(1)}/metrics", verify=TLS).text
    [ran] = re.findall(rf'ferry_type_run_seconds_sum{{.*queue="{queue.name}".*}} (\S+)', metrics)
    assert float(ran) < leased / 2


@only_pull
def test_a_queue_of_jobs_that_must_not_wait_keeps_its_turns(queue: Queue) -> None:
    for number in range(100):
        queue.enqueue("echo", number)
    limited = [queue.enqueue("echo", it, queue=queue.side, max_lost_leases=1) for it in range(8)]
    queue.start_worker(slots=1, PREFETCH=5, SIDE_SHARED=1)
    queue.until(limited[-1], "succeeded")
    # In each round, the other queue gets the slot and five waiting jobs.
    assert started(queue).index(limited[-1]) < 8 * 7


@only_pull
def test_a_job_does_not_start_after_its_time_to_live(queue: Queue) -> None:
    queue.start_worker(slots=1, PREFETCH=5)
    queue.until(queue.enqueue("echo", 0), "succeeded")
    queue.request("POST", f"/v1/queues/{queue.name}/pause")
    queue.order_to_wait()
    late = queue.enqueue("echo", 1, ttl_ms=500)
    queue.request("POST", f"/v1/queues/{queue.name}/resume")
    # No worker serves this job, so it shows when the time has ended in the cluster.
    queue.until(queue.enqueue("echo", 2, queue=queue.side, ttl_ms=500), "expired")
    queue.gate.touch()
    wait_until(lambda: "finished_at" in queue.task(late), f"{late} has ended")
    assert queue.task(late)["state"] == "expired"


@only_pull
@pytest.mark.parametrize("setting", ["ttl_ms", "time_limit_ms"])
def test_jobs_with_a_long_time_to_live_or_a_time_limit_are_fetched_ahead(queue, setting):
    queue.request("PUT", f"/v1/queues/{queue.name}", {setting: 3_600_000})
    tasks = [queue.enqueue("echo", number) for number in range(30)]
    queue.start_worker(slots=1, PREFETCH=5)
    pairs = pairwise(queue.until(task, "succeeded") for task in tasks[15:])
    assert any(later["started_at"] < earlier["finished_at"] for earlier, later in pairs)


def test_each_job_runs_once_and_the_cluster_knows_the_true_slots(queue):
    tasks = [queue.enqueue("echo", number) for number in range(20)]
    queue.start_worker(slots=2, PREFETCH=5, NAME=queue.name, BATCH_WAIT=0.01, MODE="asyncio")
    wait_until(lambda: queue.counts()["succeeded"] == len(tasks), "all jobs have succeeded")
    assert sorted(started(queue)) == sorted(tasks)
    assert queue.cluster.get(f"/v1/workers/{queue.name}")["slots"] == 2
    queue.until(queue.enqueue("bulk", {"do": "", "text": ""}, queue=queue.side), "succeeded")
    assert queue.cluster.get(f"/v1/workers/{queue.name}.{queue.side}")["slots"] == 3


@only_pull
@pytest.mark.parametrize("language", ["python"])
def test_a_child_that_dies_costs_only_its_own_job(queue):
    make_busy(queue)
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
