"""Sends the outcomes of a worker: acks with its next dequeue if possible, others at once."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable, Coroutine
from typing import Any

from ferry_queue.aio.journal import Journal
from ferry_queue.aio.lease import Lease
from ferry_queue.errors import FerryError, RequestRejected
from ferry_queue.running.outcome import Outcome
from ferry_queue.transport.envelopes import INLINE_BYTES_MAX

# Maximum size of the acks that one dequeue carries.
CARRIED_BYTES_MAX = 256 << 10
# Delay before a settlement is sent again after the cluster was unreachable, in seconds.
RETRY_DELAY = 0.5


class Settlements:
    """The outcomes that the cluster has not confirmed yet."""

    def __init__(self, journal: Journal, on_change: Callable[[], None]) -> None:
        # While this is True, a settlement is repeated until the cluster is reachable again.
        self.keeps_trying = True
        # Requests in flight. The task of each still uses a slot.
        self.requests: set[asyncio.Task[None]] = set()
        # Another thread sends these if the event loop is blocked.
        self.unconfirmed: dict[Lease, Outcome] = {}
        self._journal = journal
        self._on_change = on_change
        # Acks for the next dequeue, with their JSON.
        self._waiting: list[tuple[Lease, Outcome, bytes]] = []
        self._waiting_bytes = 0

    def add(self, lease: Lease, outcome: Outcome, *, may_wait: bool = False) -> None:
        """Settles a lease. With `may_wait`, the caller must soon call `take` or `flush`."""
        has_space = self._waiting_bytes + len(outcome.result) < CARRIED_BYTES_MAX
        # A dequeue must not wait for the store.
        has_space &= len(outcome.result) <= INLINE_BYTES_MAX
        if may_wait and has_space and outcome.action == "ack" and not lease.must_read_report:
            item = lease.settlement(outcome, action="ack", lease=lease.id)
            self.unconfirmed[lease] = outcome
            self._waiting.append((lease, outcome, item))
            self._waiting_bytes += len(item)
        else:
            self.send(lease, outcome)

    def send(self, lease: Lease, outcome: Outcome) -> asyncio.Task[None]:
        """Settles a lease at once."""
        lease.is_held = False
        self.unconfirmed[lease] = outcome
        return self.track(self._send(lease, outcome))

    def take(self) -> tuple[list[bytes], Callable[[list[dict[str, Any]]], None]]:
        """Returns the waiting acks for a dequeue, and the function that receives their results."""
        taken, self._waiting, self._waiting_bytes = self._waiting, [], 0

        def on_settled(results: list[dict[str, Any]]) -> None:
            # An ack can be repeated, and on its own gets its own error.
            padded = itertools.chain(results, itertools.repeat({}))
            for (lease, outcome, _), result in zip(taken, padded, strict=False):
                if result.get("status") == 200:
                    self.unconfirmed.pop(lease, None)
                    self._journal.succeeded(lease, outcome)
                else:
                    self.add(lease, outcome)

        return [item for _, _, item in taken], on_settled

    def flush(self) -> None:
        """Sends the waiting acks without a dequeue."""
        self.take()[1]([])

    def track(self, request: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Runs a coroutine that keeps a slot until it ends."""
        task = asyncio.get_running_loop().create_task(request)
        self.requests.add(task)
        task.add_done_callback(self._on_done)
        return task

    def _on_done(self, task: asyncio.Task[None]) -> None:
        self.requests.discard(task)
        self._on_change()

    async def _send(self, lease: Lease, outcome: Outcome) -> None:
        try:
            await self._store(lease, outcome)
        finally:
            # The frames of the exception refer to the outcome, and would keep their variables.
            outcome.error = None
            self.unconfirmed.pop(lease, None)

    async def _store(self, lease: Lease, outcome: Outcome) -> None:
        state: str | FerryError
        while True:
            try:
                outcome, state = await lease.settle(outcome)
            except FerryError as error:
                # Time without a majority counts against no lease.
                if self.keeps_trying and not isinstance(error, RequestRejected):
                    await asyncio.sleep(RETRY_DELAY)
                    continue
                state = error
            await self._journal.settled(lease, outcome, state)
            return
