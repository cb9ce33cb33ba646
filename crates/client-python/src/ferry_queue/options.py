"""The options of a task, and their form in the HTTP API."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from datetime import datetime, timedelta, timezone
from typing import Any

# Seconds, or a timedelta.
Duration = float | timedelta


@dataclasses.dataclass(frozen=True)
class Retry:
    """How often and when a failed task is retried. None stands for the default."""

    attempts: int | None = None
    """Number of failed attempts before the task is dead; 0 means no limit. Default: the queue's."""
    delay: Duration | None = None
    """Wait after the first attempt. Default: 1 second."""
    multiplier: float | None = None
    """Factor by which the wait grows with each attempt. Default: 2."""
    max_delay: Duration | None = None
    """Longest wait. Default: 1 hour, or `delay` if that is longer."""
    jitter: float | None = None
    """Largest random change of a wait, as a fraction of it. Default: 0.1."""

    def fields(self) -> dict[str, Any]:
        """Returns the fields of a task or a queue. Without a backoff, the queue's applies."""
        initial_ms, max_ms = milliseconds(self.delay), milliseconds(self.max_delay)
        if max_ms is None and initial_ms is not None and initial_ms > 3_600_000:
            max_ms = initial_ms
        backoff = given(
            initial_ms=initial_ms, multiplier=self.multiplier, max_ms=max_ms, jitter=self.jitter
        )
        return given(max_attempts=self.attempts, retry=backoff or None)


@dataclasses.dataclass(frozen=True)
class TaskOptions:
    """Options of a task. None stands for the default, which can be a setting of the queue.

    Durations are seconds or a timedelta.
    """

    priority: int | None = None
    """From 0 (lowest) to 9 (highest)."""
    delay: Duration | None = None
    """Time until the task may run."""
    run_at: datetime | str | None = None
    """Earliest start: a datetime with a time zone, or a text in RFC 3339 format."""
    ttl: Duration | None = None
    """Time after its due time at which the task expires if no worker has started it."""
    max_attempts: int | None = None
    """Number of failed attempts before the task is dead; 0 means no limit."""
    max_lost_leases: int | None = None
    """Number of lost workers before the task is dead; 0 means no limit."""
    time_limit: Duration | None = None
    """Time after which an attempt fails if its function still runs."""
    key: str | None = None
    """Tasks with the same key run one at a time, in order."""
    unique: str | None = None
    """Unique key. While an unfinished task of the queue has the same one, `on_conflict` applies."""
    on_conflict: str | None = None
    """`reject` (default) raises RequestRejected, `return` returns the existing task, and `replace`
    also replaces its arguments, priority and time, unless a worker has started it."""
    max_delay: Duration | None = None
    """With `replace`: time since its first enqueue by which the task can be postponed."""
    labels: dict[str, str] | None = None
    """Labels for searching and filtering."""
    locks: Sequence[str] | None = None
    """Names of locks. Only one running task can hold each lock, across all queues."""
    depends_on: Sequence[Any] | None = None
    """Tasks, futures or task ids that must succeed first."""
    resources: dict[str, int] | None = None
    """Resources that the task uses on its worker, such as `{"gpu": 1}`."""
    selector: dict[str, str] | None = None
    """Labels that the worker must have."""
    retry: Retry | None = None
    """Number of attempts, and the waits between them."""
    lease: Duration | None = None
    """Duration of a lease, unless the worker sets one."""
    unique_for: Duration | None = None
    """Time after the enqueue for which the task owns `unique`, instead of until it has finished."""
    on_dependency_failure: str | None = None
    """`cancel` (default) or `run`: the reaction to a dependency that does not succeed."""
    unique_ends: str | None = None
    """`start` or `death`: the event at which the task gives up `unique` earlier."""

    def fields(self) -> dict[str, Any]:
        """Returns the options as fields of the HTTP API."""
        fields = {field.name: getattr(self, field.name) for field in dataclasses.fields(self)}
        for name in ("delay", "ttl", "time_limit", "lease"):
            fields[f"{name}_ms"] = milliseconds(fields.pop(name))
        fields["run_at"] = timestamp(self.run_at)
        unique = given(
            on_conflict=fields.pop("on_conflict"),
            max_delay_ms=milliseconds(fields.pop("max_delay")),
            until=milliseconds(fields.pop("unique_for")),
        )
        if self.unique is not None:
            fields["unique"] = {"key": self.unique, **unique}
        elif unique:
            raise ValueError("`on_conflict`, `max_delay` and `unique_for` need `unique`")
        else:
            del fields["unique_ends"]
        if self.depends_on is not None:
            fields["depends_on"] = [getattr(task, "task_id", task) for task in self.depends_on]
        retry = fields.pop("retry")
        if not isinstance(retry, Retry | None):
            raise TypeError(f"`retry` must be like Retry(attempts=5), not {retry!r}")
        return {**(retry.fields() if retry else {}), **given(**fields)}


def given(**fields: Any) -> dict[str, Any]:
    """Returns the fields that are not None."""
    return {name: value for name, value in fields.items() if value is not None}


def milliseconds(duration: Duration | None) -> int | None:
    """Returns a duration for the HTTP API."""
    if duration is None:
        return None
    if isinstance(duration, timedelta):
        return duration // timedelta(milliseconds=1)
    if isinstance(duration, (str, bytes, datetime)):
        raise TypeError(f"a duration must be seconds or a timedelta, not {duration!r}")
    return int(duration * 1000)


def timestamp(time: datetime | str | None) -> str | None:
    """Returns a time for the HTTP API."""
    if not isinstance(time, datetime):
        return time
    if time.utcoffset() is None:
        raise ValueError(f"{time} has no time zone: use datetime.now(timezone.utc) or astimezone()")
    return time.astimezone(timezone.utc).isoformat(timespec="milliseconds")
