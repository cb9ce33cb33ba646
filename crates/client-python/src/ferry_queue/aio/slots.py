"""Starts the leased tasks of a worker, and passes on their outcomes."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Callable
from functools import partial

from ferry_queue.aio.journal import Journal
from ferry_queue.aio.lease import TIME_LIMIT, Lease
from ferry_queue.aio.prefetch import Prefetch
from ferry_queue.aio.registration import Registration
from ferry_queue.aio.settlements import Settlements
from ferry_queue.errors import FerryError
from ferry_queue.running.attempt import Attempt, Runner, unreadable_outcome
from ferry_queue.running.outcome import Outcome

# Number of leases to remember, so that a repeated assignment is not run again.
SEEN_MAX = 10_000
# Time for which a task waits for a slot that an interrupted function still uses, in seconds.
SLOT_WAIT_MAX = 1.0
# Part of its time limit that a task may spend waiting in this worker.
START_SHARE = 0.05
# Seconds before which no thread reports the start of a task, unless its lease or limit is short.
REPORT_TIME_MIN = 0.1
# Seconds between two looks at a function that waits for the cluster after its time limit.
WAIT_INTERVAL = 0.25


class Slots:
    """The functions that a worker runs. One keeps its slot even after its lease is lost."""

    def __init__(self, runner: Runner, journal: Journal, registration: Registration | None) -> None:
        # The attempts whose functions have not ended.
        self.running: dict[Lease, Attempt] = {}
        # The leases of hung functions, which use no slot.
        self.abandoned: dict[Lease, Attempt] = {}
        # The functions that have outlasted the worker. Another thread has their leases.
        self.left: dict[Lease, Attempt] = {}
        # The ids of recent leases, as an ordered set.
        self.seen = dict.fromkeys(registration.left if registration else ())
        # True while the queues have more tasks than the worker has slots.
        self.is_busy = False
        self.is_closed = False
        # True once a stop, or the cluster, has interrupted a function.
        self.has_interrupted = self.has_lost = False
        # Set when a slot may have become free.
        self.changed = asyncio.Event()
        self.settlements = Settlements(journal, self.changed.set)
        # The settlements that a time limit can overtake. The next function could block them.
        self._urgent: set[asyncio.Task[None]] = set()
        self._timers: dict[Lease, asyncio.Handle] = {}
        self._runner = runner
        self._journal = journal
        self._registration = registration
        # The last end of a task with a lost lease, for which the cluster may hold others back.
        self.loss_ended_at = -math.inf
        self.prefetch = Prefetch(registration.prefetch if registration else 0, self.settlements)

    @property
    def size(self) -> int:
        """The number of slots. Each job of a batch has one."""
        return self._runner.slots

    @property
    def free(self) -> int:
        """Acks that wait for the next dequeue do not count, because it settles them first."""
        waiting = len(self.prefetch.waiting)
        return self._runner.slots - len(self.running) - len(self.settlements.requests) - waiting

    async def until(self, condition: Callable[[], bool], seconds: float | None = None) -> None:
        """Waits until a condition on the slots is true, but at most for some seconds."""
        # The clock cannot confirm the timer, which may be early by a tick: 16 ms on Windows.
        is_over = seconds is not None and seconds <= 0

        def end() -> None:
            nonlocal is_over
            is_over = True
            self.changed.set()

        timer = None if seconds is None else asyncio.get_running_loop().call_later(seconds, end)
        try:
            while not condition() and not is_over:
                self.changed.clear()
                await self.changed.wait()
        finally:
            if timer is not None:
                timer.cancel()

    def receive(self, leases: list[Lease], free_slots: int) -> None:
        """Takes the tasks of a response. Those beyond the `free_slots` of its request wait."""
        for position, lease in enumerate(leases):
            if self._remember(lease):
                self.accept(lease, waits=position >= free_slots)
        self.fill()

    def _remember(self, lease: Lease) -> bool:
        """Returns True if the lease is new."""
        # A new stream repeats the current leases, perhaps with tasks that were just settled.
        if lease.id in self.seen:
            lease.stop_extending()
            return False
        self.seen[lease.id] = None
        if len(self.seen) > 2 * SEEN_MAX:
            recent = [*list(self.seen)[-SEEN_MAX:], *(running.id for running in self.running)]
            self.seen = dict.fromkeys(recent)
        return True

    def accept(self, lease: Lease, *, waits: bool = False) -> None:
        """Starts a task, or settles its lease if that is not possible."""
        if (outcome := unreadable_outcome(lease.task)) is not None:
            self.settlements.add(lease, outcome)
        elif waits:
            self.prefetch.push(lease)
        elif self._can_start():
            self._start(lease)
        else:
            self.settlements.track(self._start_or_release(lease))

    def fill(self) -> None:
        """Starts the tasks that were fetched ahead, after a slot may have become free."""
        while self._can_start() and (lease := self.prefetch.pop()):
            self._start(lease)
        self.changed.set()

    def unconfirmed(self) -> dict[Lease, Outcome]:
        """Returns the outcomes that another thread may send while the event loop is blocked."""
        outcomes = self.settlements.unconfirmed.copy()
        for lease, attempt in self.running.copy().items():
            end = attempt.end
            if end and end[0] <= deadline(lease, attempt) and not attempt.is_interrupted:
                outcomes[lease] = end[1]
        waiting, now = self.prefetch.waiting.copy(), time.monotonic()
        outcomes |= {lease: Outcome.unstarted() for lease, due in waiting if due <= now}
        # These need a further request for their reports.
        return {it: end for it, end in outcomes.items() if not (end.is_wait or it.must_read_report)}

    def close(self) -> None:
        """Starts no more of the tasks that wait."""
        self.is_closed = True
        self.prefetch.release_all()

    def hand_over(self) -> None:
        """Makes functions with durable steps release their jobs between two steps."""
        for attempt in self.running.values():
            attempt.hand_over()

    def abandon(self, lease: Lease) -> None:
        """Frees the slot of a function that hangs."""
        if attempt := self.running.pop(lease, None):
            self.abandoned[lease] = attempt
            self.fill()

    async def interrupt_all(self) -> None:
        """Interrupts all functions. Those that do not end soon are then in `left`."""
        self.has_interrupted |= bool(self.running)
        for attempt in list(self.running.values()):
            attempt.interrupt()
        try:
            await self.until(lambda: not self.running, self._runner.stop_time)
        finally:
            for lease, attempt in (self.running | self.abandoned).items():
                if lease.is_held:
                    self.left[lease], lease.is_held = attempt, False
                    lease.stop_extending()

    def _limit(self, lease: Lease, name: str) -> int:
        if self._registration is None:
            return int(lease.task.get(name, 0))
        return self._registration.limit_of(lease.task, name)

    def _can_start(self) -> bool:
        return len(self.running) + len(self._urgent) < self._runner.slots

    async def _start_or_release(self, lease: Lease) -> None:
        """Starts a task that has to wait. The cluster assigns by leases, not by functions."""
        share = START_SHARE if self._limit(lease, "time_limit_ms") else 0.5
        await self.until(self._can_start, min(SLOT_WAIT_MAX, lease.seconds * share))
        if not lease.loss and self._can_start() and not self.is_closed:
            return self._start(lease)
        with contextlib.suppress(FerryError):
            await lease.settle(Outcome.released())

    def _start(self, lease: Lease) -> None:
        attempt = self.running[lease] = Attempt(lease.task, lease.report)
        lease.on_interrupted = partial(self._on_interrupted, lease, attempt)
        lease.on_lost = partial(self._on_lost, lease, attempt)
        lease.note_start()
        lease.start_sending()
        limit = lease.later_limit or self._limit(lease, "time_limit_ms") / 1000 or math.inf
        attempt.ends_at = lease.ends_at = lease.received_at + limit
        # The limit of a queue can change, so the lease asks the cluster when that is over.
        if lease.task.get("time_limit_ms"):
            self._set_timer(lease, attempt, attempt.ends_at - time.monotonic())
        self._runner.start(attempt, partial(self._on_ended, lease, attempt))

    def _set_timer(self, lease: Lease, attempt: Attempt, seconds: float) -> None:
        loop = asyncio.get_running_loop()
        self._timers[lease] = loop.call_later(seconds, self._check_limit, lease, attempt)

    def _check_limit(self, lease: Lease, attempt: Attempt) -> None:
        """Only the cluster knows if a wait for it was an outage. If not, an extension tells."""
        if attempt.waits:
            self._set_timer(lease, attempt, WAIT_INTERVAL)
        elif (left := deadline(lease, attempt) - time.monotonic()) > 0:
            self._set_timer(lease, attempt, left)
        else:
            lease.exceed()

    def _on_interrupted(self, lease: Lease, attempt: Attempt) -> None:
        self.has_lost = True
        if attempt.effects and lease.task.get("on_failure" if lease.is_overdue else "on_cancel"):
            # The handler should see the results of the running steps. No further one begins.
            attempt.is_interrupted = True
            attempt.ends_at = max(attempt.ends_at, time.monotonic() + lease.seconds)
            asyncio.get_running_loop().call_later(lease.seconds, attempt.interrupt)
        else:
            attempt.interrupt()
        self._journal.interrupted(lease, runs_on=not (attempt.on_interrupt or attempt.waits))
        self.changed.set()

    def _on_lost(self, lease: Lease, attempt: Attempt) -> None:
        attempt.is_lost = True
        attempt.interrupt()
        self._journal.lost(lease)
        self.changed.set()

    def _on_ended(self, lease: Lease, attempt: Attempt, outcome: Outcome) -> None:
        self.running.pop(lease, None)
        self.abandoned.pop(lease, None)
        ended_at = attempt.end[0] if attempt.end else time.monotonic()
        attempt.end = (ended_at, outcome) if lease in self.left else None
        lease.on_interrupted = lease.on_lost = bool
        if lease.task.get("lost_leases"):
            self.loss_ended_at = time.monotonic()
        if timer := self._timers.pop(lease, None):
            timer.cancel()
        lease.is_overdue |= bool(lease.later_limit and ended_at > attempt.ends_at)
        outcome = verdict(lease, attempt, outcome)
        self.prefetch.note_end(attempt.queued_at)
        if lease.has_waited and outcome.action == "ack":
            outcome.fields["running_ms"] = int((ended_at - lease.received_at) * 1000)
        may_have_reported = "time_limit_ms" in lease.task["lease"] and (
            time.monotonic() - lease.received_at > min(lease.seconds / 4, REPORT_TIME_MIN)
        )
        if lease.is_held and may_have_reported:
            self._urgent.add(request := self.settlements.send(lease, outcome))
            request.add_done_callback(self._on_settled)
        elif lease.is_held:
            # A busy worker sends the acks itself if it cannot dequeue.
            self.settlements.add(lease, outcome, may_wait=self.is_busy)
        self.fill()

    def _on_settled(self, request: asyncio.Task[None]) -> None:
        self._urgent.discard(request)
        self.fill()


def deadline(lease: Lease, attempt: Attempt) -> float:
    """Returns the end of a time limit, moved by past waits for the cluster or by known outages."""
    return max(attempt.ends_at, lease.ends_at)


def verdict(lease: Lease, attempt: Attempt, outcome: Outcome) -> Outcome:
    """Returns the settlement for the outcome of a function that may have been interrupted."""
    if not (attempt.is_interrupted or lease.is_overdue):
        return outcome
    outcome.error = None
    if lease.is_overdue:
        return Outcome.failed(TIME_LIMIT)
    if lease.loss or outcome == Outcome.unstarted():
        return Outcome.released()
    # A function that stops because the worker does has neither failed nor succeeded.
    return Outcome.lost() if outcome.action == "nack" or attempt.has_noticed else outcome
