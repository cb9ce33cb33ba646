"""Enqueued calls, whose results any process can fetch."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import operator
from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from ferry_queue.aio import streams
from ferry_queue.aio.functions import Arguments
from ferry_queue.aio.queue_state import is_finished
from ferry_queue.app.context import parse_time
from ferry_queue.app.hints import no_attribute
from ferry_queue.app.producer import Producer, Records
from ferry_queue.app.results import select
from ferry_queue.app.updates import AsyncUpdates, JobUpdate, Updates
from ferry_queue.durable.results import Enqueued
from ferry_queue.errors import TaskCancelled
from ferry_queue.options import Duration
from ferry_queue.running.attempt import decode_payload
from ferry_queue.running.exceptions import decode_error
from ferry_queue.transport.cluster import Operation
from ferry_queue.transport.documents import result_of
from ferry_queue.transport.streams import follow
from ferry_queue.values.unset import without_notes

if TYPE_CHECKING:
    from ferry_queue.app.task import TaskFunction

R = TypeVar("R")


@dataclasses.dataclass(frozen=True, kw_only=True)
class JobStatus(Generic[R]):
    """A job at one moment."""

    id: str
    name: str
    """The name of its task."""
    state: str
    """`scheduled`, `blocked`, `ready`, `leased` or `retrying`; `stalled` while its workflow waits
    for the retry of a dead step; and at its end `succeeded`, `dead`, `cancelled` or `expired`."""
    finished: bool
    attempt: int
    progress: Any
    """The last value that the function has reported."""
    result: R | None
    error: str | None
    """The first line of the error of the last failed attempt, unless the job has succeeded.
    While the job is stalled, that of the dead step."""
    workflow: str | None
    """The id of its workflow."""
    enqueued_at: datetime
    started_at: datetime | None
    finished_at: datetime | None
    queue: str = ""
    args: Sequence[Any] = dataclasses.field(default=(), hash=False)
    """The positional arguments, as JSON values."""
    kwargs: Mapping[str, Any] = dataclasses.field(default_factory=dict, hash=False)
    children: int = 0
    """The number of children that it has started."""
    unfinished_children: int = 0


class Job(Enqueued, Generic[R]):
    """An enqueued call. Its methods raise JobNotFound if the cluster does not have it (any more).

    Each method has a form for asyncio whose name begins with `a`.
    """

    def __init__(
        self, producer: Producer, task_id: str, task: TaskFunction[Any, R] | None = None
    ) -> None:
        self.id = task_id
        self._producer = producer
        self._task = task
        # The time of the cluster, if this process has enqueued the job alone.
        self._enqueued_at: str | None = None

    def __repr__(self) -> str:
        return f"<job {self.id}>"

    # Hidden from type checkers, which would accept any attribute.
    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            raise no_attribute(self, name)

    @property
    def task_id(self) -> str:
        """Equals `id`, and lets a job appear in `depends_on`."""
        return self.id

    def result(self, timeout: Duration | None = None) -> R:
        """Waits until the job has finished. Returns its result, or raises its exception.

        A failed attempt that is retried does not end the wait. Raises TimeoutError after `timeout`,
        TaskCancelled, or the exception of the dead step that holds up the job's workflow.
        """
        return self._unwrap(self._producer.run(self._producer.wait(self.id, timeout), timeout))

    async def aresult(self, timeout: Duration | None = None) -> R:
        """See `result`."""
        wait = self._producer.wait(self.id, timeout)
        return self._unwrap(await self._producer.arun(wait, timeout))

    def status(self) -> JobStatus[R]:
        """Returns the state, progress and result without waiting."""
        return self._producer.run(self._status())

    async def astatus(self) -> JobStatus[R]:
        """See `status`."""
        return await self._producer.arun(self._status())

    def watch(self, after: str | int | None = None) -> Iterator[JobUpdate[R]]:
        """Yields the status, the steps and the output as they change, until the job ends or stalls.

        `after` is the `id` of an earlier update, or the number of a chunk. If a node fails,
        another one continues without a gap.
        """
        updates = Updates(self.id, after, self._status_of)
        with self._producer.naming_missing_job(self.id):
            if (events := self._producer.captured_events(self.id, after)) is not None:
                yield from filter(None, (updates.of_event(*it) for it in events))
                return
            with contextlib.closing(follow(self._producer.cluster, updates.request)) as lines:
                while not updates.has_ended:
                    opening = updates.of_line(next(lines), self._producer)
                    if update := self._producer.run(opening):
                        yield update

    def awatch(self, after: str | int | None = None) -> AsyncUpdates[R]:
        """See `watch`. After a timeout or an error, the next `anext` continues."""
        updates = Updates(self.id, after, self._status_of)
        return AsyncUpdates(updates, self._awatch)

    async def _awatch(self, updates: Updates[R]) -> AsyncGenerator[JobUpdate[R], None]:
        after = updates.last_id
        with self._producer.naming_missing_job(self.id):
            if (events := self._producer.captured_events(self.id, after)) is not None:
                for known in filter(None, (updates.of_event(*it) for it in events)):
                    yield known
                return
            lines = streams.follow(self._producer.client(), updates.request)
            async with contextlib.aclosing(lines):
                while not updates.has_ended:
                    opening = updates.of_line(await anext(lines), self._producer)
                    if update := await self._producer.arun(opening):
                        yield update

    def cancel(self) -> bool:
        """Cancels the job, even if it is running, and the rest of its workflow.

        Returns False if the job has finished already.
        """
        return self._producer.run(self._producer.cancel(self.id))

    async def acancel(self) -> bool:
        """See `cancel`."""
        return await self._producer.arun(self._producer.cancel(self.id))

    def retry(
        self, *, from_step: str | None = None, occurrence: int = 0, records: Records | None = None
    ) -> bool:
        """Runs the job again if it is dead, or else the dead steps of its workflow.

        Returns False if nothing was dead. With `from_step`, this job forgets the records from
        that use of a durable step on. If a failure handler may have reversed its work, raises
        RequestRejected unless `records` says whether to "keep" or to "discard" them.
        """
        return self._producer.run(self._producer.retry(self.id, from_step, occurrence, records))

    async def aretry(
        self, *, from_step: str | None = None, occurrence: int = 0, records: Records | None = None
    ) -> bool:
        """See `retry`."""
        retry = self._producer.retry(self.id, from_step, occurrence, records)
        return await self._producer.arun(retry)

    def signal(self, name: str, value: Any = None, *, idempotency_key: str | None = None) -> bool:
        """Sends a JSON value to a present or later `wait` of the job.

        Returns False if the job has ended. A dead job keeps the signal for its retry.
        Repeats with an `idempotency_key` count once, by default for ten minutes.
        """
        return self._producer.run(self._producer.signal(self.id, name, value, idempotency_key))

    async def asignal(
        self, name: str, value: Any = None, *, idempotency_key: str | None = None
    ) -> bool:
        """See `signal`."""
        return await self._producer.arun(
            self._producer.signal(self.id, name, value, idempotency_key)
        )

    def _unwrap(self, document: dict[str, Any]) -> R:
        if document["state"] == "cancelled":
            raise TaskCancelled(f"job {self.id} was cancelled")
        if document["state"] != "succeeded":
            raise decode_error(document)
        # A process that does not know the task gets JSON values.
        task = self._task or self._producer.tasks.get(document.get("type", ""))
        value = result_of(document)
        result: R = without_notes(value) if task is None else task.signature().result.load(value)
        return result

    def _status(self) -> Operation[JobStatus[R]]:
        document = yield from self._producer.document(self.id)
        return self._status_of((yield from self._producer.fetch(document)))

    def _status_of(self, document: dict[str, Any]) -> JobStatus[R]:
        has_succeeded, (args, kwargs) = document["state"] == "succeeded", arguments_in(document)
        error = None if has_succeeded else document.get("last_error")
        started_at, finished_at = document.get("started_at"), document.get("finished_at")
        return JobStatus(
            id=self.id,
            queue=document["queue"],
            args=args,
            kwargs=kwargs,
            children=document.get("children", 0),
            unfinished_children=document.get("unfinished_children", 0),
            name=document.get("type", ""),
            state="stalled" if "stalled_by" in document else document["state"],
            finished=is_finished(document),
            attempt=document["attempt"],
            progress=document.get("report", {}).get("progress"),
            result=self._unwrap(document) if has_succeeded else None,
            error=error and error.partition("\n")[0],
            workflow=document.get("workflow"),
            enqueued_at=parse_time(document["enqueued_at"]),
            started_at=started_at and parse_time(started_at),
            finished_at=finished_at and parse_time(finished_at),
        )


def arguments_in(task: dict[str, Any]) -> tuple[Sequence[Any], Mapping[str, Any]]:
    """Returns the arguments of a job as JSON values, without the results of earlier steps."""
    payload = without_notes(decode_payload(task))
    if "workflow" in task and isinstance(payload, dict) and {"args", "kwargs"} < payload.keys():
        payload = {"args": payload["args"], "kwargs": payload["kwargs"]}
    arguments = Arguments.from_payload(payload)
    return tuple(arguments.args), arguments.kwargs


class GroupJob(Generic[R]):
    """An enqueued group. `id` is that of its workflow, and `jobs` has a job for each step."""

    def __init__(self, producer: Producer, workflow: str, jobs: list[Job[R]]) -> None:
        self.id = workflow
        self.jobs = jobs
        self._producer = producer

    def results(self, timeout: Duration | None = None) -> Iterator[R]:
        """Waits until no step can run, then yields the results in order, reading them in pages.

        Raises like `Job.result` when it comes to a job that has not succeeded.
        """
        self._producer.run(self._producer.wait_for_workflow(self.id, timeout), timeout)
        return self._read()

    def result(self, timeout: Duration | None = None) -> list[R]:
        """Returns `results` as a list."""
        return list(self.results(timeout))

    async def aresult(self, timeout: Duration | None = None) -> list[R]:
        """Returns the results like `result`, from asyncio."""
        await self._producer.arun(self._producer.wait_for_workflow(self.id, timeout), timeout)
        return await asyncio.to_thread(list, self._read())

    def _read(self) -> Iterator[R]:
        items = self._producer.results("workflows", self.id)
        found = select(items, [job.id for job in self.jobs], operator.itemgetter("id"))
        for job, item in zip(self.jobs, found, strict=True):
            yield job._unwrap(item) if item and item["state"] == "succeeded" else job.result(0)
