"""Runs functions in threads, and coroutines on an event loop."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from ferry_queue.running.attempt import Attempt, Handler
from ferry_queue.running.calls import call, complete, context_of
from ferry_queue.running.outcome import Outcome
from ferry_queue.threads import BackgroundLoop, DaemonThreads

# Seconds between checks for coroutines that cannot start because their event loop is blocked.
SWEEP_INTERVAL = 0.05
# The part of its time limit, and the most seconds, for which a coroutine waits for its start.
FIRST_WAIT = 0.5, 15.0
LATER_WAIT = 0.05, 2.0


# Of all runners. Event loops keep only weak references to their tasks.
coroutines: dict[asyncio.Task[Any], Attempt] = {}


class ThreadRunner:
    """A runner within the process. It cancels coroutines, but cannot stop other functions."""

    stop_time = 0.2
    has_room = True

    def __init__(
        self, handler: Handler, slots: int, *, background: BackgroundLoop | None = None
    ) -> None:
        """Coroutines that block `background` cannot keep the worker from extending leases."""
        self.slots = slots
        self.context = contextvars.Context()
        self._handler = handler
        self._loop = asyncio.get_running_loop()
        self._background = background
        self.coroutine_loop = self._background.loop if self._background else self._loop
        self._threads = DaemonThreads("ferry-task")
        # The thread that removes an attempt from here either starts or releases it.
        self._unstarted: dict[Attempt, Callable[[Outcome], None]] = {}
        self._started_at = 0.0
        self._sweep: asyncio.TimerHandle | None = None

    async def open(self, on_more_slots: Callable[[], None]) -> None:
        """Takes the context of all attempts. Threads start when they are needed."""
        self.context = contextvars.copy_context()

    def start(self, attempt: Attempt, done: Callable[[Outcome], None]) -> None:
        """Starts an attempt. Calls `done` once, on the loop, when its function has ended."""
        context = context_of(attempt, self.context)
        if not self._handler.is_async(attempt.task):
            self._threads.submit(partial(self._call, attempt, context, done))
            return
        self._unstarted[attempt] = done
        self._sweep = self._sweep or self._schedule_sweep()
        start = self._move_to_loop if self._background else self._start_coroutine
        context.run(start, attempt, None, done)

    def resize(self, slots: int) -> None:
        """Changes the number of slots."""
        self.slots = slots

    def occupant(self) -> Attempt | None:
        """Returns the attempt whose coroutine is executing at this moment. Is thread-safe."""
        task = asyncio.current_task(self.coroutine_loop)
        return None if task is None else coroutines.get(task)

    async def aclose(self) -> None:
        """Ends the threads once they are idle."""
        self._threads.shutdown()

    def _schedule_sweep(self) -> asyncio.TimerHandle:
        return self._loop.call_later(SWEEP_INTERVAL, self._release_late)

    def _release_late(self) -> None:
        for attempt in list(self._unstarted):
            if self._is_late(attempt) and (done := self._unstarted.pop(attempt, None)):
                done(Outcome.unstarted())
        self._sweep = self._schedule_sweep() if self._unstarted else None

    def _claim(self, attempt: Attempt) -> bool:
        if self._is_late(attempt) or self._unstarted.pop(attempt, None) is None:
            return False
        self._started_at = time.monotonic()
        return True

    def _is_late(self, attempt: Attempt) -> bool:
        # The first in line has more time, or nothing could start on a loop that is merely slow.
        share, most = FIRST_WAIT if self._started_at < attempt.queued_at else LATER_WAIT
        wait = min(max((attempt.ends_at - attempt.queued_at) * share, SWEEP_INTERVAL), most)
        return attempt.is_interrupted or time.monotonic() - attempt.queued_at > wait

    def _call(
        self, attempt: Attempt, context: contextvars.Context, done: Callable[[Outcome], None]
    ) -> None:
        ended = call(self._handler, attempt, context)
        if type(ended) is Outcome:
            self._deliver(attempt, done, ended)
        else:
            context.copy().run(self._move_to_loop, attempt, ended, done)

    def _deliver(self, attempt: Attempt, done: Callable[[Outcome], None], outcome: Outcome) -> None:
        attempt.end = time.monotonic(), outcome
        # The worker and its loop may have ended before the function.
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(done, outcome, context=contextvars.Context())

    def _move_to_loop(self, *arguments: Any) -> None:
        with contextlib.suppress(RuntimeError):
            self.coroutine_loop.call_soon_threadsafe(self._start_coroutine, *arguments)

    def _start_coroutine(
        self, attempt: Attempt, pending: Awaitable[Any] | None, done: Callable[[Outcome], None]
    ) -> None:
        deliver = partial(self._deliver, attempt, done)
        coroutine = complete(self._handler, attempt, pending, deliver, self._claim)
        task = self.coroutine_loop.create_task(coroutine)
        coroutines[task] = attempt
        task.add_done_callback(coroutines.pop)
