"""Looks at what the coroutines of a function are doing.

asyncio has no public interface for this. If an attribute is missing, as with uvloop, the answer is
"unknown", and the scheduler waits for a bounded number of iterations or seconds.
"""

from __future__ import annotations

import asyncio
import math
import threading
from collections.abc import Collection, Iterator
from contextvars import Context
from types import CoroutineType, FrameType
from typing import Any, NamedTuple

from ferry_queue.durable.step import current_scope

# The callbacks at the end of the loop's queue that a sequential step looks at.
NEWEST = 4


class Awaited(NamedTuple):
    """The things that a function waits for, beside its steps."""

    has_others: bool = False
    # Seconds until the first timeout of asyncio.
    timeout: float = math.inf


class Coroutines:
    """The asyncio task of a function, and those that it has started."""

    # None for an ordinary function, which may run a loop of its own.
    root: asyncio.Task[Any] | None = None
    coroutine: Any = None

    def __init__(self) -> None:
        # Marks the contexts of the pass.
        self.token = object()
        self.thread = threading.current_thread()

    def are_quiet(self, loop: asyncio.AbstractEventLoop) -> bool | None:
        """Returns True if none can run in the next iteration of the loop, or None if unknown."""
        if (ready := getattr(loop, "_ready", None)) is None:
            return None
        if not ready or self.root is None:
            return not ready
        return not any(
            self._owns(it._context) or getattr(it._callback, "__self__", None) is self.root
            for it in ready.copy()
        )

    def has_started_none(self) -> bool:
        """Returns True if the root task, which is the caller, has not just scheduled another."""
        if (ready := getattr(asyncio._get_running_loop(), "_ready", None)) is None:
            return False
        # Other threads may have added callbacks since.
        newest = range(min(len(ready), NEWEST))
        return not any([self._owns(ready[~at]._context) for at in newest])

    def has_others(self) -> bool:
        """Returns True if the function may have an asyncio task beside its root and the caller."""
        if (loop := asyncio._get_running_loop()) is None:
            return False
        return not self.are_quiet(loop) or any(it is not self.root for it in self._tasks())

    def awaited(self, parked: Collection[object]) -> Awaited:
        """Follows the awaits of the function, down to the asyncio tasks of its parked steps."""
        if self.root is None:
            return Awaited()
        has_others, timers = False, list[Any]()
        todo: list[Any] = [self.root]
        seen, tasks = set(), self._tasks()
        while todo:
            if (future := todo.pop()) in seen or future.done():
                continue
            seen.add(future)
            if future in parked:
                continue
            inner: Any = getattr(future, "_fut_waiter", None)
            if hasattr(future, "_children"):
                todo += future._children
            elif inner is None:
                has_others = True
            elif isinstance(inner, asyncio.Task) or hasattr(inner, "_children"):
                todo.append(inner)
            elif frame := self._frame_in_asyncio(future):
                members = self._members_of(frame, tasks)
                has_others |= members is None
                todo += members or ()
                timers.append(frame.f_locals.get("timeout_handle"))
            else:
                has_others = True
        loop = self.root.get_loop()
        for timer in getattr(loop, "_scheduled", ()):
            owner: Any = getattr(timer._callback, "__self__", None)
            if type(owner).__name__ == "Timeout" and getattr(owner, "_task", None) in seen:
                timers.append(timer)
        ends = [it.when() - loop.time() for it in timers if hasattr(it, "when")]
        return Awaited(has_others, min(ends, default=math.inf))

    def is_awaited(self, task: asyncio.Task[Any] | None) -> bool:
        """Returns False for an asyncio task whose end nothing waits for."""
        return task is self.root or bool(getattr(task, "_callbacks", True))

    def unblock(self, soon: float, late: float) -> None:
        """Cancels the awaits of a waiting function that unwound tasks may have had to end.

        The seconds are for queues and events, and for other futures.
        """
        todo: list[Any] = [self.root]
        while todo:
            future = todo.pop()
            todo += getattr(future, "_children", ())
            if (inner := getattr(future, "_fut_waiter", None)) is None or inner.done():
                continue
            frame = self._frame_in_asyncio(future)
            if isinstance(inner, asyncio.Task) or hasattr(inner, "_children"):
                todo.append(inner)
            elif frame is None:
                inner.get_loop().call_later(late, inner.cancel)
            elif frame.f_globals["__name__"] in ("asyncio.locks", "asyncio.queues"):
                inner.get_loop().call_later(soon, inner.cancel)
            else:
                todo += self._members_of(frame, iter(())) or ()

    def _frame_in_asyncio(self, task: asyncio.Task[Any]) -> FrameType | None:
        """Returns the innermost frame of a task, if it belongs to asyncio."""
        coroutine: Any = self.coroutine if task is self.root else task.get_coro()
        frame: FrameType | None = None
        while getattr(coroutine, "cr_frame", None):
            frame, coroutine = coroutine.cr_frame, coroutine.cr_await
        is_asyncio = frame and frame.f_globals.get("__name__", "").startswith("asyncio.")
        return frame if is_asyncio else None

    def _members_of(self, frame: FrameType, tasks: Iterator[Any]) -> Any:
        """Returns the futures that a function of asyncio waits for, or None for time or input."""
        variables = frame.f_locals
        match frame.f_globals["__name__"], frame.f_code.co_name:
            case "asyncio.taskgroups", _:
                return getattr(variables.get("self"), "_tasks", None)
            case "asyncio.tasks", "wait_for" if asyncio.isfuture(variables.get("fut")):
                return [variables["fut"]]
            case "asyncio.tasks", "_wait":
                return variables.get("fs")
            case "asyncio.locks", "acquire":
                return ()
            case "asyncio.queues", _:
                # Also that of `as_completed`. Any task may fill it.
                return tasks
        return None

    def _tasks(self) -> Iterator[asyncio.Task[Any]]:
        """Yields the waiting tasks. Before Python 3.12, only their wake-up has their context."""
        yield from [
            task
            for task in asyncio.all_tasks()
            for wake, context in getattr(getattr(task, "_fut_waiter", None), "_callbacks", ()) or ()
            if getattr(wake, "__self__", None) is task and self._owns(context)
        ]

    def _owns(self, context: Context) -> bool:
        scope = context.get(current_scope)
        return scope is not None and scope.token is self.token


def may_be_shuffled(task: asyncio.Task[Any]) -> bool:
    """Returns True for a branch of `as_completed`, which starts coroutines in any order."""
    callbacks = getattr(task, "_callbacks", None) or ()
    return type(task.get_coro()) is CoroutineType and any(
        getattr(it, "__qualname__", "").startswith(("as_completed.", "_AsCompletedIterator."))
        for it, _ in callbacks
    )
