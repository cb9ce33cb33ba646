"""The order in which the addresses of a name are tried, and the time for each."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Iterable
from typing import Any

from ferry_queue.transport.http import Endpoint

# Seconds that the first of several addresses has to accept a connection. Each timeout doubles them.
FIRST_LIMIT = 0.25


class Addresses:
    """The addresses for one new connection."""

    def __init__(self, endpoint: Endpoint, found: Iterable[Any], limit: float) -> None:
        """`found` is the result of `getaddrinfo`, and `limit` has the seconds for all of them."""
        hosts = {f"{at[0]}%{at[3]}" if at[3:] and at[3] else at[0] for *_, at in found}
        self._hosts: deque[str] = deque(sorted(hosts))
        # Each connection begins with the next one, because a frozen node accepts connections.
        self._hosts.rotate(-endpoint.connections_opened)
        endpoint.connections_opened += 1
        self._deadline = time.monotonic() + limit
        self._limit = FIRST_LIMIT

    def next(self) -> tuple[str, float]:
        """Returns the address to try, and the seconds for it."""
        left = max(self._deadline - time.monotonic(), 0.001)
        return self._hosts[0], left if len(self._hosts) == 1 else min(self._limit, left)

    def failed(self, error: OSError) -> None:
        """Moves on to the next address, or raises the error if no address or no time is left."""
        host = self._hosts.popleft()
        if not self._hosts or time.monotonic() >= self._deadline:
            raise error
        if isinstance(error, TimeoutError):
            self._hosts.append(host)
            self._limit *= 2
