"""The functions that an application wants its workers to call."""

from __future__ import annotations

import contextlib
import dataclasses
import inspect
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from typing import Any, Literal, Protocol

from ferry_queue.app.context import Context

EventName = Literal["succeeded", "failed", "dead", "released", "lost"]


@dataclasses.dataclass(frozen=True, kw_only=True)
class JobEvent:
    """The end of an attempt, as the cluster has stored it."""

    name: EventName
    task: Context
    error: str | None
    """The error with its traceback, or the reason of an interruption."""
    result: Any
    """The result as JSON values."""
    duration: float
    """Seconds since the worker has received the job."""


class RunningWorker(Protocol):
    """A worker, for any thread of its main process."""

    @property
    def is_ready(self) -> bool:
        """True while it reaches the cluster, and is not stopping."""

    def set_slots(self, slots: int, queue: str | None = None) -> None:
        """Changes the slots of a queue that has its own, or else the shared ones."""


@dataclasses.dataclass
class Hooks:
    """The hooks and listeners of an application, in the order of their declaration."""

    of_attempt: list[Callable[[Context], AbstractContextManager[Any]]] = dataclasses.field(
        default_factory=list
    )
    of_process: list[Callable[[], AbstractContextManager[Any]]] = dataclasses.field(
        default_factory=list
    )
    of_worker: list[Callable[[RunningWorker], AbstractContextManager[Any]]] = dataclasses.field(
        default_factory=list
    )
    listeners: dict[str, list[Callable[[JobEvent], object]]] = dataclasses.field(
        default_factory=dict
    )


def checked(hook: Callable[..., Any]) -> Callable[..., Any]:
    """Raises TypeError for a hook that cannot return an ordinary context manager."""
    is_async = getattr(hook, "__code__", None) is contextlib.asynccontextmanager(hook).__code__
    tests = inspect.iscoroutinefunction, inspect.isasyncgenfunction, inspect.isgeneratorfunction
    if is_async or any(test(hook) for test in tests):
        raise TypeError("a hook needs `def` with @contextlib.contextmanager, also for async tasks")
    return hook


def entered(
    hooks: Iterable[Callable[..., AbstractContextManager[Any]]], *arguments: Any
) -> contextlib.ExitStack[Any]:
    """Enters the context managers of hooks, and returns one that leaves them all."""
    with contextlib.ExitStack() as stack:
        for hook in hooks:
            stack.enter_context(hook(*arguments))
        return stack.pop_all()
