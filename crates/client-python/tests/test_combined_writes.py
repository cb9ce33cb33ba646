"""Concurrent writes share requests, but not their outcomes."""

from __future__ import annotations

import asyncio
from typing import Any

from cluster import Cluster
from ferry_queue import LeaseLost, RequestRejected
from ferry_queue.aio.client import Client


async def enqueue(client: Client, queue: str, payload: Any) -> Any:
    answer = await client.write("POST", "queues", queue, "tasks", body={"payload": payload})
    return answer.document["payload"]


def test_concurrent_writes_share_a_request_and_fail_separately(cluster: Cluster, name: str) -> None:
    paths: list[str] = []

    async def run() -> list[Any]:
        client = Client(cluster.servers)
        message = client.cluster.message

        def record(url, request, limit):
            paths.append(request.path)
            return message(url, request, limit)

        client.cluster.message = record
        await enqueue(client, name, "alone")
        results = await asyncio.gather(
            enqueue(client, name, "\ud800"),
            client.write("POST", "leases", "l999999999.1", "ack"),
            *(enqueue(client, name, number) for number in range(1_100)),
            return_exceptions=True,
        )
        await client.aclose()
        return list(results)

    invalid, lost, *payloads = asyncio.run(run())
    assert isinstance(invalid, RequestRejected) and invalid.code == "malformed_json"
    assert isinstance(lost, LeaseLost)
    assert payloads == list(range(1_100))
    assert paths == [f"/v1/queues/{name}/tasks", "/v1/writes", "/v1/writes"]


def test_a_write_that_is_cancelled_while_it_waits_is_not_sent(cluster: Cluster, name: str) -> None:
    async def run() -> None:
        client = Client(cluster.servers)
        writes = [asyncio.create_task(enqueue(client, name, number)) for number in range(3)]
        await asyncio.sleep(0)
        writes[0].cancel()
        assert await asyncio.gather(*writes[1:]) == [1, 2]
        await client.aclose()

    asyncio.run(run())
    assert cluster.get(f"/v1/queues/{name}")["counts"]["ready"] == 2


def test_each_write_is_applied_once_if_the_leader_dies(own_cluster: Cluster, name: str) -> None:
    async def run() -> int:
        client = Client(own_cluster.servers)
        killed = asyncio.ensure_future(asyncio.to_thread(own_cluster.kill_leader))

        async def produce() -> int:
            count = 0
            while count < 10 or not killed.done():
                assert await enqueue(client, name, count) == count
                count += 1
            return count

        counts = await asyncio.gather(*(produce() for _ in range(32)))
        await killed
        await client.aclose()
        return sum(counts)

    assert asyncio.run(run()) == own_cluster.get(f"/v1/queues/{name}")["counts"]["ready"]
