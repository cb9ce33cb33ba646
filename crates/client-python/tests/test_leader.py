"""Each kind of client sends its writes to the leader, also after the leader has changed."""

from __future__ import annotations

import asyncio
import contextlib
import threading

import httpx

from cluster import NODES, wait_until
from ferry_queue import DistributedQueue, DistributedTaskScheduler, aio
from ferry_queue.aio.client import Client
from ferry_queue.transport.attempt import Request
from ferry_queue.transport.cluster import Cluster


def test_all_clients_follow_the_leader(cluster, shop, name, monkeypatch):
    """The old leader keeps running, so no request fails."""
    message, last_urls = Cluster.message, {}

    def record(client, url, request, limit):
        if request.method == "POST":
            last_urls[client] = url
        return message(client, url, request, limit)

    async def put_two(queue):
        await asyncio.gather(queue.put(1), queue.put(2))

    monkeypatch.setattr(Cluster, "message", record)
    leader = cluster.get("/v1/cluster")["leader"]
    servers = sorted(cluster.servers, key=cluster.url(leader).__eq__)
    with (
        contextlib.closing(asyncio.new_event_loop()) as loop,
        DistributedQueue(name, servers=servers) as queue,
        DistributedTaskScheduler(f"{name}-calls", servers=servers) as producer,
        DistributedTaskScheduler(f"{name}-calls", servers=servers) as worker,
    ):
        combining = aio.DistributedQueue(name, servers=servers)
        worker.start_worker()
        inner = [combining, *(each._lazy.get() for each in (queue, producer, worker))]
        clients = [shop.app._producer.cluster, *(each._client.cluster for each in inner)]

        def all_use_the_leader():
            shop.add.enqueue(1, 2)
            queue.put(1)
            loop.run_until_complete(put_two(combining))
            producer.schedule_task(abs, -1).result(30)
            return {last_urls.get(client) for client in clients} == {cluster.url(leader)}

        wait_until(all_use_the_leader, "the leader is found")
        leader = leader % NODES + 1
        transfer = f"{servers[0]}/v1/cluster/transfer-leader"
        httpx.post(transfer, json={"to": leader}).raise_for_status()
        wait_until(all_use_the_leader, "the next leader is found")
        loop.run_until_complete(combining.aclose())


def test_writes_that_fail_over_together_search_for_the_leader_once(cluster, name, monkeypatch):
    searches = []
    monkeypatch.setattr(Cluster, "_find", lambda _, leader: searches.append(leader))

    async def run():
        # No server listens on the first port.
        client = Client(["http://127.0.0.1:9", *cluster.servers])
        await asyncio.gather(
            *(client.send(Request.enqueue(name, {"payload": 1})) for _ in range(50))
        )
        await client.aclose()

    asyncio.run(run())
    wait_until(lambda: "ferry-leader" not in str(threading.enumerate()), "the searches have ended")
    assert len(searches) == 1
