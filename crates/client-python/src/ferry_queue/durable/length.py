"""Advises a function to start over. The steps between two of its questions are a round."""

from __future__ import annotations

import math
from collections.abc import Container
from dataclasses import dataclass

from ferry_queue.durable.history import History, LastRound
from ferry_queue.durable.records import StepId

# A job should start over when its steps have more records or bytes.
RECORDS_ADVISED = 500
BYTES_ADVISED = 1 << 20


@dataclass
class Round:
    """The steps that were handed over between two questions."""

    first: StepId
    last: StepId
    # The totals of the earlier rounds.
    records_before: int
    bytes_before: int
    # The lowest index of its records.
    oldest: float = math.inf


class Length:
    """The records of the steps that were handed over."""

    is_advised = _is_in_round = False
    _records = _bytes = 0
    # The number of those ends of the recorded last round that were handed over.
    _ends_seen = 0
    # The recorded steps, up to the newest one that the function has not asked for.
    _ahead: list[StepId] | None = None

    def __init__(self, history: History, asked: Container[StepId]) -> None:
        self._history = history
        self._asked = asked
        self._rounds: list[Round] = []

    def add(self, step: StepId, records: int, size: int = 0) -> None:
        """Counts the records of a step, and the bytes of their values."""
        if not self._is_in_round:
            self._rounds.append(Round(step, step, self._records, self._bytes))
        self._is_in_round, current = True, self._rounds[-1]
        current.last = step
        current.oldest = min(current.oldest, self._history.first.get(step, math.inf))
        self._records += records
        self._bytes += size
        if recorded := self._history.last_round:
            self._ends_seen += (step == recorded.first) + (step == recorded.last)

    def end_round(self) -> LastRound | None:
        """Updates `is_advised`. Returns the round if it must be recorded as the last."""
        self._is_in_round, number = False, len(self._rounds)
        if recorded := self._history.last_round:
            # A deploy can change any one of the three marks.
            self.is_advised |= self._ends_seen + (number == recorded.number) >= 2
        if self.is_advised or not self._is_due():
            return None
        self.is_advised = True
        return LastRound(number, self._rounds[-1].first, self._rounds[-1].last)

    def _is_due(self) -> bool:
        """Counts only the rounds after all records that the function may still need."""
        if not self._rounds or not self._is_long_since(self._rounds[0]):
            return False
        if self._ahead is None:
            self._ahead = list(self._history.first)
        while self._ahead and self._ahead[-1] in self._asked:
            self._ahead.pop()
        needed = self._history.first[self._ahead[-1]] if self._ahead else -1
        stops = (
            it for it in reversed(self._rounds) if it.oldest < needed or self._is_long_since(it)
        )
        return next(stops).oldest > needed

    def _is_long_since(self, start: Round) -> bool:
        return (
            self._records - start.records_before > RECORDS_ADVISED
            or self._bytes - start.bytes_before > BYTES_ADVISED
        )
