"""The attempt that a function runs in."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from ferry_queue.running.attempt import Attempt
from ferry_queue.running.report import Report, checked_progress


class Context:
    """The running attempt. A task gets it if its first parameter is annotated with this class."""

    def __init__(self, attempt: Attempt) -> None:
        task = attempt.task
        self._attempt = attempt
        self.id: str = task["id"]
        """The id of the job, which is the same in all attempts."""
        self.name: str = task["type"]
        """The name of the task."""
        self.queue: str = task["queue"]
        self.attempt: int = task["attempt"]
        """The number of this attempt, counted from 1."""
        self.token: int = task["lease"]["token"]
        """The fencing token: every later attempt, at any task, has a larger one."""
        self.labels: dict[str, str] = task.get("labels", {})

    @classmethod
    def without_worker(cls, name: str, queue: str) -> Context:
        """Returns the context of a function that is called directly. Its id is empty."""
        task = {"id": "", "type": name, "queue": queue, "attempt": 1, "lease": {"token": 0}}
        return cls(Attempt(task, Report()))

    @property
    def cancelled(self) -> bool:
        """True once the function should stop, because its outcome would be discarded.

        The job was cancelled, its time limit or lease has ended, or the worker must stop now.
        """
        is_interrupted = self._attempt.is_interrupted
        self._attempt.has_noticed |= is_interrupted
        return is_interrupted

    @property
    def scheduled_for(self) -> datetime | None:
        """The time of the firing, if a schedule has enqueued the job."""
        firing = self._attempt.task.get("firing")
        return None if firing is None else parse_time(firing["at"])

    def progress(self, progress: Any) -> None:
        """Reports the progress: any JSON value of up to 1 KiB. `Job.status` returns it."""
        self._attempt.report.set_progress(checked_progress(progress))


def parse_time(text: str) -> datetime:
    """Returns a time of the HTTP API."""
    return datetime.fromisoformat(text.replace("Z", "+00:00"))
