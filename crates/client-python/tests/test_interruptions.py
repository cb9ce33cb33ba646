"""A lease lasts as long as its function, after a cancellation, time limit, stop or outage."""

import os
import signal
import threading
from queue import Empty

import pytest

from cluster import TIMEOUT, wait_until
from ferry_queue import (
    App,
    Context,
    DistributedQueue,
    DistributedTaskScheduler,
    LeaseLost,
    TaskFailed,
    TaskOptions,
)
from workers import MODES, worker

# Seconds of a lease that is seen to be extended, and survives a slow machine.
LEASE = 4
# Seconds of a time limit that a job reaches only during an outage.
LIMIT = 12


@pytest.fixture
def app(cluster, name, monkeypatch):
    monkeypatch.setenv("FERRY_SERVER", ",".join(cluster.servers))
    monkeypatch.setenv("SHOP_QUEUE", name)
    return App(name)


@pytest.fixture
def gate(tmp_path):
    return tmp_path / "gate"


def start(task, gate):
    job = task.enqueue(str(gate))
    wait_until(gate.with_suffix(".reached").exists, "the function runs")
    return job


def let_time_pass(cluster, name, seconds):
    """Returns after some seconds on the clock of the cluster."""
    timer = App(f"{name}.timer", servers=cluster.servers).named("timer").options(delay=seconds)
    job = timer.enqueue()
    wait_until(lambda: job.status().state == "ready", "the time has passed")


@pytest.mark.parametrize("cause", ["cancellation", "time limit", "time limit of the queue"])
@pytest.mark.parametrize("function", ["hold", "ahold", "bhold"])
def test_a_lock_is_held_until_the_function_ends(cluster, name, app, gate, function, cause):
    task = app.named(function).options(locks=[name], lease=LEASE, max_attempts=1)
    if cause == "time limit of the queue":
        app.declare_queue(name, time_limit=LEASE)
        app.declare()
    with worker(gate.parent, "--hung-after=inf", app="gated") as process:
        first = start(task.options(time_limit=LEASE if cause == "time limit" else None), gate)
        second = app.named("hold").options(locks=[name]).enqueue(str(gate.parent))
        if cause == "cancellation":
            first.cancel()
        process.wait_for("was cancelled" if cause == "cancellation" else "exceeded its time limit")
        let_time_pass(cluster, name, LEASE + 1)
        assert second.status().attempt == 0
        gate.touch()
        assert second.result(TIMEOUT) == "passed"
        with pytest.raises(TaskFailed, match=r"was cancelled|time limit exceeded"):
            first.result(TIMEOUT)


@pytest.mark.parametrize("cause", ["cancellation", "time limit"])
@pytest.mark.parametrize("function", ["book", "abook"])
def test_a_handler_sees_the_step_that_was_running(cluster, name, app, gate, function, cause):
    limit = LEASE if cause == "time limit" else None
    task = app.named(function).options(undo=True, max_attempts=1, lease=LEASE, time_limit=limit)
    with worker(gate.parent, "--hung-after=inf", app="gated") as process:
        job = start(task, gate)
        if cause == "cancellation":
            job.cancel()
        process.wait_for("was cancelled" if cause == "cancellation" else "exceeded its time limit")
        let_time_pass(cluster, name, LEASE + 1)
        gate.touch()
        wait_until(gate.with_suffix(".undone").exists, "the handler runs")
    assert gate.with_suffix(".undone").read_text() == "book"


def test_a_cancelled_item_keeps_its_key_until_it_is_settled(cluster, name):
    with DistributedQueue(name, servers=cluster.servers, lease=LEASE) as queue:
        task = App(name, servers=cluster.servers).named("item").options(key="k")
        first, _ = task.enqueue(1), task.enqueue(2)
        queue.get(timeout=TIMEOUT)
        first.cancel()
        let_time_pass(cluster, name, LEASE + 1)
        with pytest.raises(Empty):
            queue.get_nowait()
        with pytest.raises(LeaseLost):
            queue.task_done()
        assert queue.get(timeout=TIMEOUT)["args"] == [2]


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("function", ["hold", "ahold", "bhold"])
def test_a_stop_does_not_repeat_a_job_that_may_start_once(app, gate, function, mode):
    with worker(gate.parent, "--grace=0", "--mode", mode, app="gated") as process:
        job = start(app.named(function).options(max_attempts=1, max_lost_leases=1), gate)
        process.stop()
    with pytest.raises(TaskFailed):
        job.result(TIMEOUT)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_during_the_cleanup_still_returns_the_job(app, gate, number, monkeypatch):
    monkeypatch.setenv("GATED_CLEANUP", str(cleanup := gate.with_name("cleanup")))
    with worker(gate.parent, "--grace=0", "--session=600", app="gated") as process:
        job = start(app.named("hold").options(lease=600), gate)
        process.terminate()
        wait_until(cleanup.with_suffix(".reached").exists, "the hook cleans up")
        process.send_signal(number)
        code = process.wait(TIMEOUT)
    assert (job.status().state, code) == ("ready", 128 + number)


def test_a_job_with_a_time_to_live_is_handed_over_for_free(cluster, app, gate):
    with worker(gate.parent, "--grace=600", "--name", app.queue, app="gated") as process:
        job = start(app.named("book").options(ttl=600, max_lost_leases=1), gate)
        process.terminate()
        wait_until(lambda: cluster.get(f"/v1/workers/{app.queue}")["draining"], "the worker stops")
        gate.touch()
        assert process.wait(TIMEOUT) == 0
    assert (job.status().state, job.status().attempt) == ("ready", 0)


@pytest.mark.parametrize("is_registered", [False, True])
def test_a_thread_that_outlasts_its_worker_keeps_its_lease(cluster, name, is_registered):
    begun, opened = threading.Event(), threading.Event()
    with DistributedTaskScheduler(name, servers=cluster.servers, lease=LEASE) as scheduler:
        hold = scheduler.register(lambda: begun.set() or opened.wait(), "hold")
        task = scheduler.schedule_task(hold, options=TaskOptions(max_lost_leases=1)).task_id
        if is_registered:
            scheduler.add_worker(name, session=LEASE)
        running = scheduler.start_worker(name)
        assert begun.wait(TIMEOUT)
        scheduler.stop(0)
        running.result(TIMEOUT)
    try:
        let_time_pass(cluster, name, LEASE + 1)
        assert cluster.get(f"/v1/tasks/{task}")["state"] == "leased"
    finally:
        opened.set()
    assert App(name, servers=cluster.servers).job(task).result(TIMEOUT) is True


@pytest.mark.parametrize("kills_leader", [False, True])
def test_a_stopping_worker_outlasts_an_outage(own_cluster, name, gate, monkeypatch, kills_leader):
    monkeypatch.setenv("FERRY_SERVER", ",".join(own_cluster.servers))
    monkeypatch.setenv("SHOP_QUEUE", name)
    monkeypatch.setenv("GATED_TIMEOUT", "2")
    leader = own_cluster.get("/v1/cluster")["leader"]
    nodes = sorted((1, 2, 3), key=lambda it: (it == leader) != kills_leader)[:2]
    processes = list(map(own_cluster.pid, nodes))
    with worker(gate.parent, "--grace=600", app="gated") as process:
        job = start(App(name).named("hold").options(lease=LEASE, max_lost_leases=1), gate)
        process.terminate()
        process.wait_for("finishing running tasks")
        for node in processes:
            os.kill(node, signal.SIGKILL)
        gate.touch()
        process.wait_for("cannot send a heartbeat", 3)
        own_cluster.start(nodes[0])
        assert job.result(TIMEOUT) == "passed"
        assert process.wait(TIMEOUT) == 0


@pytest.mark.parametrize("mode", MODES)
def test_steps_that_wait_for_the_cluster_are_not_late(own_cluster, name, gate, monkeypatch, mode):
    monkeypatch.setenv("FERRY_SERVER", ",".join(own_cluster.servers))
    monkeypatch.setenv("SHOP_QUEUE", name)
    app, processes = App(name), list(map(own_cluster.pid, (1, 2)))
    gates = {it: gate.with_name(it) for it in ("book", "abook", "cancelled", "hold")}
    options = {"time_limit": LIMIT, "max_attempts": 1, "undo": True}
    arguments = "--mode", mode, "--slots=4", "--hung-after=1"
    with worker(gate.parent, *arguments, app="gated") as process:
        jobs = [start(app.named(it).options(**options), gates[it]) for it in ("book", "abook")]
        start(app.named("book").options(**options, lease=LEASE), gates["cancelled"]).cancel()
        process.wait_for("was cancelled")
        # This job starts last and takes no steps, so it shows when all limits are over.
        late = start(app.named("hold").options(time_limit=LIMIT), gates.pop("hold"))
        for node in processes:
            os.kill(node, signal.SIGKILL)
        for it in gates.values():
            it.touch()
        process.wait_for(f"{late.id} (hold) {'exceeded' if mode == 'processes' else 'hangs'}")
        own_cluster.start(1)
        assert [job.result(TIMEOUT) for job in jobs] == [None, None]
        assert "book) hangs" not in process.log


@pytest.mark.parametrize("has_key", [False, True])
def test_listeners_hear_once_of_a_time_limit(ferry_node, has_key):
    app, events = App(), []
    app.on("succeeded", "failed", "dead", "released", "lost")(lambda it: events.append(it.name))

    @app.task(time_limit=1, max_attempts=1, key="k" if has_key else None)
    def slow(task: Context):
        wait_until(lambda: task.cancelled, "the time limit ends")

    ferry_node.serve(app)
    with pytest.raises(TaskFailed, match="time limit exceeded"):
        slow.enqueue().result(TIMEOUT)
    wait_until(lambda: events, "the event")
    ferry_node.close()
    assert events == ["dead"]
