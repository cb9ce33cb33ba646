"""The tools for the tests of applications."""

from __future__ import annotations

import asyncio
import threading
from decimal import Decimal

import httpx
import pytest

from ferry_queue import App, Context, DistributedQueue, Retry, group
from ferry_queue.testing import Node, capture

# No server listens on this port.
app = App("mail", servers="http://127.0.0.1:9", timeout=0.1)


@app.task
def price(task: Context, cents: int) -> Decimal:
    task.progress(threading.current_thread().name)
    return Decimal(100) / cents


@app.task
async def add(prices: list[Decimal], tip: Decimal = Decimal(0)) -> Decimal:
    await price.aenqueue(len(prices))
    return sum(prices, tip)


@app.task(retry=Retry(attempts=2, delay=0.01))
def attempt(task: Context) -> int:
    assert task.attempt == 2
    return task.attempt


def test_capture_records_calls_and_runs_them_inline():
    with capture(app) as enqueued:
        job = price.options(delay=60).enqueue(cents=50)
        assert enqueued == [price.step(50)] != [price.step(51)]
        assert (repr(enqueued), enqueued[0].task.settings["delay"]) == ("[price(cents=50)]", 60)
        with pytest.raises(TimeoutError, match=r"call run\(\)"):
            job.result()
        enqueued.run()
        assert app.job(job.id).result() == Decimal(2)
    assert job.status().progress == threading.current_thread().name


@pytest.mark.parametrize("is_in_loop", [False, True])
def test_capture_runs_workflows_and_the_jobs_that_they_enqueue(is_in_loop):
    with capture(app) as enqueued:
        prices = group(price.step(50), price.step(25))
        job, both = prices.then(add, tip=Decimal("0.5")).enqueue(), prices.enqueue()

    async def run():
        enqueued.run()

    asyncio.run(run()) if is_in_loop else enqueued.run()
    assert (job.result(), both.result()) == (Decimal("6.5"), [2, 4])
    assert enqueued[-1] == price.step(2)


def test_capture_raises_the_exception_of_a_function():
    with capture(app) as enqueued:
        job = price.enqueue(0)
        with pytest.raises(ZeroDivisionError):
            enqueued.run()
        assert job.status().state == "dead"


def test_a_task_can_be_called_directly():
    assert price(50) == 2


def test_the_fixture_has_the_rules_of_a_real_node(ferry_node):
    ferry_node.serve(app)
    assert attempt.enqueue().result(30) == 2
    with DistributedQueue("other") as queue:
        queue.put(1)
    assert httpx.get(f"{ferry_node.url}/v1/queues/other").json()["counts"]["ready"] == 1


def test_a_closed_node_leaves_nothing_behind(monkeypatch):
    monkeypatch.setenv("FERRY_API_KEY", "for-another-cluster")
    with Node() as node:
        node.serve(app)
        assert price.enqueue(50).result(30) == 2
    with pytest.raises(httpx.ConnectError):
        httpx.get(node.url)
    assert app._producer.cluster.servers.urls == ["http://127.0.0.1:9"]
