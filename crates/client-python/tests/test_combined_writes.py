"""Concurrent writes share requests, but not their outcomes."""

from __future__ import annotations

import asyncio
import json
import re
from typing import Any

import pytest

from cluster import TIMEOUT, Cluster
from ferry_queue import ClusterUnavailable, LeaseLost, OutcomeUnknown, RequestRejected, aio
from ferry_queue.aio import outbox
from ferry_queue.aio.client import Client
from ferry_queue.transport.attempt import Answer
from ferry_queue.transport.connections import Connections
from workers import all_tasks, counts


class Wire:
    """Records the enqueues of all asyncio clients, and loses the next `losses` responses."""

    def __init__(self) -> None:
        self.losses = 0
        # For each request.
        self.keys: list[list[str]] = []
        self.minimal: list[bool] = []


@pytest.fixture
def wire(monkeypatch: pytest.MonkeyPatch) -> Wire:
    wire, exchange = Wire(), Connections.exchange

    async def record(connections, message, *limits):
        head, _, body = message.decode().partition("\r\n\r\n")
        if re.match(r"POST /v1/(writes|queues/\S+/tasks) ", head):
            keys = re.findall(r"idempotency-key: (\S+)", head)
            wire.keys.append(keys or [w["idempotency_key"] for w in json.loads(body)["writes"]])
            wire.minimal.append("prefer: return=minimal" in head)
        response = await exchange(connections, message, *limits)
        if wire.losses:
            wire.losses -= 1
            raise ConnectionError("the response was lost")
        return response

    monkeypatch.setattr(Connections, "exchange", record)
    return wire


class SlowNode:
    """A client whose requests stay in flight until a test answers them."""

    def __init__(self) -> None:
        self.client = Client("http://slow.invalid")
        self.client._outboxes["http://slow.invalid"] = outbox.Outbox(self._send)
        self.requests: asyncio.Queue[asyncio.Future[Answer]] = asyncio.Queue()

    def enqueue(self, count: int = 1) -> list[asyncio.Task[Any]]:
        return [asyncio.create_task(enqueue(self.client, "q", 0)) for _ in range(count)]

    async def next_request(self) -> asyncio.Future[Answer]:
        return await asyncio.wait_for(self.requests.get(), TIMEOUT)

    async def gets_no_request(self) -> bool:
        # More turns of the event loop than a write needs to get here.
        for _ in range(20):
            await asyncio.sleep(0)
        return self.requests.empty()

    async def _send(self, request, limit):
        answer = asyncio.get_running_loop().create_future()
        self.requests.put_nowait(answer)
        return await answer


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


def test_combined_writes_get_numbered_keys_unless_they_have_their_own(shop, wire):
    async def run():
        own = shop.add.options(idempotency_key=f"own-{shop.app.queue}")
        await asyncio.gather(shop.add.aenqueue(0, 0), own.aenqueue(1, 0), shop.add.aenqueue(2, 0))
        await asyncio.gather(shop.add.aenqueue(3, 0), shop.add.aenqueue(4, 0))
        await shop.add.aenqueue(5, 0)

    asyncio.run(run())
    first, second, (alone,) = wire.keys
    one, other = first[0].removesuffix("#0"), second[0].removesuffix("#0")
    assert first == [f"{one}#0", f"own-{shop.app.queue}", f"{one}#2"]
    assert second == [f"{other}#0", f"{other}#1"]
    assert one != other and "#" not in one + alone


@pytest.mark.parametrize("count", [1, 3])
def test_a_write_keeps_the_key_with_which_it_was_sent(cluster, name, wire, count):
    """Its retry shares a request with new writes."""

    async def run():
        # The retry goes to the same node without a delay.
        client, wire.losses = Client([cluster.url(1)] * 2), 1
        writes = [asyncio.create_task(enqueue(client, name, n)) for n in range(count)]
        # From the loss on, each turn of the event loop adds a write.
        while wire.losses:  # noqa: ASYNC110
            await asyncio.sleep(0)
        for number in range(count, 20):
            writes.append(asyncio.create_task(enqueue(client, name, number)))
            await asyncio.sleep(0)
        numbers = await asyncio.gather(*writes)
        await client.aclose()
        return numbers

    numbers = asyncio.run(run())
    assert sorted(task["payload"] for task in all_tasks(cluster, name)) == numbers
    lost, *later = wire.keys
    assert len(lost) == count and any(set(lost) < set(keys) for keys in later)


def test_the_key_of_an_unknown_outcome_repeats_the_write(cluster, shop, name, wire):
    async def run():
        shop.app._producer.cluster.timeout, wire.losses = 0.04, 1_000
        jobs = (shop.add.aenqueue(number, 0) for number in range(3))
        return await asyncio.gather(*jobs, return_exceptions=True)

    keys = [error.key for error in asyncio.run(run())]
    assert keys == wire.keys[0]
    shop.app._producer.cluster.timeout = TIMEOUT
    for number in (2, 0, 1, 2):
        shop.add.options(idempotency_key=keys[number]).enqueue(number, 0)
    assert counts(cluster, name)["ready"] == 3


def test_payloads_are_only_returned_to_callers_that_can_see_them(cluster, shop, name, wire):
    async def run():
        async with (
            aio.DistributedQueue(name, servers=cluster.servers) as queue,
            aio.DistributedTaskScheduler(name, servers=cluster.servers) as scheduler,
        ):
            await queue.put(1)
            await queue.put_many([2, 3])
            await scheduler.schedule_task(abs, -1)
            await asyncio.gather(shop.add.aenqueue(1, 2), shop.add.aenqueue(3, 4))
            await asyncio.gather(
                queue.put(4),
                queue._client.write("POST", "leases", "settle"),
                return_exceptions=True,
            )
            return await asyncio.gather(queue.put(5), enqueue(queue._client, name, "seen"))

    assert asyncio.run(run()) == [None, "seen"]
    assert [len(keys) for keys in wire.keys] == [1, 1, 1, 2, 2, 2]
    assert wire.minimal == [True] * 5 + [False]


@pytest.mark.parametrize(("limit", "value"), [("WRITES_MAX", 3), ("REQUEST_BYTES_MAX", 30)])
def test_only_a_full_request_follows_another_at_once(monkeypatch, limit, value):
    monkeypatch.setattr(outbox, "SEND_INTERVAL", 3_600)
    monkeypatch.setattr(outbox, limit, value)

    async def run():
        node = SlowNode()
        writes = node.enqueue()
        await node.next_request()
        writes += node.enqueue(2)
        assert await node.gets_no_request()
        writes += node.enqueue()
        await node.next_request()
        await node.client.aclose()
        await asyncio.gather(*writes, return_exceptions=True)

    asyncio.run(run())


def test_four_slow_requests_are_in_flight_until_the_client_is_closed(monkeypatch):
    async def run():
        node, writes, answers = SlowNode(), [], []
        for count in (1, 2, 1, 2):
            writes += node.enqueue(count)
            answers.append(await node.next_request())
        monkeypatch.setattr(outbox, "SEND_INTERVAL", 0)
        writes += node.enqueue()
        writes[1].cancel()
        assert await node.gets_no_request()

        # Answers a later request first. Its cancelled write does not affect the other one.
        results = [{"status": 201, "body": {"payload": number}} for number in (1, 2)]
        answers[1].set_result(Answer({"results": results}, 1))
        assert await writes[2] == 2
        answers.append(await node.next_request())
        writes += node.enqueue()
        assert await node.gets_no_request()

        await node.client.aclose()
        assert all(answer.done() for answer in answers) and await node.gets_no_request()
        return await asyncio.gather(*writes, return_exceptions=True)

    kinds = [type(result) for result in asyncio.run(run())]
    unknown = OutcomeUnknown
    assert kinds == [unknown, asyncio.CancelledError, int, *[unknown] * 4, ClusterUnavailable]
