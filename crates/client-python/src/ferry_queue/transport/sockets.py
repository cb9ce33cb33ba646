"""Blocking connections to one node, which the threads of a process share."""

from __future__ import annotations

import contextlib
import socket
import ssl
import time
import weakref
from collections import deque

from ferry_queue.process import Identity, identity
from ferry_queue.transport.addresses import Addresses
from ferry_queue.transport.credentials import Authority
from ferry_queue.transport.http import (
    IDLE_CONNECTIONS_MAX,
    Endpoint,
    NotConnected,
    Response,
)

# A connection that was used less than this many seconds ago is assumed to be open.
RECENT = 0.05


class Sockets:
    """A pool of connections. A forked child opens its own."""

    def __init__(self, endpoint: Endpoint, authority: Authority) -> None:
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
            deadline = time.monotonic() + limit
            connection.settimeout(limit)
            # A node that rejects a large request answers before it has received all of it.
            with contextlib.suppress(ConnectionError):
                connection.sendall(message)
            response.feed(connection.recv(1 << 16))
            while not response.is_complete:
                connection.settimeout(max(deadline - time.monotonic(), 1e-6))
                response.feed(connection.recv(1 << 16))
        finally:
            if response.keeps_alive and len(self._idle) < IDLE_CONNECTIONS_MAX:
                self._idle.append((connection, time.monotonic(), identity()))
            else:
                connection.close()
        return response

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
        host = self._endpoint.host
        try:
            connection = self._open(limit)
            connection.settimeout(limit)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._endpoint.is_tls:
                return self._authority.context().wrap_socket(connection, server_hostname=host)
        except OSError as error:
            raise NotConnected(str(error)) from error
        return connection

    def _open(self, limit: float) -> socket.socket:
        endpoint = self._endpoint
        found = socket.getaddrinfo(endpoint.host, endpoint.port, type=socket.SOCK_STREAM)
        addresses = Addresses(endpoint, found, limit)
        while True:
            host, seconds = addresses.next()
            try:
                return socket.create_connection((host, endpoint.port), seconds)
            except OSError as error:
                addresses.failed(error)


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
