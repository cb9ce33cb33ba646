"""Connections to one node for asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator, AsyncIterator
from functools import partial
from typing import Any

from ferry_queue.process import Identity, identity
from ferry_queue.transport.addresses import Addresses
from ferry_queue.transport.credentials import Authority
from ferry_queue.transport.http import (
    IDLE_CONNECTIONS_MAX,
    Endpoint,
    NotConnected,
    Response,
)
from ferry_queue.transport.resolver import Resolver
from ferry_queue.transport.watch import Alarm, Watch

# Bytes of a stream beyond which the connection waits for its reader.
UNREAD_BYTES_MAX = 1 << 20


class Connection(asyncio.Protocol):
    """A connection that sends one request at a time."""

    _is_stream = False
    _unread = 0

    def __init__(self, watch: Watch | None = None) -> None:
        self._watch = watch or Watch()
        self.response = Response()
        self.used_at = 0.0
        # Set once the connection is unusable.
        self.error: OSError | None = None
        self._transport: asyncio.Transport
        self._changed = asyncio.Event()

    def send(self, message: bytes) -> None:
        """Sends a request, and starts a new response."""
        self.response = Response()
        self._transport.write(message)

    async def receive(self, limit: float) -> None:
        """Waits up to `limit` seconds for more of the response; raises OSError."""
        if self.error is not None:
            raise self.error
        self._changed.clear()
        timer = Alarm(self._watch, limit, self.close)
        try:
            await self._changed.wait()
        finally:
            timer.cancel()

    async def lines(self, silence_max: float) -> AsyncIterator[bytes]:
        """Yields the complete lines of the body. Only a line feed ends a line."""
        rest = b""
        while True:
            *lines, rest = (rest + self.response.take_body()).split(b"\n")
            if self._unread > UNREAD_BYTES_MAX:
                self._transport.resume_reading()
            self._unread, self._is_stream = 0, True
            for line in lines:
                yield line.removesuffix(b"\r")
            if lines:
                # More may have arrived while the caller processed them.
                continue
            if self.response.is_complete:
                return
            await self.receive(silence_max)

    def close(self, error: OSError | None = None) -> None:
        """Closes the connection at once."""
        self.error = self.error or error or ConnectionError("the connection was closed")
        self._transport.abort()
        self._changed.set()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Called by the event loop."""
        self._transport = transport  # type: ignore[assignment]

    def data_received(self, data: bytes) -> None:
        """Called by the event loop."""
        try:
            if self.response.is_complete:
                raise ConnectionError("the node wrote to an idle connection")
            self.response.feed(data)
        except ConnectionError as error:
            self.close(error)
        self._unread += len(data) * self._is_stream
        if self._unread > UNREAD_BYTES_MAX:
            self._transport.pause_reading()
        self._changed.set()

    def connection_lost(self, error: Exception | None) -> None:
        """Called by the event loop."""
        if error is None and self.error is None and not self.response.is_complete:
            with contextlib.suppress(ConnectionError):
                self.response.feed(b"")
        self.error = self.error or ConnectionError(str(error or "the node closed the connection"))
        self._changed.set()


class Connections:
    """A pool of connections. They are closed with their event loop, so another can follow it."""

    def __init__(
        self, endpoint: Endpoint, authority: Authority, watch: Watch | None = None
    ) -> None:
        self._watch = watch or Watch()
        self._endpoint = endpoint
        self._authority = authority
        self._idle: list[Connection] = []
        self._owner: tuple[Identity, asyncio.AbstractEventLoop] | None = None
        self._resolver: Resolver
        self._guard: AsyncGenerator[None, None] | None = None

    async def exchange(self, message: bytes, connect_limit: float, limit: float) -> Response:
        """Sends a request and returns its response; raises OSError. Limits are in seconds."""
        connection = self._take_idle() or await self.connect(connect_limit)
        deadline = time.monotonic() + limit
        connection.send(message)
        response = connection.response
        try:
            while not response.is_complete:
                await connection.receive(deadline - time.monotonic())
        finally:
            if response.keeps_alive and len(self._idle) < IDLE_CONNECTIONS_MAX:
                connection.used_at = time.monotonic()
                self._idle.append(connection)
            else:
                connection.close()
        return response

    async def connect(self, limit: float) -> Connection:
        """Opens a connection; raises NotConnected."""
        if not self._is_owner():
            self._owner, self._idle = (identity(), asyncio.get_running_loop()), []
            self._resolver = Resolver(self._endpoint)
            self._guard = close_with_loop(self._idle)
            await anext(self._guard)
        try:
            addresses = Addresses(self._endpoint, await self._resolver.resolve(limit), limit)
            while True:
                try:
                    return await self._open(*addresses.next())
                except OSError as error:
                    addresses.failed(error)
        except OSError as error:
            raise NotConnected(str(error) or type(error).__name__) from error

    async def _open(self, host: str, limit: float) -> Connection:
        loop, endpoint = asyncio.get_running_loop(), self._endpoint
        tls: dict[str, Any] = {}
        if endpoint.is_tls:
            tls = {"ssl": self._authority.context(), "server_hostname": endpoint.host}
        create = partial(Connection, self._watch)
        opening = loop.create_task(loop.create_connection(create, host, endpoint.port, **tls))
        failure: asyncio.Future[Any] = loop.create_future()
        timer = Alarm(self._watch, limit, failure.set_result)
        try:
            # Before Python 3.12, `wait_for` can lose a cancellation.
            await asyncio.wait([opening, failure], return_when=asyncio.FIRST_COMPLETED)
            if not opening.done():
                raise failure.result()
            return opening.result()[1]
        except BaseException:
            if not (opening.cancel() or opening.cancelled() or opening.exception()):
                opening.result()[1].close()
            raise
        finally:
            timer.cancel()

    async def aclose(self) -> None:
        """Closes the idle connections."""
        if self._guard is not None and self._is_owner():
            self._owner = None
            await self._guard.aclose()

    def _is_owner(self) -> bool:
        return self._owner == (identity(), asyncio.get_running_loop())

    def _take_idle(self) -> Connection | None:
        while self._idle and self._is_owner():
            connection = self._idle.pop()
            if connection.error is None and self._endpoint.may_reuse(connection.used_at):
                return connection
            connection.close()
        return None


async def close_with_loop(idle: list[Connection]) -> AsyncGenerator[None, None]:
    """Closes connections at its end. `asyncio.run` ends all such generators before it returns."""
    try:
        yield
    finally:
        while idle:
            idle.pop().close()
        # Lets the event loop close the sockets.
        await asyncio.sleep(0)
