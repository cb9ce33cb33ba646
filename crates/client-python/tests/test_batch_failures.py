"""A bad job of a batch decides no outcome of the others."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from cluster import TIMEOUT
from ferry_queue import App, RetryAfter
from workers import worker


@pytest.mark.parametrize(("error", "attempts"), [(ValueError(), 1), (RetryAfter(0), 2)])
def test_a_job_does_not_time_out_behind_one_that_hangs(ferry_node, error, attempts):
    app, started = App(), []

    @app.batch(size=3, wait=600, time_limit=3, max_attempts=attempts)
    async def store(numbers: list[int]) -> None:
        if len(numbers) > 1:
            raise error
        started.extend(numbers)
        if len(started) == 1:
            await asyncio.Event().wait()
        await asyncio.sleep(0.1)

    jobs = app.enqueue_many(map(store.step, range(3)))
    ferry_node.serve(app)
    for job in jobs:
        with contextlib.suppress(Exception):
            job.result(TIMEOUT)
    assert sorted(job.status().state for job in jobs) == ["dead", "succeeded", "succeeded"]


def test_a_hook_that_suppresses_an_error_skips_no_other_job(ferry_node):
    app = App()
    app.around(lambda _: contextlib.suppress(ZeroDivisionError))

    @app.batch(size=3, wait=600)
    def invert(numbers: list[int]) -> list[float]:
        return [1 / it for it in numbers]

    jobs = app.enqueue_many(map(invert.step, range(3)))
    ferry_node.serve(app)
    assert [job.result(TIMEOUT) for job in jobs] == [None, 1, 0.5]


def test_a_thread_that_hangs_stops_neither_its_queue_nor_its_worker(shop, name, tmp_path):
    queue = f"{name}.naps"
    nap = shop.app.named("nap").options(queue=queue, max_attempts=1)
    with worker(tmp_path, "--queue", queue, "--hung-after=0.1", app="mill") as process:
        nap.options(time_limit=1).enqueue(600)
        process.wait_for("another thread takes its slot")
        nap.enqueue(0).result(TIMEOUT)


def test_a_hook_sees_the_result_of_the_job_whose_context_it_has(ferry_node):
    app, calls, seen = App(), [], []

    @app.around
    @contextlib.contextmanager
    def audit(task):
        yield
        seen.append(task.result.upper())

    @app.batch(size=3, wait=600)
    def echo(texts: list[str]) -> list[str]:
        calls.append(texts)
        return texts

    jobs = app.enqueue_many(map(echo.step, "abc"))
    ferry_node.serve(app)
    assert [[job.result(TIMEOUT) for job in jobs]] == calls
    assert seen == ["A"]


def test_the_error_of_a_batch_is_logged(ferry_node, caplog):
    app = App()

    @app.batch(size=2, wait=600)
    def store(numbers: list[int]) -> None:
        if len(numbers) > 1:
            raise ValueError("too\rmany")

    jobs = app.enqueue_many(map(store.step, range(2)))
    ferry_node.serve(app)
    assert [job.result(TIMEOUT) for job in jobs] == [None, None]
    assert "a batch of 2 jobs (store) failed" in caplog.text
    assert "ValueError: too" in caplog.text
    assert "\r" not in caplog.text


def test_a_job_runs_again_without_the_changes_that_its_batch_made(ferry_node):
    app = App()

    @app.batch(size=2, wait=600)
    def charge(orders):
        for order in orders:
            order["price"] *= 100
        assert len(orders) == 1
        return [orders[0]["price"]]

    jobs = app.enqueue_many(charge.step({"price": it}) for it in (1, 2))
    ferry_node.serve(app)
    assert [job.result(TIMEOUT) for job in jobs] == [100, 200]
