"""Combines concurrent writes to a node.

A write is sent at once if no other is in flight. Otherwise it waits for that response, and is then
sent together with all other waiting writes. There is no timer. Only single attempts are combined,
so each write keeps its own idempotency key, time limit and retries.
"""

from __future__ import annotations

import asyncio
import math
import re
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from ferry_queue.errors import RequestRejected
from ferry_queue.transport.attempt import RESPONSE_DELAY, Answer, AttemptFailed, Request, error_from
from ferry_queue.transport.documents import encode

COMBINABLE = re.compile(r"/v1/(queues/[\w.-]{1,80}/tasks|leases/[\w./]+)")
# Size above which a write is sent separately, so that it does not delay others.
WRITE_BYTES_MAX = 64 << 10
# Limits of a request with combined writes.
REQUEST_BYTES_MAX = 1 << 20
WRITES_MAX = 1_000


def closed(*, maybe_written: bool) -> AttemptFailed:
    """Returns a failure that is never retried."""
    return AttemptFailed("the client was closed", maybe_written=maybe_written, retry_after=math.inf)


def is_combinable(request: Request) -> bool:
    """Returns True if a request may be sent together with others."""
    is_plain = len(request.content) <= WRITE_BYTES_MAX and not request.headers
    return request.key is not None and is_plain and bool(COMBINABLE.fullmatch(request.path))


class SendAlone(Exception):
    """The node has rejected a request with several writes, perhaps because of only one of them."""


@dataclass(eq=False)
class Write:
    """A request, the time by which the node has to answer it, and its result."""

    request: Request
    deadline: float
    result: asyncio.Future[Answer | Exception]

    def encode(self) -> bytes:
        """Returns the write as an item of `POST /v1/writes`. Paths need no escaping."""
        request = self.request
        fields = request.path.encode(), encode(request.key), request.content or b"null"
        return b'{"path":"%s","idempotency_key":%s,"body":%s}' % fields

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
        self._sender: asyncio.Task[None] | None = None

    async def attempt(self, request: Request, limit: float) -> Answer:
        """Sends a write once, possibly together with others."""
        loop = asyncio.get_running_loop()
        write = Write(request, time.monotonic() + limit, loop.create_future())
        self._waiting[write] = None
        if self._sender is None or self._sender.done():
            self._sender = loop.create_task(self._send_all())
        # Longer than the time limit of the request, whose failure is more precise.
        timer = loop.call_later(limit + 2 * RESPONSE_DELAY, self._time_out, write)
        try:
            result = await write.result
        finally:
            timer.cancel()
            self._waiting.pop(write, None)
        if isinstance(result, Exception):
            raise result
        return result

    async def aclose(self) -> None:
        """Makes all unfinished writes fail."""
        for write in self._waiting:
            write.finish(closed(maybe_written=False))
        if self._sender is not None:
            self._sender.cancel()
            await asyncio.wait([self._sender])

    def _time_out(self, write: Write) -> None:
        write.finish(AttemptFailed("timed out", maybe_written=write not in self._waiting))

    async def _send_all(self) -> None:
        while writes := self._take():
            try:
                await self._send_together(writes)
            except Exception as error:
                for write in writes:
                    write.finish(error)
            except asyncio.CancelledError:
                for write in writes:
                    write.finish(closed(maybe_written=True))
                raise
            now = time.monotonic()
            for write in self._waiting:
                if write.deadline <= now:
                    self._time_out(write)
            # Lets the callers add their next writes.
            await asyncio.sleep(0)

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
            del self._waiting[write]
        return writes

    async def _send_together(self, writes: list[Write]) -> None:
        limit = max(max(write.deadline for write in writes) - time.monotonic(), 0.001)
        if len(writes) == 1:
            writes[0].finish(await self._send(writes[0].request, limit))
            return
        content = b'{"writes":[%s]}' % b",".join(write.encode() for write in writes)
        try:
            answer = await self._send(Request("POST", "/v1/writes", content), limit)
        except RequestRejected:
            raise SendAlone from None
        for write, result in zip(writes, answer.document["results"], strict=True):
            status, body = result["status"], result.get("body")
            own = Answer(body, answer.index, answer.node)
            write.finish(own if status < 300 else error_from(status, body))
