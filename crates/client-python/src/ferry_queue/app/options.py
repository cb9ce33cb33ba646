"""The keyword arguments for tasks, queues and schedules, as type checkers see them."""

from __future__ import annotations

import difflib
import re
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any, Literal, TypedDict

from ferry_queue.app import hints
from ferry_queue.options import Duration, Retry, TaskOptions, given, milliseconds


class Options(TypedDict, total=False):
    """Options of a task. `TaskOptions` describes them. None restores the default."""

    queue: str | None
    idempotency_key: str | None
    priority: int | None
    delay: Duration | None
    run_at: datetime | str | None
    ttl: Duration | None
    retry: Retry | None
    max_attempts: int | None
    max_lost_leases: int | None
    lease: Duration | None
    time_limit: Duration | None
    key: str | None
    unique: str | None
    unique_for: Duration | None
    on_conflict: Literal["reject", "return", "replace"] | None
    max_delay: Duration | None
    labels: dict[str, str] | None
    locks: Sequence[str] | None
    depends_on: Sequence[Any] | None
    on_dependency_failure: Literal["cancel", "run"] | None
    resources: dict[str, int] | None
    selector: dict[str, str] | None


class QueueOptions(TypedDict, total=False):
    """Settings of a queue, as in the HTTP API. `rate` is in tasks per second."""

    retry: Retry
    max_lost_leases: int
    lease: Duration
    time_limit: Duration
    ttl: Duration
    result_retention: Duration
    dead_retention: Duration
    max_concurrency: int
    rate: float
    burst: int
    key_concurrency: int
    fair: bool
    max_tasks: int
    max_bytes: int
    assign: str | dict[str, str]


class ScheduleOptions(TypedDict, total=False):
    """Settings of a schedule, as in the HTTP API."""

    timezone: str
    catch_up: Literal["none", "latest", "all"]
    overlap: Literal["allow", "skip"]
    jitter: Duration


def task_fields(options: Options) -> dict[str, Any]:
    """Returns the fields of a new task; raises TypeError or ValueError for a wrong option."""
    check_names(options, Options)
    key = options.get("idempotency_key")
    if key is not None and not re.fullmatch("[!-~]{1,255}", key):
        raise ValueError(f"an idempotency key must be 1 to 255 visible ASCII characters: {key!r}")
    own: dict[str, Any] = {**options}
    for name in ("queue", "idempotency_key"):
        own.pop(name, None)
    return TaskOptions(**own).fields()


def queue_fields(options: QueueOptions) -> dict[str, Any]:
    """Returns the settings of a queue."""
    check_names(options, QueueOptions)
    fields = with_milliseconds(options, "lease time_limit ttl result_retention dead_retention")
    if rate := given(per_second=fields.pop("rate", None), burst=fields.pop("burst", None)):
        fields["rate"] = rate
    retry: Retry = fields.pop("retry", Retry())
    return {**fields, **retry.fields()}


def schedule_fields(when: str | Duration, options: ScheduleOptions) -> dict[str, Any]:
    """Returns the settings of a schedule, without its queue and its task."""
    check_names(options, ScheduleOptions)
    timing = {"cron": when} if isinstance(when, str) else {"every_ms": milliseconds(when)}
    return {**timing, **with_milliseconds(options, "jitter")}


def with_milliseconds(options: Mapping[str, Any], durations: str) -> dict[str, Any]:
    """Converts and renames the options that are durations."""
    fields = dict(options)
    for name in fields.keys() & durations.split():
        fields[f"{name}_ms"] = milliseconds(fields.pop(name))
    return fields


def check_names(options: Mapping[str, Any], kind: Any) -> None:
    """Raises TypeError for a name that a TypedDict lacks."""
    known = kind.__optional_keys__
    for name in options.keys() - known:
        similar = difflib.get_close_matches(name, known, 1)
        hint = f"did you mean {similar[0]}?" if similar else f"use {', '.join(sorted(known))}"
        raise TypeError(f"there is no option {name}; {hints.OPTIONS.get(name, hint)}")
