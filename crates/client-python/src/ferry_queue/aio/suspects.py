"""Keeps a task that crashes its workers from taking other tasks with it.

A task that has lost several leases is a suspect. It does not run beside any other task that has
lost one. `docs/guides/deploys.md` has the rule, which all libraries share.
"""

from __future__ import annotations

import asyncio
import time
import weakref

from ferry_queue.aio.lease import Lease
from ferry_queue.aio.settlements import Settlements
from ferry_queue.running.outcome import DECLINE_MS_MAX, Outcome

# Number of lost leases that make a suspect, unless its limit is near.
LOST_LEASES = 3
# Seconds for which a suspect waits, so that the tasks that arrive with it can be declined first.
START_DELAY = 0.1
START_DELAYS_MAX = 5
# Bounds of the backoff of a declined task, which grows with the age of its obstacle, in seconds.
BACKOFF_MIN = 0.5
BACKOFF_MAX = 15.0
# Seconds after which an old cluster may have been upgraded.
OFF_TIME = 60.0
REASON = "waits to run apart from other tasks whose workers have died"


class Suspects:
    """The tasks of a worker that have lost a lease."""

    def __init__(self, settlements: Settlements) -> None:
        self._settlements = settlements
        # True for a suspect.
        self._held: weakref.WeakKeyDictionary[Lease, bool] = weakref.WeakKeyDictionary()
        self._declines: set[asyncio.Task[None]] = set()
        # The time at which all declined tasks are ready again, with a margin.
        self.waiting_until = 0.0

    def join(self, other: Suspects) -> None:
        """Shares the tasks of another worker in this process, which a crash would end too."""
        self._held, self._declines = other._held, other._declines

    def admit(self, lease: Lease, max_lost_leases: int) -> bool:
        """Returns True if a task may run here. Otherwise declines it."""
        if time.monotonic() - self._settlements.lacked_declines_at < OFF_TIME:
            return True
        lost = lease.task["lost_leases"]
        is_suspect = lost >= LOST_LEASES or 0 < max_lost_leases <= lost + 2
        for other, is_other_suspect in self._held.items():
            if other.is_held and (is_suspect or is_other_suspect):
                self._decline(lease, time.monotonic() - other.received_at)
                return False
        self._held[lease] = is_suspect
        return True

    async def wait(self, lease: Lease) -> None:
        """Waits until a suspect may start. This leaves most of a short lease or time limit."""
        for _ in range(START_DELAYS_MAX if self._held.get(lease) else 0):
            await asyncio.sleep(min(START_DELAY, lease.seconds / 25))
            if not self._declines:
                return

    def _decline(self, lease: Lease, age: float) -> None:
        # Tokens are consecutive, so the tasks return at different times.
        spread = 1 + lease.task["lease"]["token"] % 16 / 8
        outcome = Outcome.failed(REASON)
        outcome.fields["decline_ms"] = DECLINE_MS_MAX
        outcome.fields["delay_ms"] = int(min(max(age, BACKOFF_MIN), BACKOFF_MAX) * spread * 1000)
        due = time.monotonic() + outcome.fields["delay_ms"] / 1000 + BACKOFF_MIN
        self.waiting_until = max(self.waiting_until, due)
        request = self._settlements.send(lease, outcome)
        self._declines.add(request)
        request.add_done_callback(self._declines.discard)
