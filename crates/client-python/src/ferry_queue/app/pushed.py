"""An application as the handlers for `ferry push` see it."""

from __future__ import annotations

import math
from collections.abc import Callable
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any

from ferry_queue.aio.client import Client
from ferry_queue.aio.journal import Journal
from ferry_queue.aio.slots import Slots
from ferry_queue.app.handler import AppHandler
from ferry_queue.app.hooks import entered
from ferry_queue.app.listeners import Listeners
from ferry_queue.app.options import check_number
from ferry_queue.durable.refusals import LeaseRefused
from ferry_queue.options import Duration, milliseconds
from ferry_queue.running.outcome import Outcome

if TYPE_CHECKING:
    from ferry_queue.app.app import App


class PushedHandler(AppHandler):
    """A handler whose cluster need not be the one that has leased a task."""

    def __init__(self, app: App, deploy_wait: Duration) -> None:
        super().__init__(app, (milliseconds(deploy_wait) or 0) / 1000)
        check_number("deploy_wait", self._deploy_wait, 0.0, math.inf)

    def open(self) -> ExitStack[Any]:
        """See `Served`."""
        self._app._load_for_deploy()
        # Reads the settings of the connection, which may be wrong. It does not connect.
        _ = self._app._producer.cluster
        return entered(self._app._hooks.of_process)

    def client(self) -> Client:
        """See `Served`."""
        return self._app._producer.client()

    def listen(self, journal: Journal, slots: Slots) -> Callable[[], None]:
        """See `Served`."""
        listeners = Listeners(self._app._hooks, slots.settlements)
        journal.on_event = listeners.emit
        return listeners.threads.shutdown

    def failed(self, task: dict[str, Any], error: BaseException) -> Outcome:
        """Keeps the refusal of a lease in the outcome, so that `PushedLease` can recognize it."""
        if isinstance(error, LeaseRefused):
            return Outcome("release", {"delay_ms": 0}, error=error)
        return super().failed(task, error)
