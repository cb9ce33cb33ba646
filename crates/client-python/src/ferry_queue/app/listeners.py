"""Calls the listeners of an application, in threads of the main process."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import json
import logging
import time
from functools import partial

from ferry_queue.aio.lease import Lease
from ferry_queue.aio.settlements import Settlements
from ferry_queue.app import databases
from ferry_queue.app.context import Context
from ferry_queue.app.hooks import EventName, Hooks, JobEvent
from ferry_queue.app.job import arguments_in
from ferry_queue.running.attempt import Attempt
from ferry_queue.threads import DaemonThreads
from ferry_queue.values.unset import without_notes

# Seconds for which slow listeners keep the slot of their job, so that events do not pile up.
WAIT_MAX = 10.0

log = logging.getLogger("ferry_queue.worker")


class Listeners:
    """Turns what the journal of a worker reports into events."""

    def __init__(self, hooks: Hooks, settlements: Settlements) -> None:
        self._listeners = hooks.listeners
        self._settlements = settlements
        self.threads = DaemonThreads("ferry-listener")

    def emit(self, name: EventName, lease: Lease, error: str | None, result: bytes) -> None:
        """Calls the listeners of an event."""
        if name in self._listeners:
            ended: concurrent.futures.Future[None] = concurrent.futures.Future()
            self.threads.submit(partial(self._call, name, lease, error, result, ended))
            self._settlements.track(self._wait(ended))

    async def _wait(self, ended: concurrent.futures.Future[None]) -> None:
        await asyncio.wait([asyncio.wrap_future(ended)], timeout=WAIT_MAX)

    def _call(
        self,
        name: EventName,
        lease: Lease,
        error: str | None,
        result: bytes,
        ended: concurrent.futures.Future[None],
    ) -> None:
        task, duration = (
            Context(Attempt(lease.task, lease.report)),
            time.monotonic() - lease.received_at,
        )
        with contextlib.suppress(ValueError, RecursionError):
            task.args, task.kwargs = arguments_in(lease.task)
            task.result = without_notes(json.loads(result or b"null"))
        event = JobEvent(name=name, task=task, error=error, result=task.result, duration=duration)
        for listener in self._listeners[name]:
            try:
                with (
                    databases.fresh_connections()
                    if databases.has_django()
                    else contextlib.nullcontext()
                ):
                    listener(event)
            except BaseException:
                log.exception("a listener for %s has raised", name)
        ended.set_result(None)
