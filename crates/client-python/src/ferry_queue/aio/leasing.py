"""Leases tasks and extends their leases until they are settled.

If a process dies, its leases are no longer extended. They expire, and other workers get the tasks.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import math
import time
from collections.abc import Callable, Sequence
from typing import Any

from ferry_queue.aio.client import Client
from ferry_queue.aio.report import Report
from ferry_queue.errors import FerryError, LeaseLost, RequestRejected

# Fraction of the lease duration after which a lease is extended.
EXTEND_AFTER = 1 / 3
# Longest time until a new report is sent, in seconds. Longer leases are extended early for it.
REPORT_INTERVAL = 10.0
# Longest wait of one dequeue request, in seconds.
DEQUEUE_WAIT_MAX = 5.0
# Time in which a dequeue normally returns tasks that are ready, in seconds.
DEQUEUE_TIME = 0.5


class Lease:
    """The lease on one task, extended in the background until it is settled or lost."""

    def __init__(self, client: Client, task: dict[str, Any], seconds: float) -> None:
        self.task = task
        self.id: str = task["lease"]["id"]
        # Decoded once, so that `task_done(item)` can find the item by identity.
        self.payload: Any = decode_payload(task)
        self.report = Report()
        # Called if the lease expires or the task is cancelled.
        self.on_lost: Callable[[], object] = lambda: None
        # False once the lease is being settled or is lost.
        self.is_held = True
        self._client = client
        self._seconds = seconds
        self._extending = asyncio.get_running_loop().create_task(self._extend())

    async def ack(self, result: Any = None) -> None:
        """Marks the task as succeeded."""
        fields = {} if result is None else {"result": result}
        await self._settle("ack", {**fields, **self.report.fields()})

    async def nack(self, error: str, *, dead: bool = False) -> str:
        """Reports a failed attempt. Returns the task's state, such as `retrying` or `dead`."""
        fields = {"error": error, "dead": dead, **self.report.fields()}
        settled = await self._settle("nack", fields)
        state: str = settled.get("state", "unknown")
        return state

    async def release(self, delay: float = 0) -> None:
        """Returns the task to its queue after `delay` seconds; the attempt does not count."""
        await self._settle("release", {"delay_ms": round(delay * 1000)})

    def stop_extending(self) -> None:
        """Stops the background extension. The lease then expires unless it is settled first."""
        self._extending.cancel()

    async def _settle(self, action: str, body: dict[str, Any] | None) -> dict[str, Any]:
        self.is_held = False
        self.stop_extending()
        try:
            answer = await self._client.write("POST", "leases", self.id, action, body=body)
        except RequestRejected as error:
            # The cluster returns this code if the task was cancelled.
            if error.code == "wrong_state":
                raise LeaseLost(error.problem) from error
            raise
        settled: dict[str, Any] = answer.document or {}
        return settled

    async def _extend(self) -> None:
        interval = self._seconds * EXTEND_AFTER
        steps = math.ceil(interval / REPORT_INTERVAL)
        while True:
            for _ in range(steps):
                await asyncio.sleep(interval / steps)
                if self.report.is_new:
                    break
            is_new, self.report.is_new = self.report.is_new, False
            body = self.report.fields() if is_new else {}
            try:
                answer = await self._client.write("POST", "leases", self.id, "extend", body=body)
            except LeaseLost:
                break
            except FerryError:
                # The cluster is unreachable, but the lease may still be valid.
                self.report.is_new |= is_new
                continue
            if (answer.document or {}).get("cancelled"):
                break
        self.is_held = False
        self.on_lost()


class Consumer:
    """Leases tasks under its own worker name.

    Tasks that arrive after a dequeue was cancelled are released.
    """

    def __init__(self, client: Client, worker: str, lease_seconds: float) -> None:
        self._client = client
        self._worker = worker
        self._lease_seconds = lease_seconds
        # Cancelled dequeues that the cluster may still answer, and releases of their tasks.
        self._cancelled: set[asyncio.Task[Any]] = set()
        self._last_dequeue = 0.0

    async def dequeue(
        self, queues: Sequence[str], limit: int, wait: float = DEQUEUE_WAIT_MAX
    ) -> list[Lease]:
        """Leases up to `limit` tasks; waits up to `wait` seconds, at most 5, for the first one."""
        self._last_dequeue = time.monotonic()
        request = asyncio.get_running_loop().create_task(self._request(queues, limit, wait))
        try:
            return await asyncio.shield(request)
        except asyncio.CancelledError:
            self._cancelled.add(request)
            request.add_done_callback(self._release_late)
            raise

    def hold(self, task: dict[str, Any]) -> Lease:
        """Returns the lease on a task that was assigned to this worker name."""
        return Lease(self._client, task, self._lease_seconds)

    async def release(self, leases: Sequence[Lease]) -> None:
        """Releases leases. If that fails, they expire."""
        for lease in leases:
            lease.stop_extending()
        for lease in leases:
            with contextlib.suppress(FerryError):
                await lease.release()

    async def aclose(self) -> None:
        """Releases tasks that cancelled dequeues have leased."""
        if self._cancelled:
            # A dequeue that was just sent could lease tasks after the search below.
            left = self._last_dequeue + DEQUEUE_TIME - time.monotonic()
            await asyncio.wait(self._cancelled, timeout=max(left, 0))
        cancelled = list(self._cancelled)
        for request in cancelled:
            request.cancel()
        await asyncio.gather(*cancelled, return_exceptions=True)
        if not cancelled:
            return
        query = {"worker": self._worker, "state": "leased"}
        try:
            tasks = (await self._client.read("tasks", query=query)).document["tasks"]
        except FerryError:
            return
        await self.release([self.hold(task) for task in tasks])

    async def _request(self, queues: Sequence[str], limit: int, wait: float) -> list[Lease]:
        wait = min(wait, DEQUEUE_WAIT_MAX)
        body = {
            "queues": list(queues),
            "max": limit,
            "wait_ms": int(wait * 1000),
            "lease_ms": int(self._lease_seconds * 1000),
            "worker": self._worker,
        }
        answer = await self._client.write("POST", "dequeue", body=body, wait=wait)
        return [self.hold(task) for task in answer.document["tasks"]]

    def _release_late(self, request: asyncio.Task[list[Lease]]) -> None:
        self._cancelled.discard(request)
        if request.cancelled() or request.exception() is not None or not request.result():
            return
        release = asyncio.get_running_loop().create_task(self.release(request.result()))
        self._cancelled.add(release)
        release.add_done_callback(self._cancelled.discard)


def decode_payload(task: dict[str, Any]) -> Any:
    """Returns the payload of a task: a JSON value or bytes."""
    if "payload_base64" in task:
        return base64.b64decode(task["payload_base64"])
    return task.get("payload")


def encode_payload(item: Any) -> dict[str, Any]:
    """Returns the payload field of a new task."""
    if isinstance(item, (bytes, bytearray, memoryview)):
        return {"payload_base64": base64.b64encode(item).decode()}
    return {"payload": item}
