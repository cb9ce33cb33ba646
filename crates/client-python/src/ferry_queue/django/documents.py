"""Converts between Django's tasks and results, and the documents of the HTTP API."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import math
from collections.abc import Sequence
from datetime import datetime
from datetime import timezone as offsets
from typing import Any

from django.conf import settings
from django.utils import timezone

from ferry_queue.aio.functions import Arguments
from ferry_queue.app import Options
from ferry_queue.app.context import parse_time
from ferry_queue.django.framework import Task, TaskError, TaskResult, TaskResultStatus
from ferry_queue.errors import TaskCancelled, TaskFailed
from ferry_queue.running.attempt import decode_payload
from ferry_queue.transport.documents import result_of

# Labels keep these attributes, because a job's priority is coarser and retries move its time.
PRIORITY_LABEL = "django.priority"
RUN_AFTER_LABEL = "django.run_after"
# The id of a worker whose name is not known. Django counts attempts by these ids.
UNKNOWN_WORKER = "unknown"
# A job in any other state waits for an attempt.
STATUSES = {
    "leased": "RUNNING",
    "succeeded": "SUCCESSFUL",
    "dead": "FAILED",
    "cancelled": "FAILED",
    "expired": "FAILED",
}


def priority_of(priority: int) -> int:
    """Maps -100..100 to 0..9. Only 0 becomes the default 4, so -1 and 1 take effect."""
    return 4 + (math.ceil(priority / 20) if priority > 0 else math.floor(priority / 25))


def options_of(task: Task[..., Any]) -> Options:
    """Returns the options of a job that come from the attributes of its task."""
    labels = {PRIORITY_LABEL: str(int(task.priority))} if task.priority else {}
    run_at = task.run_after
    if run_at is not None:
        run_at = run_at if timezone.is_aware(run_at) else timezone.make_aware(run_at)
        labels[RUN_AFTER_LABEL] = run_at.isoformat()
    priority = priority_of(task.priority)
    return {"queue": task.queue_name, "priority": priority, "run_at": run_at, "labels": labels}


def task_result(
    declared: Task[..., Any],
    alias: str,
    document: dict[str, Any],
    history: Sequence[dict[str, Any]] = (),
) -> TaskResult[Any]:
    """Returns the result for a job. Only its history names the workers of ended attempts."""
    # A history that was read after the document may be newer.
    leases = {
        item["attempt"]: item
        for item in history
        if item["state"] == "leased" and item["index"] <= document["index"]
    }
    if "lease" in document:
        leases[document["attempt"]] = {**document["lease"], "at": document.get("started_at")}
    attempts = [leases.get(number + 1, {}) for number in range(document["attempt"])]
    starts = (attempt["at"] for attempt in attempts if "at" in attempt)
    payload = decode_payload(document)
    # The payload is null for a schedule that has none.
    arguments = Arguments([], {}) if payload is None else Arguments.from_payload(payload)
    result: TaskResult[Any] = TaskResult(
        task=enqueued_task(declared, alias, document),
        id=document["id"],
        status=TaskResultStatus(STATUSES.get(document["state"], "READY")),
        enqueued_at=time_of(document["enqueued_at"]),
        started_at=time_of(next(starts, document.get("started_at"))),
        last_attempted_at=time_of(document.get("started_at")),
        finished_at=time_of(document.get("finished_at")),
        args=list(arguments.args),
        kwargs=dict(arguments.kwargs),
        backend=alias,
        errors=errors_of(document),
        worker_ids=[attempt.get("worker", UNKNOWN_WORKER) for attempt in attempts],
    )
    if document["state"] == "succeeded":
        change(result, _return_value=result_of(document))
    return result


def change(result: TaskResult[Any], **fields: Any) -> None:
    """Sets fields of a frozen result, as Django's own backends do."""
    for name, value in fields.items():
        object.__setattr__(result, name, value)


def task_error(kind: type[BaseException], traceback: str) -> TaskError:
    """Returns the error for a class of exceptions."""
    path = f"{kind.__module__}.{kind.__qualname__}"
    return TaskError(exception_class_path=path, traceback=traceback)


def enqueued_task(declared: Task[..., Any], alias: str, document: dict[str, Any]) -> Task[..., Any]:
    """Returns a task with the attributes that `using` gave it for this job."""
    labels, priority, run_after = document.get("labels", {}), 0, None
    # Other programs can enqueue jobs with any labels.
    with contextlib.suppress(ValueError, OverflowError):
        priority = min(max(int(labels.get(PRIORITY_LABEL, 0)), -100), 100)
        run_after = time_of(labels.get(RUN_AFTER_LABEL))
    return dataclasses.replace(
        declared,
        backend=alias,
        queue_name=document["queue"],
        priority=priority,
        run_after=run_after,
    )


def errors_of(document: dict[str, Any]) -> list[TaskError]:
    """Returns the error of the last failed attempt, then the reason why the job was given up."""
    errors = [parse_error(document["last_error"])] if "last_error" in document else []
    if document["state"] == "cancelled":
        errors.append(task_error(TaskCancelled, "the job was cancelled"))
    elif document["state"] == "expired" or (document["state"] == "dead" and not errors):
        errors.append(task_error(TaskFailed, f"the job is {document['state']}"))
    return errors


def parse_error(text: str) -> TaskError:
    """Reads the result of `format_error`. Other errors, such as a time limit, become TaskFailed."""
    readable, _, last = text.rpartition("\n")
    try:
        path = str(json.loads(last)["exception"]).replace(":", ".")
    except (ValueError, LookupError, TypeError, RecursionError):
        return task_error(TaskFailed, text)
    return TaskError(exception_class_path=path, traceback=readable.partition("\n")[2] + "\n")


def time_of(text: str | None) -> datetime | None:
    """Returns a time in the form of `timezone.now()`, which is naive without `USE_TZ`."""
    if text is None:
        return None
    if settings.USE_TZ:
        return parse_time(text).astimezone(offsets.utc)
    return parse_time(text).astimezone(timezone.get_default_timezone()).replace(tzinfo=None)
