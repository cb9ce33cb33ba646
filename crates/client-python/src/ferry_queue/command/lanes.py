"""A lane is some queues with their slots. The cluster knows each lane as a worker of its own."""

from __future__ import annotations

import hashlib
import json
import logging
import math
import sys
from collections.abc import Sequence

from ferry_queue.aio.client import Client
from ferry_queue.aio.consumer import Consumer
from ferry_queue.aio.journal import Journal
from ferry_queue.aio.registration import Registration
from ferry_queue.aio.worker import Worker
from ferry_queue.app import App
from ferry_queue.app.batch import SLOTS_MAX
from ferry_queue.app.context import CANCELLED, FAILED
from ferry_queue.app.handler import AppHandler
from ferry_queue.app.steps import NAME_CHARACTERS_MAX
from ferry_queue.command.settings import Settings
from ferry_queue.running.attempt import Runner
from ferry_queue.running.batches import BatchRunner
from ferry_queue.running.processes import ProcessRunner
from ferry_queue.running.threads import ThreadRunner
from ferry_queue.threads import BackgroundLoop

log = logging.getLogger("ferry_queue.worker")


def plan(
    app: App, settings: Settings, queues: Sequence[str]
) -> dict[str | None, tuple[list[str], int]]:
    """Returns the queues and the slots of each lane, by its queue; the shared one has None."""
    if unknown := settings.queue_slots.keys() - queues:
        raise ValueError(
            f"--queue-slots names {min(unknown)}, but the worker serves {', '.join(queues)}"
        )
    own = {
        queue: sum(sizes)
        for queue in queues
        if not settings.resources and (sizes := batch_sizes(app, [queue]))
    }
    own.update(settings.queue_slots)
    lanes: dict[str | None, tuple[list[str], int]] = {}
    if shared := [queue for queue in queues if queue not in own]:
        lanes[None] = shared, settings.slots
    lanes.update({queue: ([queue], min(slots, SLOTS_MAX)) for queue, slots in own.items()})
    if settings.resources and len(lanes) > 1:
        raise ValueError(
            "queues with their own slots cannot share resources; run a worker for each"
        )
    return lanes


def batch_sizes(app: App, queues: Sequence[str]) -> list[int]:
    """Returns the sizes of the tasks of some queues, or nothing unless all of them take batches."""
    tasks = [
        it
        for it in app.tasks.values()
        if it.queue in queues and not it.name.endswith((FAILED, CANCELLED))
    ]
    sizes = [task.batch.size for task in tasks if task.batch]
    return sizes if len(sizes) == len(tasks) else []


def name_of(worker: str, queue: str | None) -> str:
    """Returns the name under which a lane is registered."""
    name = f"{worker}.{queue}"
    if len(name) > NAME_CHARACTERS_MAX:
        digest = hashlib.sha256(json.dumps(name).encode()).hexdigest()
        name = f"{name[: NAME_CHARACTERS_MAX - 11]}.{digest[:10]}"
    return worker if queue is None else name


class Lane:
    """The parts that serve the queues of a lane."""

    def __init__(
        self, app: App, client: Client, settings: Settings, background: BackgroundLoop | None
    ) -> None:
        """`settings` has the name, the queues and the slots of this lane."""
        registered = {
            "queues": settings.queues,
            "slots": settings.slots,
            "resources": settings.resources,
            "labels": dict(settings.labels),
            "session_ms": int(settings.session * 1000),
        }
        self.registration = Registration(client, settings.name, registered, takes_turns=True)
        share = (
            min(batch_sizes(app, settings.queues), default=1) if len(settings.queues) == 1 else 1
        )
        # Calls the functions, whether for a job or for a batch.
        self.caller = new_runner(app, settings, math.ceil(settings.slots / share), background)
        batches = {name: task.batch for name, task in app.tasks.items() if task.batch}
        for name, batch in batches.items():
            if app.tasks[name].queue in settings.queues and batch.size > settings.slots:
                log.warning(
                    "the batches of %s have only %d jobs, because each takes a slot",
                    name,
                    settings.slots,
                )
        # The jobs of a batch wait in their slots instead.
        if not any(app.tasks[name].queue in settings.queues for name in batches):
            self.registration.prefetch = settings.prefetch
        self._runner = (
            BatchRunner(self.caller, batches, settings.slots, share) if batches else self.caller
        )
        self.journal = Journal(client, logging.INFO)
        consumer = Consumer(client, settings.name, None, is_watched=True)
        self.worker = Worker(
            consumer, self._runner, self.journal, settings.queues, self.registration
        )

    def resize(self, slots: int) -> None:
        """Changes the slots. The cluster learns of it with the next heartbeat."""
        self.registration.settings["slots"] = slots
        self._runner.resize(slots)
        self.worker.slots.fill()

    def stop(self, grace: float | None) -> None:
        """Stops the worker, after the jobs that it has."""
        self.worker.stop(grace)
        if isinstance(self._runner, BatchRunner):
            self._runner.flush()


def new_runner(
    app: App, settings: Settings, slots: int, background: BackgroundLoop | None
) -> Runner:
    """Returns the runner for the mode of a worker."""
    if settings.mode != "processes":
        return ThreadRunner(AppHandler(app, settings.deploy_wait), slots, background=background)
    child = [sys.executable, "-m", "ferry_queue.command.child", settings.path, settings.log_level]
    child += [str(settings.deploy_wait), str(settings.max_memory)]
    return ProcessRunner(child, slots, settings.max_jobs, settings.max_memory)
