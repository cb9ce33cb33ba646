"""Keeps the tasks that a worker has fetched ahead, and decides how many more it fetches.

`docs/reference/jobs.md` has the rules, which all libraries share.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections import deque

from ferry_queue.aio.lease import Lease
from ferry_queue.aio.settlements import Settlements
from ferry_queue.errors import FerryError
from ferry_queue.running.outcome import Outcome

# Most tasks that may wait, unless the application chooses a number.
SIZE_MAX = 200
# Longest wait for a slot, in seconds. A quarter of the lease applies if that is shorter.
WAIT_MAX = 0.4
# A worker fetches as many ahead as have started and ended in this many seconds.
RATE_PERIOD = 0.05


class Prefetch:
    """The leased tasks that wait for a slot."""

    def __init__(self, chosen: int | None, settlements: Settlements) -> None:
        """A `chosen` size applies whatever the rate, until a task has waited too long."""
        # Oldest first, each with the time at which it has waited too long.
        self.waiting: deque[tuple[Lease, float]] = deque()
        # The releases that the cluster has not confirmed. A dequeue would overtake their tasks.
        self.returning = 0
        # True if the last dequeue has brought all the waiting tasks that it asked for.
        self.may_refill = False
        # The time at which it was sent, and True if its tasks had little time left to wait.
        self._sent_at, self._is_slow = 0.0, False
        self._fixed = chosen
        self._settlements = settlements
        # The starts of the tasks that ended last.
        self._recent: deque[float] = deque(maxlen=SIZE_MAX if chosen is None else chosen)
        self._timer: asyncio.TimerHandle | None = None
        self._due_at = math.inf

    @property
    def size(self) -> int:
        """The number of tasks that may wait at the moment."""
        oldest = time.monotonic() - RATE_PERIOD
        while self._recent and self._recent[0] < oldest:
            self._recent.popleft()
        return self._fixed or (0 if self._is_slow else len(self._recent))

    def note_dequeue(self, sent_at: float, *, may_refill: bool) -> None:
        """The wait of its tasks begins at `sent_at`, because a response can be late."""
        self._sent_at, self.may_refill = sent_at, may_refill
        self._is_slow = time.monotonic() - sent_at > WAIT_MAX / 2

    def push(self, lease: Lease) -> None:
        """Lets a task of the last dequeue wait."""
        deadline = self._sent_at + min(WAIT_MAX, lease.seconds / 4)
        self.waiting.append((lease, deadline))
        self._schedule(deadline)

    def pop(self) -> Lease | None:
        """Removes the next task that may start."""
        now = time.monotonic()
        # The timer is late if a function has blocked the event loop.
        if self._due_at <= now:
            self._on_due()
        if not self.waiting:
            return None
        lease, _ = self.waiting.popleft()
        # The duration of a job does not include its wait.
        lease.received_at, lease.has_waited = now, True
        return lease

    def note_end(self, started_at: float) -> None:
        """Counts a task whose function has ended."""
        if time.monotonic() - started_at < RATE_PERIOD:
            self._recent.append(started_at)

    def release_all(self) -> None:
        """Returns all tasks to their queues, so that they keep their order."""
        self.may_refill = False
        self._stop_timer()
        while self.waiting:
            self.returning += 1
            self._settlements.track(self._release(self.waiting.popleft()[0]))

    def _schedule(self, deadline: float) -> None:
        if deadline < self._due_at:
            self._stop_timer()
            self._due_at, loop = deadline, asyncio.get_running_loop()
            self._timer = loop.call_later(deadline - time.monotonic(), self._on_due)

    def _stop_timer(self) -> None:
        self._due_at = math.inf
        if self._timer is not None:
            self._timer.cancel()

    def _on_due(self) -> None:
        self._stop_timer()
        deadline = min((it for _, it in self.waiting), default=math.inf)
        if deadline <= time.monotonic():
            self._fixed = None
            self.release_all()
        else:
            self._schedule(deadline)

    async def _release(self, lease: Lease) -> None:
        with contextlib.suppress(FerryError):
            await lease.settle(Outcome.unstarted())
        self.returning -= 1
