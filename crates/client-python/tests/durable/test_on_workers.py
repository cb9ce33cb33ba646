"""Durable steps on a cluster. `tests/workers` has the scenarios of all languages."""

import asyncio
import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import pytest

from cluster import wait_until
from ferry_queue import (
    App,
    ChildFailed,
    Context,
    JobNotFound,
    NonRetryableError,
    OutcomeUnknown,
    RequestRejected,
    Retry,
    group,
)
from ferry_queue.aio.client import Client
from ferry_queue.durable.store import ClusterStore
from ferry_queue.testing import capture, node
from workers import MODES, worker


@pytest.mark.parametrize("mode", MODES)
def test_orders_in_each_mode(cluster, name, mode, tmp_path, monkeypatch):
    monkeypatch.setenv("FERRY_SERVER", ",".join(cluster.servers))
    monkeypatch.setenv("ORDERS_QUEUE", name)
    app, flags = App(name), ["--mode", mode, "--slots", "1"]
    with worker(tmp_path, *flags, app="orders", cwd=Path(__file__).parent) as process:
        for order in map(app.named, ["order", "aorder"]):
            job = order.options(unique="cart").enqueue(2, 0.01)
            assert order.signal("approved", 5, unique="cart")
            assert job.result(30) == [[1, 2], 5]
            assert not asyncio.run(job.asignal("approved"))
            assert not order.signal("approved", unique="cart")
    assert process.log.count("charged") == 2
    assert "WARNING" not in process.log
    with pytest.raises(JobNotFound):
        app.job("t999999999").signal("approved")


def test_the_records_of_threads_share_requests(ferry_node, monkeypatch):
    app, barrier, sizes, append = App(), threading.Barrier(8), [], ClusterStore.append

    def spy(store, records):
        sizes.append(len(records))
        return append(store, records)

    @app.task
    def parallel(task: Context):
        with ThreadPoolExecutor(8) as pool:
            places = list(pool.map(lambda n: task.run(f"{n}", barrier.wait, 30), range(80)))
        task.sleep("replay", 0)
        return sum(places)

    monkeypatch.setattr(ClusterStore, "append", spy)
    ferry_node.serve(app)
    assert parallel.enqueue().result(30) == 280
    assert max(sizes) > 1


def test_full_records_make_a_job_dead_and_its_handler_has_its_own(ferry_node):
    app, seen = App(), []

    @app.task
    def hoard(task: Context):
        while True:
            task.run("a", lambda: "x" * 1_000_000)

    @hoard.on_failure
    def undo(task: Context):
        task.sleep("nap", 0)
        task.run("a", seen.append, task.failure.attempt)

    ferry_node.serve(app)
    with pytest.raises(NonRetryableError, match="precondition_failed"):
        hoard.enqueue().result(30)
    wait_until(lambda: seen == [1], "the handler has run")


def test_an_undone_job_takes_no_signal(ferry_node):
    app = App()

    @app.task(max_attempts=1)
    def order(task: Context):
        task.run("charge", int)
        raise NonRetryableError("no stock")

    order.undo(lambda: None)
    ferry_node.serve(app)
    job = order.enqueue()
    wait_until(lambda: job.status().state == "dead", "the job dies")
    assert not job.signal("paid")


def test_a_full_queue_delays_children_and_an_expired_child_fails_its_parent(ferry_node):
    app, passes = App(), []
    child = app.named("child").options(queue="unserved", ttl=0.001)

    @app.task(max_attempts=1)
    def parent(task: Context):
        passes.append(task.attempt)
        task.call("child", child.step())

    ferry_node.serve(app)
    httpx.put(f"{ferry_node.url}/v1/queues/unserved", json={"max_tasks": 1}).raise_for_status()
    blocker, job = child.options(ttl=None).enqueue(), parent.enqueue()
    wait_until(lambda: job.status().state == "scheduled", "the parent waits")
    blocker.cancel()
    with pytest.raises(ChildFailed, match="is expired"):
        job.result(30)
    assert passes[:3] == [1, 1, 1]


def test_a_refused_record_fails_the_attempt_and_a_lost_answer_does_not(ferry_node, monkeypatch):
    app, calls, errors, send = App(), [], [], Client.send
    app.on("failed")(lambda event: errors.append(event.error))

    async def faulty(client, request, *arguments):
        if not request.content.startswith(b'{"records"'):
            return await send(client, request, *arguments)
        calls.append("write")
        if calls.count("write") == 1:
            raise RequestRejected({"status": 409, "code": "wrong_state"})
        answer = await send(client, request, *arguments)
        if calls.count("write") == 2:
            raise OutcomeUnknown("timed out", request.key)
        return answer

    @app.task(retry=Retry(attempts=2, delay=0.001))
    def once(task: Context):
        task.run("a", lambda: calls.append(task.attempt))

    monkeypatch.setattr(Client, "send", faulty)
    ferry_node.serve(app)
    (job := once.enqueue()).result(30)
    assert calls == [1, "write", 2, "write", "write"]
    assert httpx.get(f"{ferry_node.url}/v1/tasks/{job.id}").json()["records"] == 1
    wait_until(lambda: "refused a step" in "".join(errors), "the failure is reported")


def test_a_group_can_be_larger_than_its_queue(ferry_node):
    app = App()
    child = app.named("child").options(queue="small", ttl=0.001)

    @app.task
    def parent(task: Context):
        task.call("all", group(child.step() for _ in range(3)))

    httpx.put(f"{ferry_node.url}/v1/queues/small", json={"max_tasks": 2}).raise_for_status()
    ferry_node.serve(app)
    with pytest.raises(ChildFailed, match="is expired"):
        parent.enqueue().result(30)


def test_a_retry_restarts_a_child_whose_failure_was_wrapped(ferry_node):
    app, divisors = App(), [1, 0]
    child = app.task(name="child", max_attempts=1)(lambda: 1 // divisors.pop())

    @app.task(retry=Retry(attempts=2, delay=0.001))
    def parent(task: Context):
        try:
            return task.call("a", child.step())
        except ChildFailed as error:
            raise RuntimeError("no order") from error

    ferry_node.serve(app)
    with pytest.raises(NonRetryableError, match="no order"):
        (job := parent.enqueue()).result(30)
    job.retry()
    assert job.result(30) == 1


def test_a_record_from_another_release_uses_no_attempt(ferry_node, monkeypatch):
    app, releases = App(), [str, int, str]

    @app.task(retry=Retry(attempts=1, delay=0.001))
    def deployed(task: Context):
        task.run("a", releases.pop())
        task.sleep("deploy", 0)

    settings = node.Settings
    monkeypatch.setattr(node, "Settings", lambda **it: settings(**it | {"deploy_wait": 60}))
    ferry_node.serve(app)
    deployed.enqueue().result(30)


def test_more_children_than_records_return_their_sums_also_in_a_capture(ferry_node):
    app = App()

    @app.task(retry=Retry(attempts=1))
    def part(number: int):
        return 1 / (number % 5_000)

    @app.task
    def whole(task: Context, count: int):
        return task.call("parts", group(map(part.step, range(count))), results=False)._asdict()

    with capture(app) as enqueued:
        jobs = [whole.enqueue(count) for count in (0, 1_001)]
        with contextlib.suppress(ZeroDivisionError):
            enqueued.run()
        assert [list(job.result().values()) for job in jobs] == [[0, 0], [1_000, 1]]
    ferry_node.serve(app)
    assert whole.enqueue(10_500).result(120) == {"succeeded": 10_497, "failed": 3}
    assert app.jobs(state="dead").retry() == 3
