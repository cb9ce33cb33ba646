"""Builds the `App` of a backend from its entry in the setting `TASKS`."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from os import PathLike
from typing import Any, TypedDict

from django.core.exceptions import ImproperlyConfigured

from ferry_queue.app import App, Options, QueueOptions, Step, TaskFunction
from ferry_queue.app.options import check_names, task_fields
from ferry_queue.app.steps import safe_name
from ferry_queue.django.documents import options_of
from ferry_queue.django.execution import function_for
from ferry_queue.django.framework import Task, normalize_json
from ferry_queue.transport.envelopes import ValueStore

# Options that a Django task has attributes for, or that cannot be the same for all of its jobs.
PER_CALL = {"queue", "priority", "delay", "run_at", "idempotency_key"}
RETRY_OPTIONS = {"retry", "max_attempts"}


class BackendOptions(TypedDict, total=False):
    """The `OPTIONS` of a backend. Those without a description are arguments of `App`."""

    servers: str | Sequence[str]
    api_key: str
    authority: str | PathLike[str]
    timeout: float
    include: Sequence[str]
    defaults: Options
    name: str
    sealing_keys: str | Sequence[str]
    store: ValueStore
    prefix: str
    tasks: dict[str, Options]
    """Options by the module path of a task."""
    queues: dict[str, QueueOptions]
    """Settings by the name of a queue."""


class Configuration:
    """The `App` of a backend, and the options of its jobs."""

    def __init__(self, alias: str, queues: Collection[str], options: Mapping[str, Any]) -> None:
        """Raises ImproperlyConfigured for a wrong option or queue name."""
        self._alias = alias
        arguments = dict(options)
        include = arguments.pop("include", ())
        self.include: list[str] = [include] if isinstance(include, str) else list(include)
        self.task_options: dict[str, Options] = arguments.pop("tasks", {})
        self._queue_options: dict[str, QueueOptions] = arguments.pop("queues", {})
        try:
            check_names(options, BackendOptions)
            for each in (arguments.get("defaults", {}), *self.task_options.values()):
                check_task_options(each)
            first = "default" if "default" in queues else min(queues, default="default")
            self.app = App(first, **arguments)
            for name in sorted({*queues, *self._queue_options}):
                check_queue(name, queues)
                self.app.declare_queue(name, **self._queue_options.get(name, {}))
        except (TypeError, ValueError, AttributeError) as error:
            raise ImproperlyConfigured(f"TASKS[{alias!r}]: {error}") from None

    def declare(self, task: Task[..., Any]) -> TaskFunction[Any, Any]:
        """Returns the task of the `App` for a Django task."""
        name = task.module_path
        if name not in self.app.tasks:
            queue = task.queue_name if task.backend == self._alias else None
            options: Options = {**self.task_options.get(name, {}), "queue": queue}
            self.app.task(name=name, **options)(function_for(task, self._alias))
        return self.app.tasks[name]

    def step(self, task: Task[..., Any], args: Any, kwargs: Any) -> Step[Any]:
        """Returns a call. Raises TypeError for an argument that Django does not allow."""
        declared, options = self.declare(task), options_of(task)
        options["labels"] = {**(declared.settings.get("labels") or {}), **(options["labels"] or {})}
        if task.queue_name == declared.queue:
            del options["queue"]
        # Django's tasks are written to run once, and Ferry's default is to retry.
        if RETRY_OPTIONS.isdisjoint(
            [*declared.settings, *self._queue_options.get(task.queue_name, {})]
        ):
            options["max_attempts"] = 1
        return Step(declared.options(**options), normalize_json(args), normalize_json(kwargs))


def check_task_options(options: Options) -> None:
    """Raises TypeError or ValueError for options that the settings cannot give a task."""
    task_fields(options)
    if wrong := PER_CALL.intersection(options):
        raise ValueError(
            f"OPTIONS cannot set {min(wrong)}; a task has queue_name, priority and run_after"
        )


def check_queue(name: str, queues: Collection[str]) -> None:
    """Raises ValueError for a queue that the cluster or the backend would reject."""
    if name != safe_name(name) or not name.strip("."):
        raise ValueError(f"a queue name has 1 to 80 of the characters A-Z a-z 0-9 . _ -: {name!r}")
    if queues and name not in queues:
        raise ValueError(f"OPTIONS has settings for the queue {name}, which QUEUES lacks")
