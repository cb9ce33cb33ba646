"""Decides which step of a pass goes on. Each time the function is quiet, it does the first of:

1. Hands over the first ending, which begins a turn.
2. Admits the effects of the steps that have asked, unless a failure is on trial.
3. Makes the job wait, if the function can do nothing else.
4. Has a waiting step read the records again, when that is due.

Threads have no turns, because nothing shows when they are quiet. They get their endings at once.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import heapq
import math
import threading
import time
from collections.abc import Callable
from typing import NoReturn

from ferry_queue.durable.coroutines import Awaited, Coroutines, may_be_shuffled
from ferry_queue.durable.history import Order, Trial
from ferry_queue.durable.identity import Identities
from ferry_queue.durable.step import Lane, Step, Turn, Unwind, Wake
from ferry_queue.errors import NonRetryableError

# Iterations of the event loop after which a turn is over, even if a coroutine can still run.
ITERATIONS_MAX = 40
# Seconds for which a job stays for other awaits: beside a step, and before it awaits any,
# or in a branch of a map.
PATIENCE = 5.0
PATIENCE_UNAWAITED = 60.0
# Seconds between two looks at these awaits, and between two reads of the records.
LOOK_INTERVAL = 0.02
READ_INTERVAL = 1.0
# The cost of a read for each waiting step, which looks at the records again.
WAKE_SECONDS = 0.001


class Scheduler:
    """The open steps of a pass."""

    # True once no step may begin.
    is_over = False
    # Ends the attempt, whatever the function does.
    error: Exception | None = None
    # The waits that have ended the pass.
    wakes: list[Wake] | None = None
    # True if the job waits although the function awaited something else.
    was_impatient = False
    # True if the job is released as soon as no step runs.
    is_leaving = False
    turn: Turn | None = None
    # The step that must read the records.
    reader: Step | None = None
    # Since then, all steps are parked, but a branch of a map awaits something else.
    lanes_idle_since = math.inf
    # After this time, the thread of such a branch is left behind.
    abandons_at = math.inf
    _checks_on: asyncio.AbstractEventLoop | None = None
    _alarm: asyncio.TimerHandle | threading.Timer | None = None
    _alarm_at = _resting_since = math.inf
    # The first end of a wait since the last read, by the clock of the store.
    _due = math.inf
    _has_tasks = False
    _iterations = _pushed = 0
    _read_seconds = 0.0

    def __init__(
        self, identities: Identities, coroutines: Coroutines, clock: Callable[[], float]
    ) -> None:
        self.lock = threading.RLock()
        self.open: dict[Step, None] = {}
        self.lanes: set[Lane] = set()
        self.trials: dict[Step, Trial] = {}
        self._identities = identities
        self._coroutines = coroutines
        self._clock = clock
        self._endings: list[tuple[Order, int, Step]] = []
        self._asking: dict[Step, None] = {}
        self._waiting: dict[Step, Wake] = {}
        # The open steps by method and name, with the turns in which they began.
        self._namesakes: dict[tuple[str, str], dict[Step, Turn | None]] = {}
        self._read_at = time.monotonic()

    def begin(self, step: Step) -> None:
        """Opens a step."""
        namesakes = self._namesakes.setdefault(step.id[:2], {})
        if task := step.caller.task:
            self._has_tasks = True
            self.turn = self.turn or Turn(is_loose=True)
            self.turn.begun.append(step.id)
            # No digest finds the key of a run that has no record.
            has_key = namesakes and step.id.method == "run"
            if has_key and may_be_shuffled(task) and self.turn in namesakes.values():
                self.stop(shared_name(step.id.name))
        elif namesakes:
            self.stop(shared_name(step.id.name))
        if self.open:
            step.is_concurrent = next(reversed(self.open)).is_concurrent = True
        if step.scope.lane:
            step.scope.lane.load += 1
        self.open[step], namesakes[step] = None, self.turn

    def close(self, step: Step) -> None:
        """Closes a step. Unless the function has dropped it, its turn begins."""
        del self.open[step], self._namesakes[step.id[:2]][step]
        self.trials.pop(step, None)
        if step.scope.lane:
            step.scope.lane.load -= 1
        if self.reader is step:
            self.reader = None
        self._resting_since = self.lanes_idle_since = math.inf
        if step.is_dropped and self.turn:
            self.turn.dropped.append(step)
        elif step.caller.task and not step.is_dropped and (self.open or step.has_failed):
            step.turn = self.turn = Turn(is_loose=False)
        if self.open or self.turn:
            self.notify(step)

    def expect(self, step: Step, order: Order) -> None:
        """Reserves the place of an ending. Later ones wait, even while its record is in flight."""
        if step.caller.task:
            self._pushed += 1
            heapq.heappush(self._endings, (order, self._pushed, step))

    async def until_next(self, step: Step) -> None:
        """Waits until the expected ending of a step is the next."""
        if step.caller.task and self._is_sequential(step):
            self._endings.clear()
        elif step.caller.task:
            step.is_ready = True
            await self._park(step)

    async def until_admitted(self, step: Step) -> None:
        """Waits until an effect may begin."""
        if (step.caller.task and not self._is_sequential(step)) or (self.trials and self.doubt()):
            if step.caller.blocks_loop and (doubt := self.doubt()):
                self.stop(doubt)
            self._asking[step] = None
            await self._park(step)

    async def until_news(self, step: Step, wake: Wake) -> None:
        """Waits until the records were read again or the step is the `reader`, or unwinds."""
        self._waiting[step], self._due = wake, min(self._due, wake.at)
        if not step.caller.task and (not step.scope.lane or step.caller.blocks_loop):
            self._suspend()
        await self._park(step)

    def has_read(self, seconds: float) -> None:
        """Has the waiting steps look at the records."""
        self.reader, self._read_at, self._read_seconds = None, time.monotonic(), seconds
        self._read_seconds += len(self._waiting) * WAKE_SECONDS
        self._due = math.inf
        for step in list(self._waiting):
            self._wake(step)

    def is_due(self) -> bool:
        """Returns True if a sleep or timeout has ended by the local clock."""
        return self._due <= self._clock()

    def doubt(self) -> Exception | None:
        """Returns an error if a step that followed a voided failure has not been asked for."""
        for step, (error, later) in list(self.trials.items()):
            while later and later[-1] in self._identities.claimed:
                later.pop()
            if later:
                return final(f"the step {step.id.name} has failed: {error}", later[-1].name)
            del self.trials[step]
        return None

    def end(self, error: Exception | None = None) -> None:
        """Ends the pass, and unwinds the parked steps."""
        self.is_over, self.error = True, self.error or error
        if self._alarm is not None:
            self._alarm.cancel()
        for step in self.open:
            step.caller.wake()

    def stop(self, error: Exception) -> NoReturn:
        """Ends the attempt with an error that the function cannot catch."""
        self.end(error)
        raise Unwind

    def notify(self, step: Step | None = None) -> None:
        """Decides again as soon as the function is quiet."""
        self._iterations = 0
        task = step.caller.task if step else None
        if task is None and self._has_tasks:
            task = next((it.caller.task for it in reversed(self.open) if it.caller.task), None)
        if task is None:
            self._advance(None)
        elif self._checks_on is not task.get_loop() and not self.is_over:
            self._check_soon(task.get_loop())

    def _is_sequential(self, step: Step) -> bool:
        """Returns True for the only step of a function that is quiet, which need not park."""
        if step.is_concurrent or self.trials or self.is_over:
            return False
        if self.turn and not self._checks_on and self._coroutines.has_started_none():
            self.turn = None
        return self.turn is None

    async def _park(self, step: Step) -> None:
        try:
            if not self.is_over:
                self.notify(step)
                await step.caller.park()
        finally:
            self._asking.pop(step, None)
            self._waiting.pop(step, None)
        if self.is_over:
            raise Unwind

    def _wake(self, step: Step) -> None:
        self._asking.pop(step, None)
        self._waiting.pop(step, None)
        step.is_ready, self._iterations = False, 0
        step.caller.wake()

    def _check_soon(self, loop: asyncio.AbstractEventLoop) -> None:
        self._checks_on = loop
        call = loop.call_soon if loop is asyncio._get_running_loop() else loop.call_soon_threadsafe
        with contextlib.suppress(RuntimeError):
            call(self._check, loop, context=contextvars.Context())

    def _check(self, loop: asyncio.AbstractEventLoop) -> None:
        with self.lock:
            self._checks_on = None
            self._iterations += 1
            is_quiet = self._coroutines.are_quiet(loop)
            if is_quiet is None and len(self.open) == 1:
                is_quiet = not next(iter(self.open)).is_concurrent and self._iterations > 2
            if is_quiet or self._iterations > ITERATIONS_MAX:
                self._advance(loop)
            else:
                self._check_soon(loop)

    def _advance(self, loop: asyncio.AbstractEventLoop | None) -> None:
        if self.turn and loop:
            self._end_turn(self.turn)
        if self.is_over:
            return
        while self._endings and self._endings[0][2] not in self.open:
            heapq.heappop(self._endings)
        if self._endings and self._endings[0][2].is_ready:
            return self._wake(heapq.heappop(self._endings)[2])
        if not (doubt := self.doubt() if self.trials else None):
            for step in list(self._asking):
                self._wake(step)
        parked = len(self._waiting) + len(self._asking)
        if parked == len(self.open) > 0 and not self._stays_for_lane(loop):
            self._rest(loop, doubt)
        if self._waiting and not (self.is_over or self.is_leaving or self.reader):
            self._poll(loop)

    def _stays_for_lane(self, loop: asyncio.AbstractEventLoop | None) -> bool:
        """A branch may await another, whose child or signal could need this slot."""
        if self.is_leaving or all(it.load for it in self.lanes):
            return False
        self.lanes_idle_since = min(self.lanes_idle_since, now := time.monotonic())
        if (left := self.lanes_idle_since + PATIENCE_UNAWAITED - now) > 0:
            self._set_alarm(loop, left)
        else:
            self._identities.warn(
                "a branch of a map has kept the job in its slot without a step: use the limit of "
                "the map, await shared steps before it, and put slow work inside a run"
            )
        return left > 0

    def _end_turn(self, turn: Turn) -> None:
        self.turn = None
        for method, name, _ in turn.begun:
            oldest = next(iter(self._namesakes[method, name].values()), turn)
            if oldest is not turn and (turn.is_loose or method == "wait") and not self.is_over:
                self.end(shared_name(name))

    def _rest(self, loop: asyncio.AbstractEventLoop | None, doubt: Exception | None) -> None:
        """Ends a pass whose steps are all parked, unless its function may begin another."""
        if self.is_leaving:
            return self._suspend(loop)
        callers, now = [it.caller for it in self.open], time.monotonic()
        if loop:
            awaited = self._coroutines.awaited({it.task for it in callers})
        else:
            awaited = Awaited(bool(doubt) and not all(it.scope.lane for it in self.open))
        is_awaited = doubt or any(self._coroutines.is_awaited(it.task) for it in callers)
        self._resting_since = min(self._resting_since, now)
        left = self._resting_since + (PATIENCE if is_awaited else PATIENCE_UNAWAITED) - now
        if left > 0 and (awaited.has_others or awaited.timeout < left):
            self._set_alarm(loop, LOOK_INTERVAL)
        elif kept := [it for it in self._waiting if it.expects_drop]:
            for step in kept:
                step.expects_drop = False
                self._wake(step)
        elif doubt:
            self.end(doubt)
        else:
            if awaited.timeout < math.inf:
                self._identities.warn(
                    f"a timeout of asyncio cannot end the step {next(iter(self.open)).id.name}: "
                    "use the timeout of await_signal, or race the step against asleep"
                )
            self.was_impatient = awaited.has_others
            self._suspend(loop)

    def _suspend(self, loop: asyncio.AbstractEventLoop | None = None) -> None:
        if not self.is_over:
            self.wakes = list(self._waiting.values())
            if time.monotonic() >= self.lanes_idle_since + PATIENCE_UNAWAITED:
                self.abandons_at = time.monotonic() + PATIENCE
            self.end()
            if loop:
                self._coroutines.unblock(LOOK_INTERVAL, PATIENCE)

    def _poll(self, loop: asyncio.AbstractEventLoop | None) -> None:
        age = time.monotonic() - self._read_at
        due = (self._due - self._clock()) / 1000
        interval = max(READ_INTERVAL, 10 * self._read_seconds)
        if (delay := min(max(due, self._read_seconds - age), interval - age)) > 0:
            self._set_alarm(loop, delay)
        else:
            self.reader = next(iter(self._waiting))
            self._wake(self.reader)

    def _set_alarm(self, loop: asyncio.AbstractEventLoop | None, delay: float) -> None:
        now = time.monotonic()
        if now < self._alarm_at <= now + delay + 0.001:
            return
        if self._alarm is not None:
            self._alarm.cancel()
        self._alarm_at = now + delay
        if loop:
            self._alarm = loop.call_later(delay, self._ring, context=contextvars.Context())
        else:
            self._alarm = threading.Timer(delay, self._ring)
            self._alarm.daemon = True
            self._alarm.start()

    def _ring(self) -> None:
        with self.lock:
            self._alarm_at = math.inf
            self.notify()


def shared_name(name: str) -> Exception:
    """Returns the error for steps that another pass could count in another order."""
    return NonRetryableError(
        f"concurrent steps repeat the name {name}: use task.map, or give each its own name"
    )


def final(failure: str, later: str | None = None) -> Exception:
    """Returns the error for a failure on which another step has depended."""
    return NonRetryableError(
        f"{failure}; {f'the later step {later}' if later else 'a later step'} has made this final; "
        "if it is independent, use task.map or a retry for the step, or `ferry tasks retry --from`"
    )
