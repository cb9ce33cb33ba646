"""The parts of a worker, for leases that arrive in requests and are settled by responses."""

from __future__ import annotations

import asyncio
import contextvars
import logging
import math
import sys
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any, Protocol

from ferry_queue.aio.client import Client
from ferry_queue.aio.journal import Journal, log, title
from ferry_queue.aio.lease import DECLINED, Lease
from ferry_queue.aio.slots import Slots
from ferry_queue.durable.refusals import LeaseRefused
from ferry_queue.errors import LeaseLost
from ferry_queue.push.messages import Refusal, Response
from ferry_queue.running.attempt import Handler
from ferry_queue.running.live import Live
from ferry_queue.running.outcome import Outcome
from ferry_queue.running.threads import ThreadRunner
from ferry_queue.threads import BackgroundLoop
from ferry_queue.transport.attempt import Request
from ferry_queue.transport.documents import ENVELOPE

# `ferry push` declines the task, so that its attempt does not count.
STOPPED = Refusal(503, "the server has stopped the request before its task ended").response
REFUSED = "the lease has ended, or the application and `ferry push` do not use the same cluster"


class PushedLease(Lease):
    """A lease that `ferry push` extends and settles. It sends only its output and open steps."""

    def __init__(self, client: Client, task: dict[str, Any]) -> None:
        super().__init__(client, task, math.inf)
        self.stop_extending()
        self.response = STOPPED
        self.has_ended = asyncio.Event()

    def abandon(self) -> None:
        """Interrupts the function, unless it has ended, because its request is over."""
        self.lose("was cancelled, or its request has ended")
        self.has_ended.set()

    async def state_after_loss(self) -> str | None:
        """Returns the state after a time limit. The reason for a closed connection is unknown."""
        if not self.is_overdue:
            return None
        return "dead" if self.task.get("last_attempt") else "retrying"

    async def _send(self, outcome: Outcome) -> tuple[Outcome, str]:
        if not isinstance(outcome.error, LeaseRefused):
            return outcome, await self._answer(outcome)
        # A release would repeat the step without end if the clusters differ.
        await self._answer(Outcome.failed(REFUSED))
        # The job may have been cancelled, so listeners must not hear of a failure or a death.
        self.loss = f"cannot go on: {REFUSED}"
        log.warning("task %s %s", title(self), self.loss)
        raise LeaseLost({"code": "lease_lost", "detail": REFUSED})

    def _last_output(self, live: Live, outcome: Outcome) -> dict[str, Any]:
        return live.fields("failed" * (outcome.action == "nack"))

    async def _answer(self, outcome: Outcome) -> str:
        """Sets the response, and returns the state that it should give the task."""
        report = self.report.fields() if outcome.is_wait else {}
        request = Request("POST", "/v1/leases/", self.settlement(outcome, **report))
        await self._store_values(request, self.has_ended.is_set)
        self.response = Response(200, request.content, outcome.action)
        self.has_ended.set()
        if outcome.action != "nack":
            return "succeeded" if outcome.action == "ack" else "scheduled"
        if "decline_ms" in outcome.fields:
            return DECLINED
        return "dead" if outcome.fields["dead"] or self.task.get("last_attempt") else "retrying"


class Served(Handler, Protocol):
    """The application whose tasks are pushed."""

    def open(self) -> ExitStack[Any]:
        """Imports its tasks, and enters the hooks of this process."""

    def client(self) -> Client:
        """Returns its client for the current event loop."""

    def listen(self, journal: Journal, slots: Slots) -> Callable[[], None]:
        """Calls its listeners, until the returned function is called."""


class Receiver:
    """Runs tasks for the current event loop. `ferry push` limits their number."""

    def __init__(
        self, app: Served, context: contextvars.Context, background: BackgroundLoop | None
    ) -> None:
        """Coroutines run on `background`, or else on the current loop."""
        journal = Journal(None, logging.INFO)
        self._client = app.client()
        self._runner = ThreadRunner(app, sys.maxsize, background=background)
        self._runner.context = context
        self._slots = Slots(self._runner, journal, None)
        self._stop_listening = app.listen(journal, self._slots)

    def start(self, task: dict[str, Any]) -> PushedLease:
        """Starts an attempt. As in a worker, it sees no context variables of a request."""
        lease = PushedLease(
            self._client, self._client.cluster.codec.decode(ENVELOPE.encode(), task)
        )
        contextvars.Context().run(self._slots.accept, lease)
        return lease

    async def wait_for_listeners(self) -> None:
        """Waits for the listeners that are running, as long as a worker would."""
        if running := self._slots.settlements.requests:
            await asyncio.wait(running)

    async def aclose(self) -> None:
        """Ends the threads once they are idle."""
        self._stop_listening()
        await self._runner.aclose()
