"""`DjangoApp` for a Django project, and `FerryBackend` for Django's Tasks framework.

Each backend in the setting `TASKS` has an `App`, in which every Django task is a task named after
its module and function. `ferry-worker ferry_queue.django` runs the `App` of the default backend,
and `ferry-worker ferry_queue.django:app_ALIAS` that of another one.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ferry_queue.django.backend import FerryBackend
    from ferry_queue.django.project import DjangoApp
    from ferry_queue.django.push import push_view
    from ferry_queue.django.relay import enqueue_in

__all__ = ["DjangoApp", "FerryBackend", "enqueue_in", "push_view"]

MODULES = {
    "DjangoApp": "project",
    "FerryBackend": "backend",
    "enqueue_in": "relay",
    "push_view": "push",
}


def __getattr__(name: str) -> Any:
    # Imported late, because these modules need Django's settings.
    if name in MODULES:
        return getattr(importlib.import_module(f"{__name__}.{MODULES[name]}"), name)
    if name == "app" or name.startswith("app_"):
        from ferry_queue.django.worker import load_app

        return load_app(name.partition("_")[2] or "default")
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
