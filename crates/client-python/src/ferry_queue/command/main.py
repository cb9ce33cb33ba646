"""Reads the arguments of `ferry-worker`, and runs its worker until a signal stops it."""

from __future__ import annotations

import argparse
import dataclasses
import logging
import math
import os
import re
import sys
from collections.abc import Callable, Sequence
from typing import Any

from ferry_queue import system
from ferry_queue.app.batch import SLOTS_MAX
from ferry_queue.command.leftovers import end, exit_within
from ferry_queue.command.loading import AppNotFound, load, set_up_log
from ferry_queue.command.reload import IS_WATCHED, run_and_reload
from ferry_queue.command.service import Service, WorkerHung
from ferry_queue.command.settings import Settings
from ferry_queue.errors import FerryError
from ferry_queue.running.processes import ChildFailed
from ferry_queue.shutdown import stop_on_signals
from ferry_queue.transport.attempt import only_runs_jobs

# Seconds that running tasks have to finish with `--reload`.
RELOAD_GRACE = 1.0
# Seconds in which a second signal is taken for a copy of the first.
SIGNAL_ECHO = 0.1
# The flags for seconds, with their ranges.
TIMES = [
    ("grace", 0, math.inf, "time for running tasks after a signal"),
    ("session", 1, 600, "time until others get the tasks if this worker dies"),
    ("deploy-wait", 0, math.inf, "time for which an unknown task waits for a newer worker"),
    ("hung-after", 0, math.inf, "time after its limit at which a function counts as hung"),
]
EPILOG = """\
examples:
  ferry-worker tasks                       serve all queues of `app` in tasks.py
  ferry-worker shop.tasks:jobs --reload    restart when the code changes
  ferry-worker tasks --mode processes --queue images --resource gpu=2

FERRY_SERVER names the nodes of the cluster; the default is those of `ferry dev`.
The first Ctrl-C or SIGTERM finishes the running tasks; the second returns them to their queues."""

log = logging.getLogger("ferry_queue.worker")


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs the command, and returns its exit code."""
    arguments = sys.argv[1:] if arguments is None else arguments
    options = parser().parse_args(arguments)
    if (options.max_jobs or options.max_memory) and options.mode != "processes":
        parser().error("--max-jobs and --max-memory need --mode processes")
    if options.mode == "processes" and not system.HAS_PROCESS_MODE:
        return fail("--mode processes is not available on Windows; use threads or asyncio")
    if options.reload and not os.environ.pop(IS_WATCHED, None):
        set_up_log(options.log_level)
        run_and_reload([sys.executable, "-m", "ferry_queue", *arguments])
        return 0
    if options.grace is None and options.reload:
        options.grace = RELOAD_GRACE
    try:
        app = load(options.path, options.log_level)
    except AppNotFound as error:
        return fail(error)
    service, settings, code = None, settings_from(options), 0
    try:
        if settings.declare in ("only", "preview"):
            preview = settings.declare == "preview"
            app.declare(current=True, prune_schedules=settings.prune_schedules, preview=preview)
            return 0
        only_runs_jobs.set()
        service = Service(app, settings)
        with service.hooks:
            stop_on_signals(service.ended, service.stop, settings.grace, SIGNAL_ECHO, end)
        service.ended.result()
        log.info("the worker has stopped")
    except (FerryError, ChildFailed, WorkerHung, OSError, ValueError) as error:
        code = fail(error)
    if service is not None:
        exit_within(service.exit_time(), code)
    return code


def fail(error: Exception | str) -> int:
    """Prints an error that needs no traceback, and returns the exit code."""
    print(f"ferry-worker: {error}", file=sys.stderr)
    return 1


def settings_from(options: argparse.Namespace) -> Settings:
    """Returns the settings of the worker."""
    cores = system.core_count()
    slots = options.slots or {"threads": 10, "asyncio": 100, "processes": cores}[options.mode]
    given = {**vars(options), "slots": slots}
    given.update(
        resources=dict(options.resources),
        labels=dict(options.labels),
        queue_slots=dict(options.queue_slots),
    )
    names = (field.name for field in dataclasses.fields(Settings))
    return Settings(**{name: given[name] for name in names if given[name] is not None})


def parser() -> argparse.ArgumentParser:
    """Returns the parser of the arguments."""
    result = argparse.ArgumentParser(
        prog="ferry-worker",
        usage="%(prog)s APP [OPTIONS]",
        description="Run the tasks of a ferry_queue.App.",
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        # A later flag could make an abbreviation ambiguous.
        allow_abbrev=False,
    )
    add = result.add_argument
    add("path", metavar="APP", help="MODULE:ATTRIBUTE, or MODULE if the attribute is `app`")
    add(
        "--mode",
        choices=["threads", "asyncio", "processes"],
        default="threads",
        help="where functions run; only processes can be stopped (default: threads)",
    )
    add(
        "--slots",
        type=number(int, 1, SLOTS_MAX),
        metavar="N",
        help="tasks at a time (default: 10 threads, 100 with asyncio, or a process per core)",
    )
    add(
        "--prefetch",
        type=number(int, 0, SLOTS_MAX),
        metavar="N",
        help="tasks that may wait for a slot (default: up to 200, while tasks are short)",
    )
    add(
        "--queue",
        dest="queues",
        action="extend",
        type=lambda text: text.split(","),
        metavar="NAME",
        help="serve only this queue; can be repeated (default: all of the application)",
    )
    add(
        "--queue-slots",
        action="append",
        default=[],
        type=pair(number(int, 1, SLOTS_MAX), "NAME=N"),
        metavar="NAME=N",
        help="give a queue slots of its own; can be repeated",
    )
    add(
        "--max-jobs",
        type=number(int, 1, math.inf),
        metavar="N",
        help="replace a process after this number of jobs",
    )
    add(
        "--max-memory",
        type=size,
        metavar="SIZE",
        help="replace a process that is larger after a job, such as 500MB",
    )
    add("--health", type=address, metavar="HOST:PORT", help="serve /livez and /readyz")
    add(
        "--prune-schedules",
        action=argparse.BooleanOptionalAction,
        help="delete the schedules that the code no longer declares (default: yes)",
    )
    add("--reload", action="store_true", help="restart when a Python file in this folder changes")
    add("--drain", action="store_true", help="stop when no task is ready or running")
    add("--name", help="a name that no other running worker has (default: host and process)")
    for flag, kind, form, text in (
        ("resource", int, "NAME=N", "a resource that tasks share, such as gpu=2"),
        ("label", str, "NAME=VALUE", "a label that tasks can select, such as zone=a"),
    ):
        many: dict[str, Any] = {"dest": f"{flag}s", "action": "append", "default": []}
        add(
            f"--{flag}",
            type=pair(kind, form),
            metavar=form,
            help=f"{text}; can be repeated",
            **many,
        )
    for flag, low, high, text in TIMES:
        default = getattr(Settings, flag.replace("-", "_"))
        parse = number(float, low, high)
        add(f"--{flag}", type=parse, metavar="SECONDS", help=f"{text} (default: {default:g})")
    add(
        "--declare",
        choices=["changes", "always", "never", "only", "preview"],
        help="apply the queue settings and schedules of the code; `only` does so for a deploy, and "
        "exits; `preview` only prints what that would change (default: changes)",
    )
    add(
        "--log-level",
        type=str.lower,
        choices=["debug", "info", "warning", "error"],
        default="info",
        help="info has a line for each task (default: info)",
    )
    return result


def number(kind: Callable[[str], float], low: float, high: float) -> Callable[[str], float]:
    """Returns the parser of a number in a range."""

    def parse(text: str) -> float:
        try:
            if low <= kind(text) <= high:
                return kind(text)
        except ValueError:
            pass
        limits = f"from {low} to {high}" if high < math.inf else f"of at least {low}"
        raise argparse.ArgumentTypeError(f"must be a number {limits}, not {text!r}")

    return parse


def size(text: str) -> float:
    """Parses a number of bytes. It needs a unit, because Celery's option is in kilobytes."""
    found = re.fullmatch(r"(\d+(?:\.\d+)?) ?([kmg])(i?)b?", text.lower())
    if not found or not float(found[1]):
        raise argparse.ArgumentTypeError(f"must be a size such as 500MB or 1GiB, not {text!r}")
    return float(found[1]) * math.pow(1024 if found[3] else 1000, " kmg".index(found[2]))


def address(text: str) -> tuple[str, int]:
    """Parses a host with a port."""
    host, _, port = text.rpartition(":")
    if not (host and port.isdecimal() and int(port) < 1 << 16):
        raise argparse.ArgumentTypeError(f"must be like 0.0.0.0:8080, not {text!r}")
    return host.strip("[]"), int(port)


def pair(kind: Callable[[str], Any], form: str) -> Callable[[str], tuple[str, Any]]:
    """Returns the parser of a name with a value."""

    def parse(text: str) -> tuple[str, Any]:
        try:
            name, value = text.split("=", 1)
            return name, kind(value)
        except ValueError:
            raise argparse.ArgumentTypeError(f"must be {form}, not {text!r}") from None

    return parse
