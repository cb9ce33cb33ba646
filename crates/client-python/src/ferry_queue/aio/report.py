"""Lets a function report its progress and its log while a worker runs it."""

from __future__ import annotations

import logging
from typing import Any

from ferry_queue.running.attempt import current
from ferry_queue.running.report import checked_progress


def report_progress(progress: Any) -> None:
    """Reports the progress of the running task, which `ferry tasks show` prints.

    The progress is any JSON value of up to 1 KiB. Raises TypeError or ValueError for other values.
    Does nothing if the function was not called by a worker.
    """
    copy, attempt = checked_progress(progress), current.get()
    if attempt is not None:
        attempt.report.set_progress(copy)


class TaskLogHandler(logging.Handler):
    """Adds log records to the log of the running task, which `ferry tasks show` prints.

    Records from outside of tasks are ignored.
    """

    def emit(self, record: logging.LogRecord) -> None:
        """Adds a formatted record."""
        attempt = current.get()
        if attempt is None:
            return
        try:
            for line in self.format(record).splitlines():
                attempt.report.add_line(line)
        except Exception:
            self.handleError(record)
