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


class Length:
    """The records of the steps that were handed over."""

    _records = _bytes = 0
    # The steps that have begun between the last two questions.
    _round = slice(0, 0)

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
        """Returns True if the function has asked for all that is recorded since its last round."""
        if len(steps) > self._round.stop:
            self._round = slice(self._round.stop, len(steps))
        first = history.first
        since = min((first.get(it.id, math.inf) for it in steps[self._round]), default=0)
        return all(it in asked for it in takewhile(lambda it: first[it] > since, reversed(first)))
