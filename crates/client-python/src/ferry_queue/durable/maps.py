"""`map`, which gives each branch its own names."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import math
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Iterable
from typing import Any

from ferry_queue.durable.callers import block
from ferry_queue.durable.ending import failures_in
from ferry_queue.durable.identity import digest_of, is_name
from ferry_queue.durable.replay import Replay
from ferry_queue.durable.step import Lane, Scope, Unwind, current_scope

# A longer key is replaced by its digest, so that the names of steps have room.
KEY_BYTES_MAX = 64


class Map:
    """One use of `map`. Its lanes take the items in order."""

    def __init__(
        self,
        replay: Replay,
        scope: Scope,
        name: str,
        items: Iterable[Any],
        function: Callable[[Scope, Any], Any],
        key: Callable[[Any], Any] | None,
        limit: int | None,
    ) -> None:
        if limit is not None and (not isinstance(limit, int) or limit < 1):
            raise ValueError(f"the limit of the map {name} must be at least 1, not {limit!r}")
        self._replay = replay
        self._scope = scope
        self._function = function
        self._items = list(items)
        keys = keys_of(name, map(key, self._items) if key else self._items)
        self._todo = deque(range(len(keys)))
        self._results: list[Any] = [None] * len(keys)
        self._lanes = {Lane() for _ in keys[:limit]}
        with replay.lock:
            replay.check_step(name)
            _, name, repeat = replay.identities.claim("map", scope.prefix + name)
            self._prefix = f"{name}#{repeat}/" if repeat else f"{name}/"
            replay.identities.maps[self._prefix] = False
            replay.scheduler.lanes |= self._lanes
            if scope.lane and keys:
                scope.lane.load += 1
        self._branches = [f"{self._prefix}{replay.identities.blind(it)}/" for it in keys]

    def in_threads(self) -> list[Any]:
        """Returns the results of all branches, or raises the first error."""
        threads = []
        for lane in list(self._lanes):
            if not self._todo or self._replay.scheduler.is_over:
                self._leave(lane)
                continue
            work = self._work(lane, blocks=True)
            call = contextvars.copy_context().run
            thread = threading.Thread(None, call, "ferry-branch", (block, work), daemon=True)
            try:
                thread.start()
                threads.append(thread)
            except RuntimeError as error:
                work.close()
                with self._replay.lock:
                    self._replay.scheduler.end(RuntimeError(f"{error}: give the map a limit"))
        for thread in threads:
            while thread.is_alive() and time.monotonic() < self._replay.scheduler.abandons_at:
                thread.join(1)
        return self._join(self._take_errors())

    async def in_tasks(self) -> list[Any]:
        """See `in_threads`."""
        try:
            await asyncio.gather(*(self._work(it, blocks=False) for it in list(self._lanes)))
        finally:
            self._todo.clear()
            for lane in list(self._lanes):
                self._leave(lane)
            errors = self._take_errors()
        return self._join(errors)

    async def _work(self, lane: Lane, blocks: bool) -> None:
        while (at := self._next()) is not None:
            path = (*self._scope.path, (self._prefix, self._branches[at]))
            current_scope.set(scope := Scope(self._scope.token, path, lane))
            try:
                result = self._function(scope, self._items[at])
                if blocks and inspect.iscoroutine(result):
                    result.close()
                    raise TypeError("the function of a map is a coroutine: use amap")
                is_pending = not blocks and inspect.isawaitable(result)
                self._results[at] = await result if is_pending else result
                self._forgo_tries(scope)
            except BaseException as error:
                if not blocks and isinstance(error, (asyncio.CancelledError, GeneratorExit)):
                    raise
                if not failures_in(error):
                    self._forgo_tries(scope)
                with self._replay.lock:
                    if not self._replay.scheduler.is_over:
                        self._replay.branch_errors[scope.prefix] = error
        self._leave(lane)

    def _forgo_tries(self, scope: Scope) -> None:
        """The failures that a branch has handled get no further try."""
        with self._replay.lock:
            for step in () if self._replay.scheduler.is_over else self._replay.open_failures:
                if step.id.name.startswith(scope.prefix):
                    step.next_try = None

    def _next(self) -> int | None:
        with self._replay.lock:
            self._replay.scheduler.lanes_idle_since = math.inf
            is_over = self._replay.scheduler.is_over
            return self._todo.popleft() if self._todo and not is_over else None

    def _leave(self, lane: Lane) -> None:
        with self._replay.lock:
            if lane in self._lanes:
                self._lanes.remove(lane)
                self._replay.scheduler.lanes.remove(lane)
                if self._scope.lane and not self._lanes:
                    self._scope.lane.load -= 1
                self._replay.scheduler.notify()

    def _take_errors(self) -> list[BaseException]:
        with self._replay.lock:
            self._replay.identities.maps[self._prefix] = True
            self._replay.output.move(self._scope.prefix, f"map {self._prefix}")
            errors = {} if self._replay.scheduler.is_over else self._replay.branch_errors
            return [errors.pop(it) for it in self._branches if it in errors]

    def _join(self, errors: list[BaseException]) -> list[Any]:
        if self._replay.scheduler.is_over:
            raise Unwind
        if errors:
            raise errors[0]
        return self._results


def keys_of(name: str, values: Iterable[Any]) -> list[str]:
    """Returns a different key for each value."""
    keys: dict[str, None] = {}
    repeats: Counter[str] = Counter()
    for value in values:
        try:
            key = first = text_of(value)
        except (TypeError, ValueError):
            raise TypeError(
                f"the map {name} cannot name a branch after a {type(value).__name__}: "
                "pass a `key` that returns a string or an integer"
            ) from None
        while key in keys:
            repeats[first] += 1
            key = f"{first}#{repeats[first]}"
        keys[key] = None
    return list(keys)


def text_of(value: Any) -> str:
    """Returns the key for a value. That of an enum is the same in each version of Python."""
    if isinstance(value, str):
        text = str.__str__(value).replace("%", "%25").replace("/", "%2F")
        fits = is_name(f"/{text}") and len(text.encode()) <= KEY_BYTES_MAX
        return text if fits else digest_of(value)
    is_integer = isinstance(value, int) and not isinstance(value, bool)
    return str(int(value)) if is_integer else digest_of(value)
