"""The application of a Django project."""

from __future__ import annotations

import os
from typing import Any

import django
from django import db
from django.apps import apps
from django.conf import ENVIRONMENT_VARIABLE, settings
from django.utils.module_loading import autodiscover_modules

from ferry_queue.app import App, TaskFunction
from ferry_queue.command.loading import AppNotFound


class DjangoApp(App):
    """An `App` that finds the `tasks.py` of installed apps, and names tasks with their modules."""

    def __init__(self, queue: str = "default", **options: Any) -> None:
        """Takes the arguments of `App`. Django need not be set up yet."""
        super().__init__(queue, **{"module_names": True, **options})
        self._has_discovered = False

    def named(self, name: str) -> TaskFunction[..., Any]:
        """Returns the task with a name, even if this process has not imported its module yet."""
        if name not in self.tasks and apps.ready:
            self._import_tasks()
        return super().named(name)

    def _import_tasks(self) -> None:
        if not self._has_discovered:
            autodiscover_modules("tasks")
            super()._import_tasks()
            self._has_discovered = True

    def _load(self) -> None:
        is_own_setup = not apps.ready
        set_up()
        super()._load()
        # Imports may have opened connections in this thread, which need not run tasks.
        if is_own_setup:
            db.connections.close_all()


def set_up() -> None:
    """Sets up Django for a worker, unless the application has."""
    if not (settings.configured or os.environ.get(ENVIRONMENT_VARIABLE)):
        raise AppNotFound(f"set {ENVIRONMENT_VARIABLE} to your settings, such as mysite.settings")
    if not apps.ready:
        django.setup()
