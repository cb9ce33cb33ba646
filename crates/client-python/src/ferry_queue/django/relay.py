"""Enqueues in the transaction of one of Django's databases."""

from __future__ import annotations

from typing import Any

from django.db import DEFAULT_DB_ALIAS, connections

from ferry_queue.app import TaskFunction
from ferry_queue.relay.methods import Insertable


def enqueue_in(task: Any, /, *args: Any, using: str | None = None, **kwargs: Any) -> str:
    """Inserts a row for `ferry relay` in the transaction of the database `using`; returns its id.

    Takes a task of an `App` or of Django with its arguments, or else a step or a group with the
    options of its own `enqueue_in`.
    """
    connection = connections[using or DEFAULT_DB_ALIAS]
    if isinstance(task, Insertable):
        return task.enqueue_in(connection, *args, **kwargs)
    if isinstance(task, TaskFunction):
        return task.step(*args, **kwargs).enqueue_in(connection)
    if not hasattr(task, "get_backend"):
        raise TypeError(f"expected a task, a step or a group, not {task!r}")
    # A project with only a `DjangoApp` may lack the Tasks framework.
    from ferry_queue.django.backend import FerryBackend
    from ferry_queue.django.framework import DummyBackend, ImmediateBackend

    backend = task.get_backend()
    if isinstance(backend, (DummyBackend, ImmediateBackend)):
        return str(task.enqueue(*args, **kwargs).id)
    if not isinstance(backend, FerryBackend):
        raise TypeError(f"TASKS[{task.backend!r}] is not a ferry_queue.django.FerryBackend")
    backend.validate_task(task)
    return backend.configuration.step(task, args, kwargs).enqueue_in(connection)
