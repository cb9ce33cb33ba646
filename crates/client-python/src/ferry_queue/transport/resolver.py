"""Resolves the name of a node for asyncio, without the default executor, which jobs can fill."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import threading
from typing import Any

from ferry_queue.transport.http import Endpoint

# Seconds after which the last addresses replace a lookup. A small part of the shortest session.
PATIENCE = 0.2


class Resolver:
    """Serves one event loop. Its callers share a lookup, so a hanging one costs only one thread."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        self._lookup: asyncio.Future[Any] | None = None
        self._last: Any = None

    async def resolve(self, limit: float) -> Any:
        """Returns the latest result of `getaddrinfo` within `limit` seconds; raises OSError."""
        with contextlib.suppress(OSError):
            return self._ask_system(socket.AI_NUMERICHOST)
        if self._lookup is None or self._lookup.done():
            try:
                self._lookup = self._start_lookup()
            except RuntimeError:
                # Python exits, or the system allows no more threads.
                return self._ask_system()
        lookup = self._lookup
        await asyncio.wait([lookup], timeout=min(limit, PATIENCE) if self._last else limit)
        if self._last:
            return self._last
        raise (
            lookup.result() if lookup.done() else TimeoutError("the name was not resolved in time")
        )

    def _start_lookup(self) -> asyncio.Future[Any]:
        """An error is the result of the future, because no caller may be left to retrieve it."""
        loop = asyncio.get_running_loop()
        lookup = loop.create_future()

        def run() -> None:
            try:
                outcome = self._last = self._ask_system()
            except Exception as error:
                outcome = error
            # The loop may be closed.
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(finish, outcome)

        def finish(outcome: Any) -> None:
            # A thread that outlasts the call could make the child of a fork hang.
            thread.join()
            lookup.set_result(outcome)

        thread = threading.Thread(target=run, name="ferry-resolver", daemon=True)
        thread.start()
        return lookup

    def _ask_system(self, flags: int = 0) -> Any:
        host, port = self._endpoint.host, self._endpoint.port
        return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=flags)
