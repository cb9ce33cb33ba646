"""Ends an attempt whose request the cluster has refused."""

from __future__ import annotations

from ferry_queue.durable.scheduler import Scheduler
from ferry_queue.errors import (
    FerryError,
    LeaseLost,
    NonRetryableError,
    Snooze,
    ValueDamaged,
    ValueUnavailable,
)
from ferry_queue.running.attempt import Attempt

NEVER_ACCEPTED = ("precondition_failed", "invalid_argument", "malformed_json", "body_too_large")


class LeaseRefused(Snooze):
    """Ends a function because the cluster does not accept its lease."""


def refused(scheduler: Scheduler, attempt: Attempt, error: FerryError) -> None:
    """Ends the attempt after a request of a step has failed."""
    reason = f"the cluster has refused a step: {error}"
    if attempt.is_interrupted:
        scheduler.end(Snooze(0))
    elif isinstance(error, LeaseLost):
        scheduler.end(LeaseRefused(0))
    elif isinstance(error, (ValueUnavailable, ValueDamaged)):
        scheduler.end(error)
    else:
        code = getattr(error, "code", "")
        # Another worker may have the permission, or this one may get it.
        attempt.is_declined |= code == "forbidden"
        scheduler.end((NonRetryableError if code in NEVER_ACCEPTED else FerryError)(reason))
