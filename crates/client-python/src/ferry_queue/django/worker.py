"""Sets up Django for `ferry-worker`, in the worker and in each of its processes."""

from __future__ import annotations

from django import db
from django.core.exceptions import ImproperlyConfigured

from ferry_queue.app import App
from ferry_queue.command.loading import AppNotFound
from ferry_queue.django.project import set_up


def load_app(alias: str) -> App:
    """Returns the `App` of a backend, with all tasks of the project."""
    try:
        set_up()
        app = declare_tasks(alias)
    except AttributeError as error:
        # The command would take it for a module without an `App`, and hide the traceback.
        raise ImportError("cannot import the Django project") from error
    # Imports may have opened connections in this thread, which need not run tasks.
    db.connections.close_all()
    return app


def declare_tasks(alias: str) -> App:
    """Imports the tasks, and declares them in the `App` of a backend."""
    # These modules read the settings.
    from ferry_queue.django import registry
    from ferry_queue.django.backend import FerryBackend
    from ferry_queue.django.framework import task_backends

    backend = task_backends[alias] if alias in task_backends.settings else None
    if not isinstance(backend, FerryBackend):
        raise AppNotFound(
            f"TASKS[{alias!r}] is not a ferry_queue.django.FerryBackend; "
            "for another backend, run ferry_queue.django:app_ALIAS"
        )
    try:
        configuration = backend.configuration
    except ImproperlyConfigured as error:
        raise AppNotFound(str(error)) from None
    registry.discover(configuration.include)
    if not registry.tasks:
        raise AppNotFound(
            "the project has no tasks; put them in tasks.py of an installed app, "
            "or name their modules in OPTIONS['include']"
        )
    for task in registry.tasks.values():
        configuration.declare(task)
    return configuration.app
