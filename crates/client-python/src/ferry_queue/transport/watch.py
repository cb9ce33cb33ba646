"""Lets another thread end the wait for a connection."""

from __future__ import annotations

import asyncio
import contextlib
import math
import socket
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeVar

T = TypeVar("T")
Interrupt = Callable[[], object]

LOST = "the node is lost"


@dataclass(frozen=True)
class Watch:
    """The observer of the waits for one node. By default, there is none."""

    # The observer may interrupt a wait between these two calls. The first gets its time limit.
    begin: Callable[[Interrupt, float], None] = lambda *_: None
    end: Callable[[Interrupt], None] = lambda _: None
    # Seconds after which an operation counts as waiting, and after which a wait begins again.
    patience: float = math.inf
    step: float = math.inf

    def block(
        self, connection: socket.socket, deadline: float, operation: Callable[..., T], *given: Any
    ) -> T:
        """Runs an operation that can be repeated after a timeout; raises OSError."""
        is_waiting = not self.patience
        while True:
            left, step = deadline - time.monotonic(), self.step if is_waiting else self.patience
            connection.settimeout(max(min(left, step), 1e-6))
            try:
                return self._wait(connection, operation, given) if is_waiting else operation(*given)
            except TimeoutError:
                if left <= step:
                    raise
            is_waiting = True

    def _wait(self, connection: socket.socket, operation: Callable[..., T], given: Any) -> T:
        is_interrupted = False

        def interrupt() -> None:
            nonlocal is_interrupted
            is_interrupted = True
            # The method of a TLS socket would also turn its encryption off.
            with contextlib.suppress(OSError):
                plain = (
                    type(connection).__base__ if hasattr(connection, "cipher") else type(connection)
                )
                plain.shutdown(connection, socket.SHUT_RDWR)  # type: ignore[union-attr]

        try:
            self.begin(interrupt, connection.gettimeout() or 0)
            try:
                result = operation(*given)
            except OSError:
                if not is_interrupted:
                    raise
        finally:
            self.end(interrupt)
        if is_interrupted:
            raise ConnectionError(LOST)
        return result


class Alarm:
    """Calls `fail` in this event loop after some seconds, or when the observer interrupts."""

    def __init__(self, watch: Watch, limit: float, fail: Callable[[OSError], object]) -> None:
        self._watch, self._fail = watch, fail
        self._is_waiting = False
        self._loop = asyncio.get_running_loop()
        rest = limit - watch.patience
        self._timer = self._loop.call_later(min(limit, watch.patience), self._wait, rest)

    def cancel(self) -> None:
        """Makes sure that `fail` is not called any more."""
        self._timer.cancel()
        if self._is_waiting:
            self._is_waiting = False
            self._watch.end(self._interrupt)

    def _wait(self, rest: float) -> None:
        if rest <= 0:
            self.cancel()
            self._fail(TimeoutError("timed out"))
            return
        self._is_waiting, self._timer = True, self._loop.call_later(rest, self._wait, 0)
        self._watch.begin(self._interrupt, rest)

    def _interrupt(self) -> None:
        # The loop may be closed.
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._lose)

    def _lose(self) -> None:
        if self._is_waiting:
            self.cancel()
            self._fail(ConnectionError(LOST))
