"""Builds rows, and checks them first: the cluster could reject one only after its commit."""

from __future__ import annotations

import json
import re
import uuid
from datetime import datetime, timedelta, timezone
from functools import partial
from typing import TYPE_CHECKING, Any

from ferry_queue.app.options import check_values
from ferry_queue.options import timestamp
from ferry_queue.relay.rows import OutboxRow
from ferry_queue.running import tracing
from ferry_queue.transport.attempt import Request
from ferry_queue.transport.documents import depth, encode

if TYPE_CHECKING:
    from ferry_queue.app.steps import Plan, Step

LABEL = "outbox"
# Limits of the cluster.
BODY_BYTES_MAX = 4 << 20
PAYLOAD_BYTES_MAX = 1 << 20
FAILURE_PAYLOAD_BYTES_MAX = 4 << 10
NAME_BYTES_MAX = 256
LABEL_KEY_BYTES_MAX = 128
LABELS_MAX = 64
DEPTH_MAX = 64
STEPS_MAX = 20_000
LOCKS_MAX = 100
DEPENDENCIES_MAX = 100
WORKFLOW_DEPENDENCIES_MAX = 100_000
DURATION_MAX = timedelta(days=3_650)
# The defaults of a backoff.
RETRY = {"initial_ms": 1_000, "max_ms": 3_600_000}
TIME = re.compile(
    r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:[0-5]\d)", re.IGNORECASE
)


def row_of(plan: Plan, is_workflow: bool) -> OutboxRow:
    """Returns the row for a workflow, or else for the only step of a plan."""
    check(plan)
    row_id, first = str(uuid.uuid4()), plan.steps[0]
    fields = partial(fields_of, row_id, datetime.now(timezone.utc))
    body = plan.encode(fields) if is_workflow else first.encode(**fields(first))
    codec, request = first.task.app._producer.cluster.codec, Request("POST", "", body)
    codec.encode(request)
    document = json.loads(body := request.content)
    for step, task in zip(plan.steps, document.get("tasks", [document]), strict=True):
        check_size(f"the arguments of {step.task.name}", encode(task["payload"]), PAYLOAD_BYTES_MAX)
    if handler := is_workflow and document.get("on_failure"):
        check_size("the call in on_failure", handler["payload_json"], FAILURE_PAYLOAD_BYTES_MAX)
    check_size("a row", body, BODY_BYTES_MAX)
    if depth(document) > DEPTH_MAX:
        raise ValueError(f"a row has at most {DEPTH_MAX} levels of nesting")
    if is_workflow:
        check_workflow(document["tasks"])
    elif len(document.get("depends_on", ())) > DEPENDENCIES_MAX:
        raise ValueError(f"a task has at most {DEPENDENCIES_MAX} dependencies")
    with tracing.sending(plan.name, first.task.queue, len(plan.steps) * is_workflow) as send:
        return {
            "id": row_id,
            "queue": None if is_workflow else codec.prefix + first.task.queue,
            "body": body.decode(),
            "traceparent": send.headers.get("traceparent"),
        }


def fields_of(row_id: str, now: datetime, step: Step[Any]) -> dict[str, Any]:
    """Returns the fields in which a task of a row differs from one that is enqueued at once."""
    fields: dict[str, Any] = {"labels": {**step.task.fields.get("labels", {}), LABEL: row_id}}
    if delay := step.task.fields.get("delay_ms"):
        fields.update(delay_ms=None, run_at=timestamp(now + timedelta(milliseconds=delay)))
    return fields


def check(plan: Plan) -> None:
    """Raises ValueError or TypeError for an option or a size that cannot work."""
    if plan.idempotency_key is not None:
        raise ValueError("the id of a row is its idempotency key: use `unique` instead")
    if len(plan.steps) > STEPS_MAX:
        raise ValueError(f"a workflow has at most {STEPS_MAX:,} steps, not {len(plan.steps):,}")
    check_size("the name", plan.name)
    for step in plan.steps:
        check_step(step)


def check_step(step: Step[Any]) -> None:
    """See `check`."""
    settings, fields = step.task.settings, step.task.fields
    check_values(settings)
    if "run_at" in fields and fields.get("delay_ms"):
        raise ValueError("`delay` and `run_at` exclude each other")
    if "run_at" in fields:
        check_run_at(fields["run_at"])
    for name in ("key", "unique"):
        if settings.get(name) is not None:
            check_size(name, settings.get(name))
    check_times(fields)
    if len(fields.get("locks", ())) > LOCKS_MAX:
        raise ValueError(f"a task has at most {LOCKS_MAX} locks")
    for lock in fields.get("locks", ()):
        check_size("a lock", lock)
    labels = fields.get("labels", {})
    if len({*labels, LABEL}) > LABELS_MAX:
        raise ValueError(f"a task has at most {LABELS_MAX} labels, including `{LABEL}`")
    for key, value in labels.items():
        check_size("the key of a label", key, LABEL_KEY_BYTES_MAX)
        check_size(f"the label {key}", value, least=0)


def check_times(fields: dict[str, Any]) -> None:
    """See `check`."""
    unique, retry = fields.get("unique", {}), {**RETRY, **fields.get("retry", {})}
    if "max_delay_ms" in unique and unique.get("on_conflict") != "replace":
        raise ValueError('`max_delay` needs on_conflict="replace"')
    if retry["initial_ms"] > retry["max_ms"]:
        raise ValueError("the `delay` of a retry, by default a second, exceeds its `max_delay`")
    durations = [fields.get(name) for name in ("delay_ms", "ttl_ms", "time_limit_ms")]
    durations += [unique.get("until"), unique.get("max_delay_ms"), retry["max_ms"]]
    if max(it or 0 for it in durations) > DURATION_MAX.total_seconds() * 1000:
        raise ValueError("a duration is at most ten years")


def check_run_at(text: str) -> None:
    """See `check`."""
    if not (match := TIME.fullmatch(str(text))):
        raise ValueError(f"run_at must be a time with its zone, not {text!r}")
    # Python 3.14 reads this hour, unlike the nodes.
    if text[11:13] == "24":
        raise ValueError("the hour of run_at must be in 0..23")
    # A datetime has no leap seconds, and Python 3.10 reads neither Z nor every fraction.
    local, zone = re.sub(":60$", ":59", text[:19]), match[2].upper().replace("Z", "+00:00")
    latest = datetime.now(timezone.utc) + DURATION_MAX
    if not 0 <= datetime.fromisoformat(local + zone).timestamp() <= latest.timestamp():
        raise ValueError("run_at is at most ten years ahead, and not before 1970")


def check_workflow(tasks: list[dict[str, Any]]) -> None:
    """Raises ValueError for tasks that cannot form a workflow."""
    if sum(len(it["depends_on"]) for it in tasks) > WORKFLOW_DEPENDENCIES_MAX:
        raise ValueError(f"a workflow has at most {WORKFLOW_DEPENDENCIES_MAX:,} dependencies")
    owners = [it for it in tasks if "unique" in it]
    if any(it["unique"].get("on_conflict", "reject") != "reject" for it in owners):
        raise ValueError('on_conflict must be "reject" in a workflow')
    if len({(it["queue"], it["unique"]["key"]) for it in owners}) < len(owners):
        raise ValueError("two steps of a workflow have the same unique key in one queue")


def check_size(subject: str, text: object, most: int = NAME_BYTES_MAX, least: int = 1) -> None:
    """Raises ValueError for a text that is too long or too short."""
    content = text.encode() if isinstance(text, str) else text
    if not isinstance(content, bytes):
        raise TypeError(f"{subject} must be a str, not {type(text).__name__}")
    if not least <= len(content) <= most:
        raise ValueError(f"{subject} must have {least} to {most:,} bytes, not {len(content):,}")
