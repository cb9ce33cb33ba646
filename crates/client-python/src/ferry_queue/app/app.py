"""The tasks, queues and schedules of an application."""

from __future__ import annotations

import copy
import importlib
import inspect
import json
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from functools import partial
from os import PathLike
from typing import TYPE_CHECKING, Any, TypeVar, get_args

from ferry_queue import threads
from ferry_queue.aio.declare import Declaration, DeclarationRejected
from ferry_queue.app.batch import BatchDecorator, batch_of, for_one_item
from ferry_queue.app.context import CANCELLED, FAILED, Context
from ferry_queue.app.hooks import EventName, Hooks, JobEvent, RunningWorker, checked
from ferry_queue.app.job import Job
from ferry_queue.app.jobs import JobFilter, Jobs
from ferry_queue.app.options import (
    Options,
    QueueOptions,
    ScheduleOptions,
    check_names,
    queue_fields,
    schedule_fields,
    task_fields,
    warn_of_values,
)
from ferry_queue.app.origin import Claims, Origin, replaced
from ferry_queue.app.producer import Producer
from ferry_queue.app.pushed import PushedHandler
from ferry_queue.app.steps import Step, group, safe_name
from ferry_queue.app.task import Decorator, RetryOn, TaskFunction, merged, predicate_of
from ferry_queue.options import Duration
from ferry_queue.push.asgi import AsgiHandler
from ferry_queue.push.messages import Secrets
from ferry_queue.push.wsgi import WsgiHandler
from ferry_queue.running.attempt import DEPLOY_WAIT
from ferry_queue.running.batches import Batch
from ferry_queue.transport.cluster import Cluster, Operation
from ferry_queue.transport.codec import Codec
from ferry_queue.transport.envelopes import ValueStore

if TYPE_CHECKING:
    from typing_extensions import Unpack

R = TypeVar("R")
Hook = TypeVar("Hook", bound=Callable[[Context], AbstractContextManager[Any]])
ProcessHook = TypeVar("ProcessHook", bound=Callable[[], AbstractContextManager[Any]])
WorkerHook = TypeVar("WorkerHook", bound=Callable[[RunningWorker], AbstractContextManager[Any]])
Listener = TypeVar("Listener", bound=Callable[[JobEvent], object])

# The options that each firing of a schedule decides.
OF_FIRING = ("delay", "run_at", "idempotency_key")


class App:
    """Declares the tasks that producers enqueue and workers run.

    It connects at first use, and works in any thread, event loop and forked process.
    """

    def __init__(
        self,
        queue: str = "default",
        *,
        include: Iterable[str] = (),
        defaults: Options | None = None,
        servers: str | Iterable[str] | None = None,
        api_key: str | None = None,
        authority: str | PathLike[str] | None = None,
        timeout: float = 30.0,
        module_names: bool = False,
        name: str = "",
        sealing_keys: str | Iterable[str] | None = None,
        store: ValueStore | None = None,
        prefix: str | None = None,
    ) -> None:
        """Creates an application without tasks.

        Args:
            queue: The queue of tasks that name no other.
            include: Modules with more tasks, which a worker imports.
            defaults: Options of all tasks.
            servers: URLs of the nodes. Default: `FERRY_SERVER`, or else the nodes of `ferry dev`.
            api_key: Secret of an API key. Default: `FERRY_API_KEY`, or the content of the file in
                `FERRY_API_KEY_FILE`.
            authority: PEM file with the authority that signs the certificates of the nodes.
                Default: `FERRY_AUTHORITY`, or the authorities of the system.
            timeout: Seconds for which a call tries to reach the cluster.
            module_names: Names each task with its module, as in `shop.tasks.welcome`.
            name: Tells it apart from other applications with this queue. By default, its tasks do.
            sealing_keys: Keys in base64, of which the first seals all values. Default: the lines
                of the file in `FERRY_SEALING_KEYS_FILE`.
            store: Keeps the values above 64 KiB.
            prefix: Gives this copy its own queues, schedules and locks. Default: `FERRY_PREFIX`.
        """
        warn_of_values({"queue": queue})
        self.queue = queue
        self.tasks: dict[str, TaskFunction[Any, Any]] = {}
        """The declared tasks by name."""
        self.task = Decorator(self._declare)
        """Declares a function as a task: `@app.task`, or with options `@app.task(priority=9)`."""
        self._include = [include] if isinstance(include, str) else list(include)
        self._defaults: Options = defaults or {}
        task_fields(self._defaults)
        warn_of_values(self._defaults)
        self._module_names = module_names
        self._name = name
        self._origins: dict[str, Origin] = {}
        self._queues: dict[str, dict[str, Any]] = {}
        # Each with its step, which is made when the annotations of the function can be read.
        self._schedules: dict[str, tuple[dict[str, Any], Callable[[], Step[Any]]]] = {}
        self._hooks = Hooks()
        self._claims = Claims()
        self._has_store = store is not None
        connect = partial(Cluster, servers, api_key=api_key, authority=authority, timeout=timeout)
        self._codec = partial(Codec, sealing_keys, store, prefix)
        self._producer = Producer(self.tasks, lambda: connect(codec=self._codec()))

    def cron(self, when: str | Duration, **settings: Unpack[ScheduleOptions]) -> Decorator:
        """Declares a function without arguments as a task with a schedule. See `schedule`.

        For options of the task, put `@app.task(...)` below this decorator.
        """

        def declare(function: Any) -> TaskFunction[Any, Any]:
            task = function if isinstance(function, TaskFunction) else self._declare(function)
            task._refuse_options("a schedule", OF_FIRING)
            self._add_schedule(task.name, schedule_fields(when, settings), task.step, None)
            return task

        return Decorator(declare)

    def batch(
        self,
        *,
        size: int,
        wait: Duration = 1.0,
        name: str | None = None,
        retry_on: RetryOn | None = None,
        **options: Unpack[Options],
    ) -> BatchDecorator:
        """Declares a function that takes up to `size` items, each of which is enqueued as a job.

        It returns None, or a result or an exception for each item. No job waits longer than `wait`.
        """

        def declare(function: Any) -> TaskFunction[Any, Any]:
            return self._declare(
                function, name, True, retry_on, batch_of(function, size, wait), **options
            )

        return declare

    def schedule(
        self, name: str, when: str | Duration, step: Step[Any], **settings: Unpack[ScheduleOptions]
    ) -> None:
        """Makes the cluster enqueue a step by a cron expression, or at an interval.

        A worker creates the schedule when it starts, and names it `QUEUE.NAME` after the queue of
        the application. Each firing enqueues one job, however many workers there are.
        """
        if step.dependencies:
            raise ValueError("a schedule cannot start a workflow: schedule a task that enqueues it")
        step.task._refuse_options("a schedule", OF_FIRING)
        call = step, step.task.queue, step.task.fields
        self._add_schedule(name, schedule_fields(when, settings), lambda: step, call)

    def declare_queue(self, name: str, **settings: Unpack[QueueOptions]) -> None:
        """Makes workers serve a queue, and give it these settings when they start."""
        warn_of_values({"queue": name})
        fields = queue_fields(settings)
        self._claims.add(f"a declaration of the queue {name}", fields, "merge the two")
        self._queues[name] = fields

    def declare(
        self,
        *,
        always: bool = False,
        prune_schedules: bool = True,
        current: bool = False,
        preview: bool = False,
    ) -> None:
        """Creates and updates the queues and schedules now, as the start of a worker does.

        The options stand for its flags `--declare always`, `--prune-schedules`, `--declare only`
        and `--declare preview`. With `current`, even earlier code applies while newer workers run.
        """
        self._load_for_deploy()
        mode = "preview" if preview else "deploy" if current else "start"
        body = self._declaration(
            (), mode=mode, force=always, prune=prune_schedules, rollback_after_ms=0
        )

        async def apply() -> None:
            declaration = Declaration(self._producer.client(), self.queue, body)
            await declaration.send()
            for item in declaration.report["unapplied"]:
                if item.get("code") not in (None, "schedule_not_found"):
                    raise DeclarationRejected(item["detail"])

        threads.run_alone(apply())

    def asgi(self, *, secret: Secrets, deploy_wait: Duration = DEPLOY_WAIT) -> AsgiHandler:
        """Returns an ASGI application that runs the tasks which `ferry push` sends to it.

        Args:
            secret: The secret of `ferry push`, or several. Raises ValueError if one is invalid.
            deploy_wait: Time for which a job that this code cannot run uses no attempts.
        """
        return AsgiHandler(PushedHandler(self, deploy_wait), secret)

    def wsgi(self, *, secret: Secrets, deploy_wait: Duration = DEPLOY_WAIT) -> WsgiHandler:
        """Returns a WSGI application like that of `asgi`."""
        return WsgiHandler(PushedHandler(self, deploy_wait), secret)

    def around(self, hook: Hook) -> Hook:
        """Runs each attempt inside the context manager that `hook` returns. Is a decorator."""
        self._hooks.of_attempt.append(checked(hook))
        return hook

    def around_process(self, hook: ProcessHook) -> ProcessHook:
        """Runs each process that calls functions inside a context manager. Is a decorator."""
        self._hooks.of_process.append(checked(hook))
        return hook

    def around_worker(self, hook: WorkerHook) -> WorkerHook:
        """Runs the main process of a worker inside a context manager. Is a decorator."""
        self._hooks.of_worker.append(checked(hook))
        return hook

    def on(self, *events: EventName) -> Callable[[Listener], Listener]:
        """Returns a decorator for a function that workers call after the end of an attempt."""
        if not events or not set(events) <= set(get_args(EventName)):
            raise ValueError(f"on() needs some of the events {', '.join(get_args(EventName))}")

        def declare(listener: Listener) -> Listener:
            if inspect.iscoroutinefunction(listener):
                raise TypeError("a listener runs in a thread, and must be an ordinary function")
            for event in events:
                self._hooks.listeners.setdefault(event, []).append(listener)
            return listener

        return declare

    def named(self, name: str) -> TaskFunction[..., Any]:
        """Returns the task with a name. If another program declares it, nothing is checked."""

        def elsewhere(*args: Any, **kwargs: Any) -> Any:
            raise LookupError(f"this process has no task named {name!r}")

        return self.tasks.get(name) or TaskFunction(self, elsewhere, name, self._defaults, False)

    def jobs(self, **conditions: Unpack[JobFilter]) -> Jobs:
        """Selects jobs. The default queue is that of the task `name`, or of the application."""
        queue = self.named(conditions["name"]).queue if "name" in conditions else self.queue
        return Jobs(self._producer, {"queue": queue, **conditions})

    def job(self, job_id: str) -> Job[Any]:
        """Returns the job with an id, whichever process has enqueued it."""
        return Job(self._producer, str(job_id))

    def enqueue_many(
        self, steps: Iterable[Step[R]], *, idempotency_key: str | None = None
    ) -> list[Job[R]]:
        """Enqueues calls in order, up to 1,000 with each request.

        Each request enqueues all of its calls or none. If a later one fails, raises PartlyEnqueued.
        A repetition with the same `idempotency_key`, or with the `key` of OutcomeUnknown, is safe.
        """
        return self._producer.run(self._enqueue_many(steps, idempotency_key))

    async def aenqueue_many(
        self, steps: Iterable[Step[R]], *, idempotency_key: str | None = None
    ) -> list[Job[R]]:
        """Enqueues calls like `enqueue_many`, from asyncio."""
        return await self._producer.arun(self._enqueue_many(steps, idempotency_key))

    def _enqueue_many(self, steps: Iterable[Step[R]], key: str | None) -> Operation[list[Job[R]]]:
        if key is not None:
            task_fields({"idempotency_key": key})
        calls, producer = group(steps).steps, self._producer
        for step in calls:
            if step.dependencies or step.task.settings.get("idempotency_key"):
                raise ValueError(f"{step} needs its own request: call its enqueue()")
        ids = (yield from producer.enqueue_many(calls, key)) if calls else []
        return [Job(producer, id_, step.task) for id_, step in zip(ids, calls, strict=True)]

    def _declare(
        self,
        function: Callable[..., Any],
        name: str | None = None,
        check: bool = True,
        retry_on: RetryOn | None = None,
        _batch: Batch | None = None,
        **options: Any,
    ) -> TaskFunction[Any, Any]:
        if isinstance(function, TaskFunction):
            raise TypeError(f"{function.name} is a task already: put @app.task below @app.cron")
        if not callable(function):
            raise TypeError(f"expected a function, not {function!r}; options need their names")
        name = name or f"{function.__module__}." * self._module_names + function.__name__
        check_names(options, Options)
        warn_of_values(options)
        origin = Origin(function)
        if name in self.tasks and name in self._origins:
            origin.follow(self._origins[name], name)
        self._origins[name] = origin
        if _batch is not None:
            function = for_one_item(function, _batch)
        own: Any = options
        task = TaskFunction[Any, Any](self, function, name, merged(self._defaults, own), check)
        task.batch, task._retry_on = _batch, None if retry_on is None else predicate_of(retry_on)
        self.tasks[name] = task
        return task

    def _add_schedule(
        self, name: str, settings: dict[str, Any], step: Callable[[], Step[Any]], call: object
    ) -> None:
        full_name = safe_name(f"{self.queue}.{name}")
        advice = "give this one another name with app.schedule"
        self._claims.add(f"a schedule {full_name}", (name, settings, call), advice)
        self._schedules[full_name] = settings, step

    def _import_tasks(self) -> None:
        for module in self._include:
            importlib.import_module(module)

    def _load(self) -> None:
        """Imports the included modules. Raises TypeError if a task or a schedule cannot work."""
        self._import_tasks()
        for task in self.tasks.values():
            task.signature()
        self._schedule_documents()

    def _load_for_deploy(self) -> None:
        """Also raises ValueError if a task has replaced another one, which only tests may do."""
        self._load()
        for name, origin in self._origins.items():
            if origin.hides_a_task:
                raise replaced(name)

    def _served_queues(self) -> list[str]:
        """Leaves out those that are only for schedules of other programs."""
        schedules = self._schedule_documents().values()
        names = {self.queue, *self._queues, *(it.queue for it in self.tasks.values())}
        names |= {it["queue"] for it in schedules if it["task"]["type"] in self.tasks}
        return [it for it in self._queue_documents() if it in names]

    def _declaration(self, served: Iterable[str], **options: Any) -> dict[str, Any]:
        """Returns the body of `PUT /v1/applications/{application}`."""
        queues = {**{name: {} for name in served}, **copy.deepcopy(self._queue_documents())}
        for name, task in self.tasks.items():
            if not name.endswith((FAILED, CANCELLED)):
                declared = task._new_task().get("declared", {})
                queues[task.queue].setdefault("types", {})[name] = declared
        schedules = self._schedule_documents()
        return {**options, "name": self._name, "queues": queues, "schedules": schedules}

    def _queue_documents(self) -> dict[str, dict[str, Any]]:
        """Returns the declared settings of all queues that tasks or schedules use."""
        names = [task.queue for task in self.tasks.values()]
        names += [schedule["queue"] for schedule in self._schedule_documents().values()]
        return {name: self._queues.get(name, {}) for name in [self.queue, *names, *self._queues]}

    def _schedule_documents(self) -> dict[str, dict[str, Any]]:
        """Returns the schedules as the HTTP API expects them."""
        documents = {}
        for name, (settings, make_step) in self._schedules.items():
            step = make_step()
            task = json.loads(step.encode())
            documents[name] = {**settings, "queue": step.task.queue, "task": task}
        return documents
