"""The options and the result of a scheduled task, as seen by its producer."""

from __future__ import annotations

import asyncio
import dataclasses
import warnings
from collections.abc import Callable, Generator, Mapping, Sequence
from typing import Any

from ferry_queue.aio.client import Client
from ferry_queue.aio.functions import Arguments, decode_error
from ferry_queue.aio.queue_state import WAITING
from ferry_queue.errors import RequestRejected


@dataclasses.dataclass(frozen=True)
class TaskOptions:
    """Options of a task. None stands for the default, which can be a setting of the queue."""

    priority: int | None = None
    """From 0 (lowest) to 9 (highest)."""
    delay: float | None = None
    """Seconds until the task may run."""
    run_at: str | None = None
    """Earliest start, in RFC 3339 format."""
    ttl: float | None = None
    """Seconds after its due time at which the task expires if no worker has started it."""
    max_attempts: int | None = None
    """Number of failed attempts before the task is dead; 0 means no limit."""
    max_lost_leases: int | None = None
    """Number of lost workers before the task is dead; 0 means no limit."""
    time_limit: float | None = None
    """Seconds after which an attempt fails if its function still runs."""
    key: str | None = None
    """Tasks with the same key run one at a time, in order."""
    unique: str | None = None
    """Unique key. While an unfinished task of the queue has the same one, `on_conflict` applies."""
    on_conflict: str | None = None
    """`reject` (default) raises RequestRejected, `return` returns the existing task, and `replace`
    also replaces its arguments, priority and time, unless a worker has started it."""
    max_delay: float | None = None
    """With `replace`: seconds since its first enqueue by which the task can be postponed."""
    labels: dict[str, str] | None = None
    """Labels for searching and filtering."""
    locks: Sequence[str] | None = None
    """Names of locks. Only one running task can hold each lock, across all queues."""
    depends_on: Sequence[Any] | None = None
    """Tasks, futures or task ids that must succeed first."""
    resources: dict[str, int] | None = None
    """Resources that the task uses on its worker, such as `{"gpu": 1}`."""
    selector: dict[str, str] | None = None
    """Labels that the worker must have."""

    def fields(self) -> dict[str, Any]:
        """Returns the options as fields of the HTTP API."""
        fields = {field.name: getattr(self, field.name) for field in dataclasses.fields(self)}
        for name in ("delay", "ttl", "time_limit"):
            seconds = fields.pop(name)
            fields[f"{name}_ms"] = None if seconds is None else int(seconds * 1000)
        on_conflict, max_delay = fields.pop("on_conflict"), fields.pop("max_delay")
        if self.unique is not None:
            max_delay_ms = None if max_delay is None else int(max_delay * 1000)
            unique = {"key": self.unique, "on_conflict": on_conflict, "max_delay_ms": max_delay_ms}
            fields["unique"] = unique
        elif on_conflict is not None or max_delay is not None:
            raise ValueError("`on_conflict` and `max_delay` need `unique`")
        if self.depends_on is not None:
            fields["depends_on"] = [getattr(task, "task_id", task) for task in self.depends_on]
        return {name: value for name, value in fields.items() if value is not None}


class Task:
    """A scheduled task. `await` it to get the result of its function."""

    def __init__(self, client: Client, task_id: str, retry: bool = True) -> None:
        self.task_id = task_id
        self._retry = retry
        # Resolves to the task's document once the task has finished.
        self.finished: asyncio.Future[dict[str, Any]] = asyncio.get_running_loop().create_future()
        # Called when a worker starts an attempt.
        self.on_started: Callable[[], None] = lambda: None
        self._client = client

    def __await__(self) -> Generator[Any, None, Any]:
        return self.result().__await__()

    async def result(self, timeout: float | None = None) -> Any:
        """Returns the result of the function, or raises its exception.

        Raises CancelledError if the task was cancelled, and TimeoutError after `timeout` seconds.
        """
        try:
            document = await asyncio.wait_for(asyncio.shield(self.finished), timeout)
        except asyncio.TimeoutError:
            raise TimeoutError(f"task {self.task_id} has not finished in time") from None
        if document["state"] == "succeeded":
            return document.get("result")
        if document["state"] == "cancelled":
            raise asyncio.CancelledError
        raise decode_error(document)

    def done(self) -> bool:
        """Returns True if the task has finished, successfully or not."""
        return self.finished.done()

    async def state(self) -> str:
        """Returns the current state of the task, such as `ready` or `leased`."""
        document = (await self._client.read("tasks", self.task_id)).document
        state: str = document["state"]
        return state

    async def change(
        self,
        *,
        args: Sequence[Any] | None = None,
        kwargs: Mapping[str, Any] | None = None,
        priority: int | None = None,
        delay: float | None = None,
        run_at: str | None = None,
    ) -> None:
        """Changes the arguments, priority or time; raises RequestRejected if the task has started.

        `args` and `kwargs` together replace all arguments of the call.
        """
        body = TaskOptions(priority=priority, delay=delay, run_at=run_at).fields()
        if args is not None or kwargs is not None:
            body["payload"] = Arguments(args or (), kwargs or {}, self._retry).payload()
        await self._client.write("PATCH", "tasks", self.task_id, body=body)

    async def cancel(self) -> bool:
        """Cancels the task; returns False if it is running or has finished."""
        while True:
            state = await self.state()
            if state not in WAITING:
                return state == "cancelled"
            # Rejected if a worker has started the task in the meantime.
            require = {"require": {"task": self.task_id, "state": state}}
            operations = [require, {"cancel": {"task": self.task_id}}]
            try:
                await self._client.write("POST", "transactions", body={"operations": operations})
            except RequestRejected as error:
                if error.code not in ("precondition_failed", "wrong_state"):
                    raise
            else:
                return True

    def finish(self, document: dict[str, Any]) -> None:
        """Sets the final state of the task."""
        if not self.finished.done():
            self.finished.set_result(document)

    @property
    def ended(self) -> asyncio.Future[dict[str, Any]]:
        """Deprecated name of `finished`."""
        warnings.warn("Task.ended is deprecated: use finished", DeprecationWarning, stacklevel=2)
        return self.finished

    def end(self, document: dict[str, Any]) -> None:
        """Deprecated name of `finish`."""
        warnings.warn("Task.end is deprecated: use finish", DeprecationWarning, stacklevel=2)
        self.finish(document)
