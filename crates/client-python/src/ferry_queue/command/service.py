"""The worker of an application, on the background loop of the process."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import dataclasses
import logging
import math
import threading
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from ferry_queue.aio import declare
from ferry_queue.aio.client import Client
from ferry_queue.aio.worker import RETRY_DELAY, cancel_all
from ferry_queue.app import App
from ferry_queue.app.batch import SLOTS_MAX
from ferry_queue.app.hooks import entered
from ferry_queue.app.listeners import Listeners
from ferry_queue.app.options import check_number
from ferry_queue.command import health, lanes
from ferry_queue.command.hangs import Hangs
from ferry_queue.command.lanes import Lane
from ferry_queue.command.leftovers import exit_now
from ferry_queue.command.settings import Settings
from ferry_queue.errors import ClusterUnavailable, FerryError, OutcomeUnknown, RequestRejected
from ferry_queue.running.threads import ThreadRunner
from ferry_queue.threads import BackgroundLoop
from ferry_queue.transport.attempt import Request

# Seconds after which a worker that cannot reach the cluster says so.
PATIENCE = 2.0
# Seconds between checks for the end of the tasks, with `drain`.
DRAIN_INTERVAL = 0.1
# Longest time for which the cluster holds a task back beside a suspect, in seconds.
APART_TIME = 45.0
# Number of sessions without a newer worker after which an earlier version counts as a rollback.
ROLLBACK_SESSIONS = 6

log = logging.getLogger("ferry_queue.worker")


class WorkerHung(Exception):
    """The worker has stopped because its functions hang."""


class Service:
    """A running worker. `ended` is done when it has stopped."""

    def __init__(self, app: App, settings: Settings) -> None:
        self._app = app
        self._settings = settings
        self._queues = list(dict.fromkeys(settings.queues or app._served_queues()))
        self._client = Client(app._producer.cluster)
        self._named_pauses: set[str] = set()
        # A worker that ends soon cannot wait for a rollback.
        sessions = 0 if settings.drain or settings.reload else ROLLBACK_SESSIONS
        body = app._declaration(
            self._queues,
            mode="check" if settings.declare == "never" else "start",
            force=settings.declare == "always",
            prune=settings.prune_schedules,
            rollback_after_ms=int(sessions * settings.session * 1000),
        )
        self._declaration = declare.Declaration(self._client, app.queue, body)
        self._plan = lanes.plan(app, settings, self._queues)
        self._failure: BaseException | None = None
        self._is_stopping = False
        self._loop = BackgroundLoop.shared()
        self._background = (
            BackgroundLoop("ferry-coroutines") if settings.mode == "threads" else None
        )
        self._lanes = self._loop.run(self._create())
        self._probe: asyncio.Server | None = None
        # Done once the queues and schedules exist, and the worker is registered.
        self.started: concurrent.futures.Future[None] = concurrent.futures.Future()
        # Leaves the hooks of the application. Its owner must close it after the end.
        self.hooks = entered(
            [
                *(partial(hook, self) for hook in app._hooks.of_worker),
                *(app._hooks.of_process if settings.mode != "processes" else ()),
            ]
        )
        self.ended = self._loop.start(self._run())

    @property
    def is_ready(self) -> bool:
        """True while the worker reaches the cluster, and is not stopping."""
        return not self._is_stopping and all(
            it.registration.has_session for it in self._lanes.values()
        )

    def set_slots(self, slots: int, queue: str | None = None) -> None:
        """Changes the slots of a queue that has its own, or else the shared ones."""
        check_number("slots", slots, 1, SLOTS_MAX)
        if queue not in self._lanes:
            raise ValueError(
                f"the queue {queue} has no slots of its own; name it in --queue-slots"
                if queue
                else "each queue has its own slots; name one"
            )
        self._loop.loop.call_soon_threadsafe(self._lanes[queue].resize, int(slots))

    def exit_time(self) -> float:
        """Returns the seconds for which the process may wait for its threads after the stop."""
        all_slots = [lane.worker.slots for lane in self._lanes.values()]
        if self._settings.mode == "processes":
            return math.inf
        if any(it.has_interrupted or it.running or it.abandoned for it in all_slots):
            return 0.0
        # A coroutine that was cancelled long ago may have left a thread behind.
        return self._settings.grace if any(it.has_lost for it in all_slots) else math.inf

    def stop(self, grace: float | None = None) -> None:
        """Makes the worker finish its tasks, and release those that run for `grace` seconds."""
        self._is_stopping = True
        for lane in self._lanes.values():
            self._loop.loop.call_soon_threadsafe(lane.stop, grace)

    async def _create(self) -> dict[str | None, Lane]:
        created: dict[str | None, Lane] = {}
        for key, (queues, slots) in self._plan.items():
            name = lanes.name_of(self._settings.name, key)
            settings = dataclasses.replace(self._settings, name=name, queues=queues, slots=slots)
            created[key] = Lane(self._app, self._client, settings, self._background)
        return created

    async def _run(self) -> None:
        helpers: set[asyncio.Task[None]] = set()
        unopened, connected = set(self._lanes.values()), asyncio.Event()

        async def prepare(lane: Lane) -> None:
            # A session would expire while the processes of another lane start.
            unopened.remove(lane)
            if not unopened:
                await self._connect()
                connected.set()
                helpers.add(asyncio.create_task(self._declaration.repeat()))
                if self._settings.drain:
                    helpers.add(asyncio.create_task(self._stop_when_drained()))
            await connected.wait()

        try:
            if self._settings.health is not None:
                self._probe = await health.serve(self._settings.health, lambda: self.is_ready)
            await asyncio.gather(
                *(self._serve(it, partial(prepare, it)) for it in self._lanes.values())
            )
            if self._failure is not None:
                raise self._failure
            for helper in helpers:
                if helper.done():
                    helper.result()
        finally:
            for part in (self._probe, self._background):
                if part is not None:
                    part.close()
            await cancel_all(helpers)
            await self._client.aclose()

    async def _serve(self, lane: Lane, prepare: Callable[[], Awaitable[None]]) -> None:
        """Runs a lane. Its failure stops the others."""
        slots, ended = lane.worker.slots, threading.Event()
        if isinstance(lane.caller, ThreadRunner):
            watch = Hangs(slots, lane.caller, self._settings.hung_after, self._client.cluster).watch
            threading.Thread(None, watch, "ferry-hangs", (ended, self._fail), daemon=True).start()
        listeners = Listeners(self._app._hooks, slots.settlements)
        lane.journal.on_event = listeners.emit
        try:
            await lane.worker.run(prepare)
        except Exception as error:
            self._failure = self._failure or error
            self.stop(self._settings.grace)
        finally:
            ended.set()
            listeners.threads.shutdown()

    def _fail(self, reason: str, is_blocked: bool) -> None:
        """Ends a hung worker with an error, so that its supervisor starts another."""
        log.error("the worker gives up: %s", reason)
        self._failure = WorkerHung(f"{reason}; --mode processes can stop any function")
        if is_blocked:
            with contextlib.suppress(FerryError):
                for lane in self._lanes.values():
                    self._client.cluster.send(
                        Request.write("DELETE", "workers", lane.registration.name), 0
                    )
            exit_now(1)
        self.stop(self._settings.grace)

    async def _connect(self) -> None:
        """Declares the application, however long the cluster is unreachable."""
        servers = ", ".join(self._client.servers.urls)

        def complain() -> None:
            reason = self._client.cluster.last_failure
            log.warning("waiting for the cluster at %s: %s", servers, reason)

        timer = asyncio.get_running_loop().call_later(PATIENCE, complain)
        try:
            while not self.started.done():
                try:
                    if not self._declaration.report:
                        await self._declaration.send()
                    for lane in self._lanes.values():
                        if version := self._declaration.report.get("version"):
                            lane.registration.settings["labels"][declare.LABEL] = version
                        await lane.registration.register()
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
        slots = ", ".join(
            f"{count} slot{'s' * (count != 1)}" + (f" for {key}" if key else "")
            for key, (_, count) in self._plan.items()
        )
        lines = [f"worker {settings.name} is ready: {slots}, {settings.mode}"]
        lines.append(f"  cluster   {servers}")
        for queue in self._queues:
            names = sorted(name for name, task in self._app.tasks.items() if task.queue == queue)
            lines.append(f"  queue     {queue}: {', '.join(names) or 'no task names it'}")
        report = self._declaration.report
        inactive = {it.get("schedule") for it in report["unapplied"] + report["kept"]}
        for name, schedule in self._app._schedule_documents().items():
            when = f"every {schedule.get('every_ms', 0) / 1000:g} s"
            if "cron" in schedule:
                when = f"{schedule['cron']} ({schedule.get('timezone', 'UTC')})"
            lines.append(f"  schedule  {name}: {'not as declared' if name in inactive else when}")
        for listener in self._probe.sockets if self._probe else ():
            lines.append(f"  health    port {listener.getsockname()[1]}")
        log.info("%s", "\n".join(lines))

    async def _stop_when_drained(self) -> None:
        try:
            # Twice, because a step can move from a queue that was not read yet to one that was.
            while not (await self._is_drained() and await self._is_drained()):  # noqa: ASYNC110
                await asyncio.sleep(DRAIN_INTERVAL)
        finally:
            self.stop()

    async def _is_drained(self) -> bool:
        ended_at = max(it.worker.slots.loss_ended_at for it in self._lanes.values())
        states = ["ready", "leased"] + ["retrying"] * (time.monotonic() < ended_at + APART_TIME)
        for queue in self._queues:
            try:
                document = (await self._client.read("queues", queue)).document
            except RequestRejected as error:
                # The queue does not exist, or the API key may not read it.
                if error.status not in (400, 403, 404):
                    raise
                continue
            if any(document["counts"][state] for state in states):
                self._name_pauses(queue, document)
                return False
        return True

    def _name_pauses(self, queue: str, document: dict[str, Any]) -> None:
        keys = document.get("paused_keys", [])[:1]
        for pause in [queue] * document["paused"] + [f"the key {it} in {queue}" for it in keys]:
            if pause not in self._named_pauses:
                self._named_pauses.add(pause)
                log.warning("%s is paused, so --drain waits for its jobs", pause)
