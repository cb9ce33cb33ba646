"""The limits `maxsize` (of a `DistributedQueue`) and `max_tasks` (a setting of the cluster)."""

from __future__ import annotations

import queue

import httpx
import pytest

from cluster import Cluster
from ferry_queue import DistributedQueue
from ferry_queue.aio.client import Client
from ferry_queue.transport.attempt import AttemptFailed


def test_maxsize_counts_items_of_all_producers(cluster: Cluster, name: str) -> None:
    """A producer without `maxsize` is not limited."""
    with (
        DistributedQueue(name, 2, servers=cluster.servers) as bounded,
        DistributedQueue(name, 2, servers=cluster.servers) as twin,
        DistributedQueue(name, servers=cluster.servers) as free,
    ):
        free.put("free")
        twin.put("twin")
        for q in (bounded, twin):
            assert q.full()
            with pytest.raises(queue.Full):
                q.put_nowait("more")
        assert not free.full()
        free.put_nowait("beyond")
        assert free.qsize() == 3


def test_max_tasks_counts_unfinished_items(cluster: Cluster, name: str) -> None:
    settings = {"lease_ms": 5_000, "max_attempts": 3, "max_tasks": 1}
    url = f"{cluster.url(1)}/v1/queues/{name}"
    httpx.put(url, json=settings).raise_for_status()
    with (
        DistributedQueue(name, 2, servers=cluster.servers) as bounded,
        DistributedQueue(name, servers=cluster.servers) as free,
    ):
        bounded.put("item")
        assert bounded.get() == "item"
        for q in (bounded, free):
            assert q.full()
            with pytest.raises(queue.Full):
                q.put_nowait("more")
            with pytest.raises(queue.Full):
                q.put("more", timeout=0.05)
        bounded.task_done()
        bounded.put("next")
    kept = cluster.get(f"/v1/queues/{name}")["settings"]
    assert {field: kept[field] for field in settings} == settings


def test_maxsize_needs_one_version_task_per_queue(cluster: Cluster, name: str) -> None:
    with DistributedQueue(name, 5, servers=cluster.servers) as q:
        for item in range(20):
            q.put(item)
            q.get()
    tasks = cluster.get("/v1/tasks?queue=python.bounds&limit=1000")["tasks"]
    (version,) = [task for task in tasks if task["unique"]["key"] == name]
    assert version["state"] == "scheduled"


def test_maxsize_holds_after_its_version_task_was_deleted(cluster: Cluster, name: str) -> None:
    with DistributedQueue(name, 1, servers=cluster.servers) as q:
        q.put("first")
        q.get()
        tasks = cluster.get("/v1/tasks?queue=python.bounds&limit=1000")["tasks"]
        (version,) = [task["id"] for task in tasks if task["unique"]["key"] == name]
        httpx.delete(f"{cluster.url(1)}/v1/tasks/{version}").raise_for_status()
        q.put_nowait("second")
        with pytest.raises(queue.Full):
            q.put_nowait("third")


def test_a_put_goes_on_if_its_version_is_replaced_during_a_failover(cluster, name, monkeypatch):
    attempt = Client._attempt_combined
    failures = [AttemptFailed("the leader has died", maybe_written=True)]

    async def fail_once(client, url, request, limit):
        if failures and request.path.endswith("transactions"):
            raise failures.pop()
        return await attempt(client, url, request, limit)

    with (
        DistributedQueue(name, 5, servers=cluster.servers) as q,
        DistributedQueue(name, 5, servers=cluster.servers) as other,
    ):
        q.put(1)
        other.put(2)
        monkeypatch.setattr(Client, "_attempt_combined", fail_once)
        q.put(3)
        assert not failures
        assert [q.get_nowait() for _ in range(q.qsize())] == [1, 2, 3]
