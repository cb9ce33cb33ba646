"""Enqueues that share a request."""

import asyncio

import pytest

from ferry_queue import App, RequestRejected
from ferry_queue.aio.client import Client
from ferry_queue.transport.attempt import Request
from workers import counts


def test_a_bulk_enqueue_mixes_queues_merges_equal_keys_and_can_be_repeated(cluster, name):
    app = App(name, servers=cluster.servers)
    task = app.task(name="mail")(lambda: None)
    once = task.options(queue=f"{name}-2", unique="u", on_conflict="return")
    steps = [task.step(), once.step()] * 750
    ids = [job.id for job in app.enqueue_many(steps, idempotency_key=name)]
    assert [job.id for job in app.enqueue_many(steps, idempotency_key=name)] == ids
    with pytest.raises(RequestRejected, match="idempotency_mismatch"):
        app.enqueue_many(steps[1:], idempotency_key=name)
    assert [counts(cluster, queue)["ready"] for queue in (name, once.queue)] == [750, 1]
    assert len({cluster.get(f"/v1/tasks/{task}")["index"] for task in ids[:4]}) == 1


def test_writes_with_their_own_traces_are_combined(cluster, name):
    requests = [Request.enqueue(name, {"payload": 1}) for _ in range(20)]
    for number, request in enumerate(requests, 1):
        request.headers = {"traceparent": f"00-{number:032}-{number:016}-01"}

    async def send():
        return await asyncio.gather(*map(Client(cluster.servers).send, requests))

    for request, answer in zip(requests, asyncio.run(send()), strict=True):
        assert "#" in request.key
        assert answer.document["traceparent"] == request.headers["traceparent"]
