"""The worker of an application, on the background loop of the process."""

from __future__ import annotations

import asyncio
import concurrent.futures
import dataclasses
import logging
import os
import secrets
import socket
import sys
from collections.abc import Sequence
from functools import partial

from ferry_queue.aio.client import Client
from ferry_queue.aio.consumer import Consumer
from ferry_queue.aio.journal import Journal
from ferry_queue.aio.registration import Registration
from ferry_queue.aio.worker import Worker, cancel_all
from ferry_queue.app import App
from ferry_queue.app.handler import AppHandler
from ferry_queue.app.steps import safe_name
from ferry_queue.command import declare
from ferry_queue.errors import ClusterUnavailable, OutcomeUnknown
from ferry_queue.running.attempt import Runner
from ferry_queue.running.processes import ProcessRunner
from ferry_queue.running.threads import ThreadRunner
from ferry_queue.threads import BackgroundLoop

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


class Service:
    """A running worker. `ended` is done when it has stopped."""

    def __init__(self, app: App, settings: Settings) -> None:
        self._app = app
        self._settings = settings
        self._queues = list(dict.fromkeys(settings.queues or app._queue_documents()))
        self._client = Client(app._producer.cluster)
        self._loop = BackgroundLoop.shared()
        self._worker = self._loop.run(self._create())
        # Done once the queues and schedules exist, and the worker is registered.
        self.started: concurrent.futures.Future[None] = concurrent.futures.Future()
        self.ended = self._loop.start(self._run())

    def stop(self, grace: float | None = None) -> None:
        """Makes the worker finish its tasks, and release those that run for `grace` seconds."""
        self._loop.loop.call_soon_threadsafe(self._worker.stop, grace)

    async def _create(self) -> Worker:
        settings, client = self._settings, self._client
        registered = {
            "queues": self._queues,
            "slots": settings.slots,
            "resources": settings.resources,
            "labels": settings.labels,
            "session_ms": int(settings.session * 1000),
        }
        self._registration = Registration(client, settings.name, registered, takes_turns=True)
        consumer = Consumer(client, settings.name, None, is_watched=True)
        journal = Journal(client, logging.INFO)
        return Worker(consumer, self._runner(), journal, self._queues, self._registration)

    def _runner(self) -> Runner:
        settings = self._settings
        if settings.mode == "processes":
            child = [sys.executable, "-m", "ferry_queue.command.child"]
            return ProcessRunner([*child, settings.path, settings.log_level], settings.slots)
        own_loop = settings.mode == "threads"
        return ThreadRunner(AppHandler(self._app), settings.slots, own_loop=own_loop)

    async def _run(self) -> None:
        helpers: set[asyncio.Task[None]] = set()

        async def prepare() -> None:
            await self._connect()
            if self._settings.drain:
                helpers.add(asyncio.create_task(self._stop_when_drained()))

        try:
            await self._worker.run(prepare)
            for helper in helpers:
                if helper.done():
                    helper.result()
        finally:
            await cancel_all(helpers)
            await self._client.aclose()

    async def _connect(self) -> None:
        """Declares the application, however long the cluster is unreachable."""
        servers = ", ".join(self._client.servers.urls)
        complain = partial(log.warning, "waiting for the cluster at %s", servers)
        timer = asyncio.get_running_loop().call_later(PATIENCE, complain)
        try:
            while not self.started.done():
                try:
                    await self._declare()
                    await self._registration.register()
                    self._introduce()
                    self.started.set_result(None)
                except (ClusterUnavailable, OutcomeUnknown) as error:
                    log.warning("cannot reach the cluster: %s", error)
        finally:
            timer.cancel()

    async def _declare(self) -> None:
        queues = self._app._queue_documents()
        for name in dict.fromkeys([*queues, *self._queues]):
            await declare.declare_queue(self._client, name, queues.get(name, {}))
        schedules = self._app._schedule_documents()
        for name, settings in schedules.items():
            await declare.declare_schedule(self._client, name, settings)
        await declare.warn_of_other_schedules(self._client, f"{self._app.queue}.", set(schedules))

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
        return True
