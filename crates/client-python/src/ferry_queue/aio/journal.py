"""Logs one record for each attempt of a worker."""

from __future__ import annotations

import contextlib
import logging
import time
from typing import Any

from ferry_queue.aio.client import Client
from ferry_queue.aio.lease import Lease
from ferry_queue.aio.queue_state import WAITING
from ferry_queue.errors import FerryError
from ferry_queue.escape import escape_record
from ferry_queue.running.outcome import Outcome

# Text for the log, by the state of a task after a failed attempt.
NACK_OUTCOMES = {"dead": "no attempts left", **dict.fromkeys(WAITING, "it will be retried")}
# Seconds for which the `max_attempts` of a queue is remembered.
SETTINGS_AGE_MAX = 10.0

log = logging.getLogger("ferry_queue.worker")


class Journal:
    """The log of a worker."""

    def __init__(self, client: Client, success_level: int = logging.DEBUG) -> None:
        self._client = client
        self._success_level = success_level
        # The `max_attempts` of queues, each with the time at which it was read.
        self._limits: dict[str, tuple[int, float]] = {}

    def succeeded(self, lease: Lease) -> None:
        """Logs an ack."""
        if log.isEnabledFor(self._success_level):
            seconds = time.monotonic() - lease.received_at
            log.log(self._success_level, "task %s succeeded in %.3f s", title(lease), seconds)

    def lost(self, lease: Lease, *, runs_on: bool = False) -> None:
        """Logs an attempt whose outcome is discarded."""
        note = "; its function cannot be stopped, and keeps its slot until it ends" * runs_on
        log.warning("task %s %s%s", title(lease), lease.loss, note)

    async def settled(self, lease: Lease, outcome: Outcome, state: str | FerryError) -> None:
        """Logs an outcome, with the new state of the task or the reason why it is unknown."""
        if outcome.action == "nack":
            await self._failed(lease, outcome, state)
        elif isinstance(state, FerryError):
            log.warning("cannot settle task %s: %s", title(lease), state)
        elif outcome.action == "ack":
            self.succeeded(lease)
        elif delay := outcome.fields["delay_ms"]:
            log.info("task %s runs again in %s seconds", title(lease), delay / 1000)
        else:
            log.warning("released task %s before it finished", title(lease))

    async def _failed(self, lease: Lease, outcome: Outcome, state: str | FerryError) -> None:
        task, level = lease.task, logging.ERROR if state == "dead" else logging.WARNING
        if isinstance(state, FerryError):
            consequence, limit = f"cannot report this to the cluster: {state}", None
        elif outcome.fields["dead"]:
            consequence, limit = "it is not retried", None
        else:
            consequence = NACK_OUTCOMES.get(state, f"its state is {state}")
            limit = await self._max_attempts(task)
        if isinstance(lease.payload, dict) and lease.payload.get("retry") is False:
            # The caller gets the exception, so the log needs no warning.
            level = logging.INFO
        number = task["attempt"] - task.get("lost_leases", 0)
        attempt = f"attempt {number}" + (f" of {limit}" if limit else "")
        if outcome.error is None:
            # Without the first and the last line of an error with a traceback.
            lines = outcome.fields["error"].split("\n")
            consequence += "\n" + "\n".join(lines[1:-1]) if lines[2:] else f": {lines[0]}"
            consequence = escape_record(consequence)
        # Formatting an exception calls methods that its class defines.
        with contextlib.suppress(BaseException):
            message = "task %s failed, %s; %s"
            log.log(level, message, title(lease), attempt, consequence, exc_info=triple(outcome))

    async def _max_attempts(self, task: dict[str, Any]) -> int | None:
        """Returns the maximum number of attempts: 0 if unlimited, None if it cannot be read."""
        limit: int | None = task.get("max_attempts")
        if limit is not None:
            return limit
        limit, read_at = self._limits.get(task["queue"], (None, 0.0))
        if limit is None or time.monotonic() - read_at > SETTINGS_AGE_MAX:
            with contextlib.suppress(FerryError):
                answer = await self._client.read("queues", task["queue"])
                limit = int(answer.document["settings"]["max_attempts"])
                self._limits[task["queue"]] = limit, time.monotonic()
        return limit


def title(lease: Lease) -> str:
    """Returns the id and the type of a task. A producer cannot add lines to the log."""
    name: str = lease.task.get("type", "no type")
    return f"{lease.task['id']} ({name if name.isprintable() else ascii(name)})"


def triple(outcome: Outcome) -> Any:
    """Returns the exception of an outcome for `logging`, which would ignore one that is false."""
    error = outcome.error
    return None if error is None else (type(error), error, error.__traceback__)
