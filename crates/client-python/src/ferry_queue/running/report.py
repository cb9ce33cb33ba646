"""The progress and the log of an attempt."""

from __future__ import annotations

import json
from typing import Any

from ferry_queue.transport.documents import depth, encode_strictly, repair

PROGRESS_BYTES_MAX = 1024
# The cluster accepts 64 levels in a request, which adds some of its own.
PROGRESS_DEPTH_MAX = 58
# Longer logs lose their oldest lines.
LOG_LINES_MAX = 100
LOG_BYTES_MAX = 8192


class Report:
    """The report of one task. Workers send it when they extend or settle the lease."""

    def __init__(self) -> None:
        # True if something was reported since the last request.
        self.is_new = False
        self._progress: Any = None
        # Replaced by each new line, because another thread may read it.
        self._log: list[str] = []
        self._earlier: dict[str, Any] = {}

    def set_progress(self, progress: Any, job: str = "") -> None:
        """Replaces the progress with the result of `checked_progress`. A batch needs `job`."""
        self._progress = progress
        self.is_new = True

    def add_line(self, line: str) -> None:
        """Adds a line to the log."""
        self._log = last_lines([*self._log, repair(line)[:LOG_BYTES_MAX]])
        self.is_new = True

    def continue_from(self, earlier: dict[str, Any]) -> None:
        """Keeps the report of an earlier lease, which the cluster replaces with this one."""
        self._earlier = earlier

    def fields(self) -> dict[str, Any]:
        """Returns the field `report` of a request, or nothing if there is no report."""
        report: dict[str, Any] = {}
        progress = self._earlier.get("progress") if self._progress is None else self._progress
        if progress is not None:
            report["progress"] = progress
        if log := [*self._earlier.get("log", ()), *self._log]:
            report["log"] = last_lines(log)
        return {"report": report} if report else {}


def last_lines(log: list[str]) -> list[str]:
    """Returns the end of a log that fits into a report."""
    log = log[-LOG_LINES_MAX:]
    while sum(map(len, log)) > LOG_BYTES_MAX:
        del log[0]
    return log


def checked_progress(progress: Any) -> Any:
    """Returns a copy of a progress; raises TypeError or ValueError if it cannot be stored."""
    encoded = encode_strictly(progress)
    if len(encoded) > PROGRESS_BYTES_MAX:
        raise ValueError(
            f"progress must have at most {PROGRESS_BYTES_MAX} bytes, not {len(encoded)}"
        )
    copy = json.loads(encoded)
    if depth(copy) > PROGRESS_DEPTH_MAX:
        raise ValueError(f"progress must have at most {PROGRESS_DEPTH_MAX} levels")
    return copy
