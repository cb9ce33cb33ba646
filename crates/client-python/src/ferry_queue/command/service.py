"""The worker of an application, on the background loop of the process."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import dataclasses
import logging
import math
import os
import secrets
import socket
import sys
import threading
import time
from collections.abc import Sequence
from functools import partial

from ferry_queue.aio.client import Client
from ferry_queue.aio.consumer import Consumer
from ferry_queue.aio.journal import Journal
from ferry_queue.aio.registration import Registration
from ferry_queue.aio.worker import RETRY_DELAY, Worker, cancel_all
from ferry_queue.app import App
from ferry_queue.app.handler import AppHandler
from ferry_queue.app.steps import safe_name
from ferry_queue.command import declare
from ferry_queue.command.hangs import Hangs
from ferry_queue.command.leftovers import exit_now
from ferry_queue.errors import ClusterUnavailable, FerryError, OutcomeUnknown
from ferry_queue.running.attempt import Runner
from ferry_queue.running.processes import ProcessRunner
from ferry_queue.running.threads import ThreadRunner
from ferry_queue.threads import BackgroundLoop
from ferry_queue.transport.attempt import Request

# Seconds after which a worker that cannot reach the cluster says so.
PATIENCE = 2.0
# Seconds between checks for the end of the tasks, with `drain`.
DRAIN_INTERVAL = 0.1

log = logging.getLogger("ferry_queue.worker")


def new_name() -> str:
    """Returns a name that no other worker has, even in a container with the same process id."""
    return safe_name(f"{socket.gethostname()[:60]}-{os.getpid()}-{secrets.token_hex(2)}")


@dataclasses.dataclass
class Settings:
    """The options of the command."""

    # The application as `module:attribute`, which child processes import.
    path: str = ""
    mode: str = "threads"
    slots: int = 10
    # The default is all queues of the application.
    queues: Sequence[str] = ()
    name: str = dataclasses.field(default_factory=new_name)
    resources: dict[str, int] = dataclasses.field(default_factory=dict)
    labels: dict[str, str] = dataclasses.field(default_factory=dict)
    session: float = 10.0
    log_level: str = "info"
    drain: bool = False
    reload: bool = False
    grace: float = 25.0
    deploy_wait: float = 3600.0
    hung_after: float = 10.0
    declare: str = "changes"


class WorkerHung(Exception):
    """The worker has stopped because its functions hang."""


class Service:
    """A running worker. `ended` is done when it has stopped."""

    def __init__(self, app: App, settings: Settings) -> None:
        self._app = app
        self._settings = settings
        self._queues = list(dict.fromkeys(settings.queues or app._queue_documents()))
        self._client = Client(app._producer.cluster)
        queues = {**{name: {} for name in self._queues}, **app._queue_documents()}
        self._declaration = declare.Declaration(
            self._client, app.queue, queues, app._schedule_documents()
        )
        self._failure: WorkerHung | None = None
        self._loop = BackgroundLoop.shared()
        self._worker = self._loop.run(self._create())
        # Done once the queues and schedules exist, and the worker is registered.
        self.started: concurrent.futures.Future[None] = concurrent.futures.Future()
        self.ended = self._loop.start(self._run())

    def exit_time(self) -> float:
        """Returns the seconds for which the process may wait for its threads after the stop."""
        slots = self._worker.slots
        if self._settings.mode == "processes":
            return math.inf
        if slots.has_interrupted or slots.running or slots.abandoned:
            return 0.0
        # A coroutine that was cancelled long ago may have left a thread behind.
        return self._settings.grace if slots.has_lost else math.inf

    def stop(self, grace: float | None = None) -> None:
        """Makes the worker finish its tasks, and release those that run for `grace` seconds."""
        self._loop.loop.call_soon_threadsafe(self._worker.stop, grace)

    async def _create(self) -> Worker:
        settings, client = self._settings, self._client
        registered = {
            "queues": self._queues,
            "slots": settings.slots,
            "resources": settings.resources,
            "labels": dict(settings.labels),
            "session_ms": int(settings.session * 1000),
        }
        self._registration = Registration(client, settings.name, registered, takes_turns=True)
        consumer = Consumer(client, settings.name, None, is_watched=True)
        journal = Journal(client, logging.INFO)
        self._runner = self._new_runner()
        return Worker(consumer, self._runner, journal, self._queues, self._registration)

    def _new_runner(self) -> Runner:
        settings = self._settings
        if settings.mode == "processes":
            child = [sys.executable, "-m", "ferry_queue.command.child"]
            child += [settings.path, settings.log_level, str(settings.deploy_wait)]
            return ProcessRunner(child, settings.slots)
        own_loop = settings.mode == "threads"
        handler = AppHandler(self._app, settings.deploy_wait)
        return ThreadRunner(handler, settings.slots, own_loop=own_loop)

    async def _run(self) -> None:
        helpers: set[asyncio.Task[None]] = set()
        ended = threading.Event()
        if isinstance(self._runner, ThreadRunner):
            watch = Hangs(self._worker.slots, self._runner, self._settings.hung_after).watch
            threading.Thread(None, watch, "ferry-hangs", (ended, self._fail), daemon=True).start()

        async def prepare() -> None:
            await self._connect()
            session = self._settings.session
            helpers.add(asyncio.create_task(self._declaration.roll_back(session)))
            if self._settings.drain:
                helpers.add(asyncio.create_task(self._stop_when_drained()))

        try:
            await self._worker.run(prepare)
            for helper in helpers:
                if helper.done():
                    helper.result()
            if self._failure is not None:
                raise self._failure
        finally:
            ended.set()
            await cancel_all(helpers)
            await self._client.aclose()

    def _fail(self, reason: str, is_blocked: bool) -> None:
        """Ends a hung worker with an error, so that its supervisor starts another."""
        log.error("the worker gives up: %s", reason)
        self._failure = WorkerHung(f"{reason}; --mode processes can stop any function")
        if is_blocked:
            with contextlib.suppress(FerryError):
                self._client.cluster.send(
                    Request.write("DELETE", "workers", self._settings.name), 0
                )
            exit_now(1)
        self.stop(self._settings.grace)

    async def _connect(self) -> None:
        """Declares the application, however long the cluster is unreachable."""
        servers = ", ".join(self._client.servers.urls)
        complain = partial(log.warning, "waiting for the cluster at %s", servers)
        timer = asyncio.get_running_loop().call_later(PATIENCE, complain)
        try:
            while not self.started.done():
                try:
                    is_brief = self._settings.drain or self._settings.reload
                    labels = await self._declaration.start(self._settings.declare, is_brief)
                    self._registration.settings["labels"].update(labels)
                    await self._registration.register()
                    self._introduce()
                    self.started.set_result(None)
                except (ClusterUnavailable, OutcomeUnknown) as error:
                    log.warning("cannot reach the cluster: %s", error)
                    await asyncio.sleep(RETRY_DELAY)
        finally:
            timer.cancel()

    def _introduce(self) -> None:
        settings = self._settings
        servers = ", ".join(self._client.servers.urls)
        slots = f"{settings.slots} slot{'s' * (settings.slots != 1)}"
        lines = [f"worker {settings.name} is ready: {slots}, {settings.mode}"]
        lines.append(f"  cluster   {servers}")
        for queue in self._queues:
            names = sorted(name for name, task in self._app.tasks.items() if task.queue == queue)
            lines.append(f"  queue     {queue}: {', '.join(names) or 'no task names it'}")
        for name, schedule in self._app._schedule_documents().items():
            when = f"every {schedule.get('every_ms', 0) / 1000:g} s"
            if "cron" in schedule:
                when = f"{schedule['cron']} ({schedule.get('timezone', 'UTC')})"
            lines.append(f"  schedule  {name}: {when}")
        log.info("%s", "\n".join(lines))

    async def _stop_when_drained(self) -> None:
        try:
            # Twice, because a step can move from a queue that was not read yet to one that was.
            while not (await self._is_drained() and await self._is_drained()):  # noqa: ASYNC110
                await asyncio.sleep(DRAIN_INTERVAL)
        finally:
            self._worker.stop()

    async def _is_drained(self) -> bool:
        for queue in self._queues:
            document = await declare.read(self._client, "queues", queue)
            if document and document["counts"]["ready"] + document["counts"]["leased"]:
                return False
        return time.monotonic() > self._worker.slots.suspects.waiting_until
