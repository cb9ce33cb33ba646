"""The Django tasks that this process knows. The name of a job is only ever looked up here."""

from __future__ import annotations

import importlib
from collections.abc import Iterable

from django.apps import apps
from django.utils.module_loading import module_has_submodule

from ferry_queue.django.framework import Task

# By module path, as the decorator has declared them.
tasks: dict[str, Task[..., object]] = {}


def register(task: Task[..., object]) -> None:
    """Remembers a task, unless it is a copy that `using` has made."""
    known = tasks.get(task.module_path)
    if known is None or known.func is not task.func:
        tasks[task.module_path] = task


def discover(include: Iterable[str]) -> None:
    """Imports the module `tasks` of each installed app, and the modules in `include`."""
    configs = apps.get_app_configs()
    names = [f"{app.name}.tasks" for app in configs if module_has_submodule(app.module, "tasks")]
    for name in [*names, *include]:
        # Includes the tasks of other backends, which `using(backend=...)` can send to Ferry.
        for value in list(vars(importlib.import_module(name)).values()):
            # `isinstance` would evaluate Django's lazy objects.
            if issubclass(type(value), Task):
                register(value)
