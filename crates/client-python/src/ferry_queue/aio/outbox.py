"""Combines concurrent writes to a node.

A write is sent at once if no other is in flight. Otherwise it waits, and is sent together with all
other waiting writes: when no request is in flight any more, when they fill a request, or
`SEND_INTERVAL` after the last request. Only single attempts are combined, so each write has its own
idempotency key, time limit and retries.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from ferry_queue.errors import RequestRejected
from ferry_queue.transport.attempt import RESPONSE_DELAY, Answer, AttemptFailed, Request
from ferry_queue.transport.combined import REQUEST_BYTES_MAX, WRITES_MAX, combine, results_in

IN_FLIGHT_MAX = 4
# Time after which the next request no longer waits for a response, in seconds. A cluster nearby
# answers sooner, and so gets fewer and larger requests.
SEND_INTERVAL = 0.005


def closed(*, maybe_written: bool) -> AttemptFailed:
    """Returns a failure that is never retried."""
    return AttemptFailed("the client was closed", maybe_written=maybe_written, retry_after=math.inf)


class SendAlone(Exception):
    """The node has rejected a request with several writes, perhaps because of only one of them."""


@dataclass(eq=False)
class Write:
    """A request, the time by which the node has to answer it, and its result."""

    request: Request
    deadline: float
    result: asyncio.Future[Answer | Exception]

    def finish(self, result: Answer | Exception) -> None:
        """Passes the result to the caller, unless it has stopped waiting."""
        if not self.result.done():
            self.result.set_result(result)


class Outbox:
    """The writes that wait until they can be sent to a node."""

    def __init__(self, send: Callable[[Request, float], Awaitable[Answer]]) -> None:
        """`send` makes one attempt with a time limit in seconds."""
        self._send = send
        # An ordered set.
        self._waiting: dict[Write, None] = {}
        self._waiting_bytes = 0
        # The task that is about to take the waiting writes, and those that have taken theirs.
        self._next: asyncio.Task[None] | None = None
        self._in_flight: set[asyncio.Task[None]] = set()
        self._sent_at = -math.inf
        self._timer: asyncio.TimerHandle | None = None

    async def attempt(self, request: Request, limit: float) -> Answer:
        """Sends a write once, possibly together with others."""
        loop = asyncio.get_running_loop()
        write = Write(request, time.monotonic() + limit, loop.create_future())
        self._waiting[write] = None
        self._waiting_bytes += len(request.content)
        self._schedule()
        # Longer than the time limit of the request, whose failure is more precise.
        timer = loop.call_later(limit + 2 * RESPONSE_DELAY, self._time_out, write)
        try:
            result = await write.result
        finally:
            timer.cancel()
            self._remove(write)
        if isinstance(result, Exception):
            raise result
        return result

    async def aclose(self) -> None:
        """Makes all unfinished writes fail."""
        for write in self._waiting:
            write.finish(closed(maybe_written=False))
        self._stop_timer()
        if senders := [task for task in (self._next, *self._in_flight) if task and task.cancel()]:
            await asyncio.wait(senders)

    def _remove(self, write: Write) -> None:
        if write in self._waiting:
            del self._waiting[write]
            self._waiting_bytes -= len(write.request.content)
            if not self._waiting:
                self._stop_timer()

    def _time_out(self, write: Write) -> None:
        write.finish(AttemptFailed("timed out", maybe_written=write not in self._waiting))

    def _schedule(self) -> None:
        """Starts the next request if it is due, or else sets the timer for it."""
        if (self._next and not self._next.done()) or len(self._in_flight) == IN_FLIGHT_MAX:
            return
        delay = self._sent_at + SEND_INTERVAL - time.monotonic()
        is_full = len(self._waiting) >= WRITES_MAX or self._waiting_bytes >= REQUEST_BYTES_MAX
        if not self._in_flight or is_full or delay <= 0:
            self._start_next()
        elif self._waiting and self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(delay, self._start_next)

    def _start_next(self) -> None:
        self._stop_timer()
        # Callers that have just got their results run before the task, and add their next writes.
        sender = asyncio.create_task(self._send_next())
        # An eager task has taken its writes already.
        if sender not in self._in_flight:
            self._next = sender

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    async def _send_next(self) -> None:
        sender, self._next = asyncio.current_task(), None
        if sender is None or not (writes := self._take()):
            return
        self._in_flight.add(sender)
        self._sent_at = time.monotonic()
        self._schedule()
        try:
            await self._send_together(writes)
        except Exception as error:
            for write in writes:
                write.finish(error)
        except asyncio.CancelledError:
            for write in writes:
                write.finish(closed(maybe_written=True))
            raise
        finally:
            self._in_flight.remove(sender)
        now = time.monotonic()
        for write in self._waiting:
            if write.deadline <= now:
                self._time_out(write)
        self._schedule()

    def _take(self) -> list[Write]:
        writes: list[Write] = []
        size = 0
        for write in self._waiting:
            size += len(write.request.content)
            if writes and (size > REQUEST_BYTES_MAX or len(writes) == WRITES_MAX):
                break
            if not write.result.done():
                writes.append(write)
        for write in writes:
            self._remove(write)
        return writes

    async def _send_together(self, writes: list[Write]) -> None:
        limit = max(max(write.deadline for write in writes) - time.monotonic(), 0.001)
        if len(writes) == 1:
            writes[0].finish(await self._send(writes[0].request, limit))
            return
        try:
            answer = await self._send(combine([write.request for write in writes]), limit)
        except RequestRejected:
            raise SendAlone from None
        for write, result in zip(writes, results_in(answer), strict=True):
            write.finish(result)
