"""Advises a function to start over, alike in each pass and never before its last record."""

from __future__ import annotations

import math
from collections.abc import Container, Sequence
from itertools import takewhile

from ferry_queue.durable.history import History
from ferry_queue.durable.records import StepId
from ferry_queue.durable.step import Step

# A job should start over when its steps have more records or bytes.
RECORDS_ADVISED = 500
BYTES_ADVISED = 1 << 20
# A round ends with a question. A loop may have several, some with only new steps.
ROUNDS = 4


class Length:
    """The records of the steps that were handed over."""

    _records = _bytes = 0
    _begun = 0
    # The oldest record of each of the last rounds.
    _oldest: tuple[float, ...] = (-1,)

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
        """Returns True if the function has asked for all records since its last rounds began."""
        first = history.first
        if new := steps[self._begun :]:
            oldest = min(first.get(it.id, math.inf) for it in new)
            self._begun, self._oldest = len(steps), (oldest, *self._oldest)[:ROUNDS]
        since = min(self._oldest)
        return all(it in asked for it in takewhile(lambda it: first[it] > since, reversed(first)))
