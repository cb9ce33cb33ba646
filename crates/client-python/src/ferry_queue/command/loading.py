"""Imports an application and sets up the log, in the worker and in each of its processes."""

from __future__ import annotations

import importlib
import logging
import sys
from pathlib import Path

from ferry_queue.aio.report import TaskLogHandler
from ferry_queue.app import App
from ferry_queue.escape import escape_record
from ferry_queue.running.attempt import current
from ferry_queue.system import has_gevent


class AppNotFound(Exception):
    """The argument of the command does not name an application that can run."""


def load(path: str, log_level: str) -> App:
    """Returns the application `module:attribute`, with all its tasks."""
    name, _, attribute = path.partition(":")
    name = name.replace("\\", "/").removeprefix("./").removesuffix(".py").replace("/", ".")
    if not all(part and not part.isspace() for part in name.split(".")):
        raise AppNotFound(f"{path!r} is not a module, such as tasks or shop.tasks:app")
    if str(Path.cwd()) not in sys.path:
        sys.path.insert(0, str(Path.cwd()))
    try:
        module = importlib.import_module(name)
    except ModuleNotFoundError as error:
        if not f"{name}.".startswith(f"{error.name}."):
            raise
        raise AppNotFound(f"there is no module {name} in {Path.cwd()} or in this Python") from None
    app = getattr(module, attribute or "app", None)
    if not isinstance(app, App):
        others = [f"{name}:{key}" for key, it in vars(module).items() if isinstance(it, App)]
        hint = f"; did you mean {others[0]}?" if others else ""
        raise AppNotFound(f"{name}:{attribute or 'app'} is not a ferry_queue.App{hint}")
    app._load_for_deploy()
    if has_gevent():
        raise AppNotFound(
            f"{name} calls gevent.monkey.patch_all(), which would make the worker hang; "
            "patch only in the module that starts your web server"
        )
    if not app.tasks:
        raise AppNotFound(f"{path} has no tasks; name their modules in App(include=[...])")
    set_up_log(log_level)
    return app


def set_up_log(level: str) -> None:
    """Logs to stderr, unless the application has set up the log itself."""
    root = logging.getLogger()
    logging.getLogger("ferry_queue").setLevel(level.upper())
    # `dictConfig` disables the loggers that exist when the application is imported.
    for name in ("ferry_queue", "ferry_queue.client", "ferry_queue.worker"):
        logging.getLogger(name).disabled = False
    if all(isinstance(handler, TaskLogHandler) for handler in root.handlers):
        handler = logging.StreamHandler()
        handler.setFormatter(Formatter("%(asctime)s %(levelname)-7s %(task)s%(message)s"))
        root.addHandler(handler)
        root.setLevel(level.upper())
    # Otherwise, what functions print would stay in a buffer if the output is a pipe.
    if hasattr(sys.stdout, "reconfigure"):
        sys.stdout.reconfigure(line_buffering=True)


class Formatter(logging.Formatter):
    """Adds the id of the running task, and makes the text of users harmless to terminals."""

    default_msec_format = "%s.%03d"

    def format(self, record: logging.LogRecord) -> str:
        """Returns the lines of a record."""
        attempt = current.get()
        record.task = "" if attempt is None else f"[{attempt.task['id']}] "
        return escape_record(super().format(record))
