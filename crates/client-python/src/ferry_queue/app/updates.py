"""The updates of a job that is watched."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import AsyncGenerator, Callable
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from ferry_queue.app.producer import Producer
from ferry_queue.errors import FerryError, JobNotFound
from ferry_queue.transport.attempt import Request
from ferry_queue.transport.cluster import Operation
from ferry_queue.transport.documents import check_opened, decode

if TYPE_CHECKING:
    from ferry_queue.app.job import JobStatus

R = TypeVar("R")


@dataclasses.dataclass(frozen=True, kw_only=True)
class Chunk:
    """A value that the job has passed to `emit`."""

    number: int
    """Counts from 1, across all attempts."""
    attempt: int
    token: int
    """The token of the lease. Unlike `attempt`, it changes whenever a worker starts the job."""
    value: Any
    step: str | None = None
    """The name of the `run` that has emitted it."""
    occurrence: int = 0
    part: str = ""
    """Identifies that run, or the code between two steps."""
    try_id: str = ""
    """Changes when that part runs again. Its earlier chunks are then outdated."""


@dataclasses.dataclass(frozen=True, kw_only=True)
class StepStatus:
    """A durable step at one moment."""

    name: str
    occurrence: int
    state: str
    """`running`, `waiting`, `succeeded`, `failed` or `interrupted`."""
    error: str | None


@dataclasses.dataclass(frozen=True, kw_only=True)
class JobUpdate(Generic[R]):
    """News of a job. One of the fields after `id` is set."""

    id: str
    """Pass it as `after` to continue from here, in any process."""
    status: JobStatus[R] | None = None
    step: StepStatus | None = None
    chunk: Chunk | None = None
    gap: range | None = None
    """The numbers of chunks that were dropped."""


class Updates(Generic[R]):
    """Turns the lines of streams into updates, and remembers where the next stream begins."""

    def __init__(
        self, job: str, after: str | int | None, status: Callable[[dict[str, Any]], JobStatus[R]]
    ) -> None:
        self.has_ended = False
        self._job = job
        self.last_id = self._next_id = str(after or 0)
        self._status = status
        self._payload: dict[str, Any] = {}

    def request(self) -> Request:
        """Returns the request for the rest."""
        return Request.read("tasks", self._job, "watch", query={"after": self.last_id})

    def of_line(self, line: bytes, producer: Producer) -> Operation[JobUpdate[R] | None]:
        """Returns the update that a line completes."""
        name, _, value = line.partition(b":")
        if name == b"id":
            self._next_id = value.strip().decode()
        if name != b"data":
            return None
        check_opened(event := producer.cluster.codec.decode(value, decode(value)))
        yield from producer.fetch(event.get("task", {}))
        return self.of_event(self._next_id, event)

    def of_event(self, event_id: str, event: dict[str, Any]) -> JobUpdate[R] | None:
        """Returns None for the events of later releases."""
        self.last_id, self.has_ended = event_id, event.get("end", False)
        news: dict[str, Any] = {}
        if event.get("removed"):
            detail = f"the job {self._job} was removed"
            raise JobNotFound({"status": 404, "code": "task_not_found", "detail": detail})
        if task := event.get("task"):
            # Only the first event of a stream has the payload.
            self._payload |= {it: task[it] for it in ("payload", "payload_base64") if it in task}
            news["status"] = self._status(self._payload | task)
        elif step := event.get("step"):
            step = {"occurrence": 0, "error": None} | step
            news["step"] = StepStatus(**{it: step[it] for it in StepStatus.__annotations__})
        elif chunk := event.get("chunk"):
            news["chunk"] = Chunk(**{it: chunk[it] for it in Chunk.__annotations__ if it in chunk})
        elif gap := event.get("gap"):
            news["gap"] = range(gap["first"], gap["last"] + 1)
        return JobUpdate(id=event_id, **news) if news else None


class AsyncUpdates(Generic[R]):
    """Iterates over updates. A generator would look finished after a cancelled wait."""

    def __init__(
        self, updates: Updates[R], read: Callable[[Updates[R]], AsyncGenerator[JobUpdate[R], None]]
    ) -> None:
        self._updates, self._read = updates, read
        self._stream = read(updates)

    def __aiter__(self) -> AsyncUpdates[R]:
        return self

    async def __anext__(self) -> JobUpdate[R]:
        try:
            return await anext(self._stream)
        except (asyncio.CancelledError, FerryError):
            self._stream = self._read(self._updates)
            raise

    async def aclose(self) -> None:
        """Closes the connection, and ends the updates."""
        self._updates.has_ended = True
        await self._stream.aclose()
