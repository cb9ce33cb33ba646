"""Blocking connections to one node, which the threads of a process share."""

from __future__ import annotations

import contextlib
import os
import selectors
import socket
import ssl
import time
import weakref
from collections import deque
from collections.abc import Iterator

from ferry_queue.process import Identity, identity
from ferry_queue.transport.addresses import Addresses
from ferry_queue.transport.credentials import Authority
from ferry_queue.transport.http import (
    IDLE_CONNECTIONS_MAX,
    Endpoint,
    NotConnected,
    Response,
)
from ferry_queue.transport.watch import Watch

# A connection that was used less than this many seconds ago is assumed to be open.
RECENT = 0.05


class Sockets:
    """A pool of connections. A forked child opens its own."""

    def __init__(
        self, endpoint: Endpoint, authority: Authority, watch: Watch | None = None
    ) -> None:
        self._watch = watch or Watch()
        self._endpoint = endpoint
        self._authority = authority
        # Connections with the time of their last use, and the process that opened them.
        self._idle: deque[tuple[socket.socket, float, Identity]] = deque()
        weakref.finalize(self, close_all, self._idle).atexit = False

    def exchange(self, message: bytes, connect_limit: float, limit: float) -> Response:
        """Sends a request and returns its response; raises OSError. Limits are in seconds."""
        connection = self._take_idle() or self._connect(connect_limit)
        response = Response()
        try:
            deadline, rest = time.monotonic() + limit, memoryview(message)
            # A node that rejects a large request answers before it has received all of it.
            with contextlib.suppress(ConnectionError):
                while rest:
                    rest = rest[self._watch.block(connection, deadline, connection.send, rest) :]
            while not response.is_complete:
                response.feed(self._watch.block(connection, deadline, connection.recv, 1 << 16))
        finally:
            if response.keeps_alive and len(self._idle) < IDLE_CONNECTIONS_MAX:
                self._idle.append((connection, time.monotonic(), identity()))
            else:
                connection.close()
        return response

    def lines(
        self, message: bytes, response: Response, first_limit: float, limit: float
    ) -> Iterator[bytes]:
        """Yields the complete lines of a response if it has the status 200; raises OSError."""
        with self._connect(first_limit) as connection:
            deadline, unsent, rest = time.monotonic() + first_limit, memoryview(message), b""
            while unsent:
                unsent = unsent[self._watch.block(connection, deadline, connection.send, unsent) :]
            while not response.is_complete:
                response.feed(self._watch.block(connection, deadline, connection.recv, 1 << 16))
                if response.status == 200:
                    *lines, rest = (rest + response.take_body()).split(b"\n")
                    yield from lines
                    deadline = time.monotonic() + limit

    def close(self) -> None:
        """Closes the idle connections."""
        close_all(self._idle)

    def _take_idle(self) -> socket.socket | None:
        while True:
            try:
                connection, used_at, process = self._idle.pop()
            except IndexError:
                return None
            idle_time = time.monotonic() - used_at
            is_usable = process == identity() and self._endpoint.may_reuse(used_at)
            if is_usable and (idle_time < RECENT or is_open(connection)):
                return connection
            connection.close()

    def _connect(self, limit: float) -> socket.socket:
        try:
            with contextlib.ExitStack() as on_error:
                connection = on_error.enter_context(self._open(limit))
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                if self._endpoint.is_tls:
                    secure = self._authority.context().wrap_socket(
                        connection,
                        server_hostname=self._endpoint.host,
                        do_handshake_on_connect=False,
                    )
                    connection = on_error.enter_context(secure)
                    self._watch.block(secure, time.monotonic() + limit, secure.do_handshake)
                on_error.pop_all()
        except OSError as error:
            raise NotConnected(str(error)) from error
        return connection

    def _open(self, limit: float) -> socket.socket:
        endpoint = self._endpoint
        found = socket.getaddrinfo(endpoint.host, endpoint.port, type=socket.SOCK_STREAM)
        addresses = Addresses(endpoint, found, limit)
        while True:
            try:
                return self._open_at(*addresses.next())
            except OSError as error:
                addresses.failed(error)

    def _open_at(self, host: str, limit: float) -> socket.socket:
        family, *_, address = socket.getaddrinfo(
            host, self._endpoint.port, type=socket.SOCK_STREAM
        )[0]
        with contextlib.ExitStack() as on_error:
            connection = on_error.enter_context(socket.socket(family))
            connection.setblocking(False)
            with contextlib.suppress(BlockingIOError):
                connection.connect(address)
            self._watch.block(connection, time.monotonic() + limit, until_connected, connection)
            on_error.pop_all()
        return connection


def until_connected(connection: socket.socket) -> None:
    """Waits for at most the timeout of the connection; raises OSError."""
    with selectors.DefaultSelector() as selector:
        selector.register(connection, selectors.EVENT_WRITE)
        if not selector.select(connection.gettimeout()):
            raise TimeoutError("timed out")
    if code := connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
        raise ConnectionError(code, os.strerror(code))


def is_open(connection: socket.socket) -> bool:
    """Returns True if the node has neither closed an idle connection nor written to it."""
    connection.setblocking(False)
    try:
        connection.recv(1)
    except OSError as error:
        return isinstance(error, (BlockingIOError, ssl.SSLWantReadError))
    return False


def close_all(idle: deque[tuple[socket.socket, float, Identity]]) -> None:
    """Closes and removes connections."""
    with contextlib.suppress(IndexError):
        while True:
            idle.pop()[0].close()
