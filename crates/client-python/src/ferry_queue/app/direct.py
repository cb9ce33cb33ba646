"""Calls a task without a queue. Its records are in memory, and its children run in a capture."""

from __future__ import annotations

import asyncio
import copy
import functools
import inspect
from datetime import datetime, timezone
from typing import TYPE_CHECKING, Any

from ferry_queue.app.context import Context
from ferry_queue.durable.ending import Waiting
from ferry_queue.durable.identity import log
from ferry_queue.durable.store import Store
from ferry_queue.running.attempt import Attempt, current

if TYPE_CHECKING:
    from ferry_queue.app.task import TaskFunction
    from ferry_queue.testing.capturing import Captured


class DirectCall:
    """A call of a function that takes a Context."""

    def __init__(self, task: TaskFunction[Any, Any], args: Any, kwargs: Any) -> None:
        self._app = task.app
        self._task = task
        self._arguments = args, kwargs
        self._attempt = Context.without_worker(task.name, task.queue)._attempt

    def result(self) -> Any:
        """Returns the result of the last pass, or a coroutine for it."""
        while type(result := self._pass()) is Waiting:
            self._warn_inside_job()
            self._captured._run_until_woken(self._attempt.task, result)
        return self._aresult(result) if inspect.iscoroutine(result) else result

    async def _aresult(self, pending: Any) -> Any:
        while type(result := await pending) is Waiting:
            self._warn_inside_job()
            await asyncio.to_thread(self._captured._run_until_woken, self._attempt.task, result)
            pending = self._pass()
        return result

    def _warn_inside_job(self) -> None:
        if current.get():
            text = "the direct call of %s skips its waits, and records no step: use task.call"
            log.warning(text, self._task.name)

    def _pass(self) -> Any:
        # Only a start over sets a payload.
        if payload := copy.deepcopy(self._attempt.task.get("payload")):
            self._arguments = self._task.signature().load(payload["args"], payload["kwargs"])
        return Context(self._attempt)._pass(self._store, self._task, *self._arguments)

    def _store(self, attempt: Attempt) -> Store:
        attempt.task.setdefault("enqueued_at", datetime.now(timezone.utc).isoformat())
        return self._captured._memory.store(attempt)

    @functools.cached_property
    def _captured(self) -> Captured:
        # That module needs the whole package.
        from ferry_queue.testing.capturing import Captured

        return Captured(self._app)
