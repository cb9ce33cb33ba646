"""Advises a function to start over, alike in each pass and never before its last record."""

from __future__ import annotations

import math
from collections.abc import Container, Sequence

from ferry_queue.durable.history import History
from ferry_queue.durable.records import StepId
from ferry_queue.durable.step import Step

# A job should start over when its steps have more records or bytes.
RECORDS_ADVISED = 500
BYTES_ADVISED = 1 << 20


class Length:
    """The records of the steps that were handed over."""

    _records = _bytes = 0
    # The index of the last step that earlier passes have recorded.
    newest: int | None = None

    @property
    def is_long(self) -> bool:
        """True above one of the advised sizes."""
        return self._records > RECORDS_ADVISED or self._bytes > BYTES_ADVISED

    def add(self, records: int, size: int = 0) -> None:
        """Counts the records of a step, and the bytes of their values."""
        self._records += records
        self._bytes += size

    def has_caught_up(
        self, steps: Sequence[Step], history: History, asked: Container[StepId]
    ) -> bool:
        """Returns True if no name has records ahead, and one has reached the newest step."""
        first, newest = history.first, self.newest
        following = (it.id._replace(occurrence=it.id.occurrence + 1) for it in reversed(steps))
        if any(it in first and it not in asked for it in following):
            return False
        return newest is None or any(
            first.get(it.id._replace(occurrence=0), math.inf)
            <= newest
            <= first.get(it.id, math.inf)
            for it in steps
        )
