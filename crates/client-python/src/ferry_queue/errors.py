"""The exceptions of this package. All errors of the cluster are subclasses of `FerryError`."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import timedelta
from types import MappingProxyType
from typing import Any


class Picklable(Exception):
    """An exception that is unpickled without its constructor, which formats the message."""

    def __reduce__(self) -> tuple[Any, ...]:
        return Exception.__new__, (type(self), *self.args), vars(self)


class FerryError(Picklable):
    """Base class for errors that the cluster reports, and for failed connections to it."""


class RequestRejected(FerryError):
    """The cluster rejected the request. `code` gives the reason; retrying does not help."""

    def __init__(self, problem: dict[str, Any]) -> None:
        self.problem = problem
        self.status: int = problem.get("status", 0)
        self.code: str = problem.get("code", "")
        super().__init__(f"{self.code}: {problem.get('detail', '')}")


class LeaseLost(RequestRejected):
    """The item is no longer yours: its lease or time limit ended, or it was cancelled.

    Discard your work on it. Another worker may already have the item.
    """


class JobNotFound(RequestRejected, LookupError):
    """No task has this id, or the task has finished and is no longer kept."""


class ClusterUnavailable(FerryError):
    """No node could handle the request within the timeout. Nothing was written."""


class OutcomeUnknown(FerryError):
    """A write was sent, but its outcome was not reported. It may or may not have taken effect."""

    def __init__(self, cause: str, key: str) -> None:
        self.cause = cause
        self.key = key
        super().__init__(f"{cause}; the write may have taken effect (idempotency key {key})")


class TaskFailed(FerryError):
    """The task failed, and its original exception cannot be raised in this process."""


class TaskCancelled(TaskFailed):
    """The task was cancelled, so it has no result."""


class PartlyEnqueued(FerryError):
    """A bulk enqueue failed after its first `count` items. The error is its `__cause__`."""

    def __init__(self, count: int, cause: Exception) -> None:
        self.count = count
        super().__init__(f"the first {count} items were enqueued, then: {cause}")


class UnconfirmedJobs(FerryError):
    """The cluster has not confirmed `count` jobs of a buffer. `__cause__` is the first error."""

    def __init__(self, count: int, cause: Exception) -> None:
        self.count = count
        super().__init__(f"{count} of the buffered jobs were not confirmed, the first: {cause}")


class NonRetryableError(Exception):
    """Raise this exception, or a subclass, in a task that must not be retried."""


class ValueUnavailable(FerryError):
    """This process lacks the key for a value, or its store is down. A job uses no attempt."""


class ValueDamaged(FerryError, NonRetryableError):
    """A sealed or stored value was changed or deleted."""


class RunFailed(Picklable):
    """The function of the run `name` has raised an exception with this `type` and `message`.

    Only the pass that has called the function has the exception as `__cause__`.
    """

    def __init__(self, name: str, type: str, message: str) -> None:
        self.name, self.type, self.message = name, type, message
        super().__init__(f"the step {name} has failed: {type}: {message}")


class ChildFailed(Picklable, NonRetryableError):
    """The job at `position` of the call `name` is `dead`, `expired`, `cancelled` or `deleted`.

    `error` has one line of the error of a dead one.
    """

    results: Mapping[int, Any] = MappingProxyType({})
    """The results of the children that have succeeded, by position."""

    def __init__(self, name: str, position: int, id: str | None, state: str, error: str) -> None:
        self.name, self.position, self.id, self.state, self.error = name, position, id, state, error
        text = f"child {id or position} of the step {name} is {state}: {error}"
        super().__init__(text.removesuffix(": "))


class Snooze(Picklable):
    """Raise this exception in a task to run it again in `seconds`. The attempt does not count."""

    def __init__(self, seconds: float | timedelta) -> None:
        self.seconds = seconds.total_seconds() if isinstance(seconds, timedelta) else seconds
        super().__init__(f"run again in {self.seconds} seconds")


class RetryAfter(Picklable):
    """Fails an attempt, and sets the wait before the next. Raise it `from` the error to store."""

    def __init__(self, seconds: float | timedelta) -> None:
        self.seconds = seconds.total_seconds() if isinstance(seconds, timedelta) else float(seconds)
        super().__init__(f"retry in {self.seconds:g} seconds")


class RemoteTraceback(Exception):
    """The traceback from the worker, attached as the `__cause__` of a task's exception."""

    def __init__(self, text: str) -> None:
        self.text = text
        super().__init__(text)

    def __str__(self) -> str:
        return f'\n"""\n{self.text}"""'
