"""The rows of the outbox table."""

from __future__ import annotations

from typing import TypedDict


class OutboxRow(TypedDict):
    """The columns of a new row in the table of `ferry relay`."""

    id: str
    queue: str | None
    """None for a workflow."""
    body: str
    """JSON, which must not be encoded again."""
    traceparent: str | None
