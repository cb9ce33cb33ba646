"""Dequeues tasks, and releases those that arrive when they are no longer wanted."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Sequence
from typing import Any

from ferry_queue.aio.client import Client
from ferry_queue.aio.lease import Lease
from ferry_queue.errors import FerryError
from ferry_queue.running.outcome import Outcome
from ferry_queue.transport.documents import encode

# Longest wait of one dequeue request, in seconds. It grows while there are no tasks. A consumer
# that closes waits for the response, because only that shows which tasks the request has leased.
WAIT_FIRST = 0.25
WAIT_MAX = 2.0
# Time after its wait in which a dequeue is expected to be answered, in seconds.
ANSWER_TIME = 2.0
# The duration of a lease if neither the consumer nor the cluster names one, in seconds.
LEASE_DEFAULT = 30.0


class Consumer:
    """Leases tasks under a worker name."""

    def __init__(
        self, client: Client, worker: str, lease: float | None, *, is_watched: bool = False
    ) -> None:
        """Without `lease`, each task or its queue decides the seconds of its lease."""
        self.client = client
        self._lease = lease
        self._is_watched = is_watched
        self._fields: dict[str, Any] = {"worker": worker}
        if lease is not None:
            self._fields["lease_ms"] = int(lease * 1000)
        self._wait = WAIT_FIRST
        # Cancelled dequeues that the cluster may still answer, and releases of their tasks.
        self._cancelled: set[asyncio.Task[Any]] = set()

    async def dequeue(
        self,
        queues: Sequence[str],
        limit: int,
        wait: float = WAIT_MAX,
        settle: Sequence[bytes] = (),
        on_settled: Callable[[list[dict[str, Any]]], None] = lambda _: None,
        *,
        waiting: int = 0,
    ) -> list[Lease]:
        """Leases up to `limit` tasks. Waits for the first one, but perhaps not for all of `wait`.

        The request first makes the settlements in `settle`. `on_settled` is always called, with the
        results that are known. The last `waiting` of the tasks have no free slot.
        """
        wait = min(wait, self._wait)
        fields = {"queues": list(queues), "max": limit, "wait_ms": int(wait * 1000), **self._fields}
        if waiting:
            fields["waiting"] = waiting
        body = encode(fields)
        if settle:
            body = b'%s,"settle":[%s]}' % (body[:-1], b",".join(settle))
        request = asyncio.get_running_loop().create_task(self._request(body, wait, on_settled))
        try:
            leases = await asyncio.shield(request)
        except asyncio.CancelledError:
            self._cancelled.add(request)
            request.add_done_callback(self._release_late)
            raise
        self._wait = WAIT_FIRST if leases else min(self._wait + wait, WAIT_MAX)
        return leases

    def hold(self, task: dict[str, Any]) -> Lease:
        """Returns the lease on a task that was leased to this worker name."""
        return Lease(self.client, task, self._lease or LEASE_DEFAULT, is_watched=self._is_watched)

    async def release(self, leases: Sequence[Lease], *, has_begun: bool = False) -> None:
        """Releases leases, as lost if their work has begun. If that fails, they expire."""

        async def release(lease: Lease) -> None:
            with contextlib.suppress(FerryError):
                await lease.settle(Outcome.lost() if has_begun else Outcome.released())

        await asyncio.gather(*map(release, leases))

    async def aclose(self) -> None:
        """Waits for the responses to cancelled dequeues, and releases their tasks."""
        deadline = time.monotonic() + WAIT_MAX + ANSWER_TIME
        while self._cancelled and (left := deadline - time.monotonic()) > 0:
            await asyncio.wait(self._cancelled, timeout=left)
        unanswered = list(self._cancelled)
        for request in unanswered:
            request.cancel()
        await asyncio.gather(*unanswered, return_exceptions=True)

    async def _request(
        self, body: bytes, wait: float, on_settled: Callable[[list[dict[str, Any]]], None]
    ) -> list[Lease]:
        document: dict[str, Any] = {}
        try:
            document = (await self.client.write("POST", "dequeue", body=body, wait=wait)).document
        finally:
            on_settled(document.get("settled", []))
        return [self.hold(task) for task in document["tasks"]]

    def _release_late(self, request: asyncio.Task[list[Lease]]) -> None:
        self._cancelled.discard(request)
        if request.cancelled() or request.exception() is not None or not request.result():
            return
        release = asyncio.get_running_loop().create_task(self.release(request.result()))
        self._cancelled.add(release)
        release.add_done_callback(self._cancelled.discard)
