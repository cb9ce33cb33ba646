"""Deprecated: the package of release 0da5c6b0, built on `ferry_queue`. Import that package instead.

A class that behaves alike in both packages is the same object, so `except ferry.Refused` catches
the errors of `ferry_queue`. The others are subclasses that override only the differences. Each
module is where that release had it, because imports and pickles contain the names of modules.
"""

import logging
import warnings

from ferry import aio as aio
from ferry import background as background
from ferry import client as client
from ferry import functions as functions
from ferry import servers as servers
from ferry.errors import (
    FerryError,
    LeaseLost,
    NotWritten,
    OutcomeUnknown,
    Refused,
    RemoteTraceback,
    TaskFailed,
)
from ferry.executor import Executor
from ferry.future import TaskFuture
from ferry.options import TaskOptions
from ferry.queue import DistributedQueue
from ferry.scheduler import DistributedTaskScheduler

__all__ = [
    "DistributedQueue",
    "DistributedTaskScheduler",
    "Executor",
    "FerryError",
    "LeaseLost",
    "NotWritten",
    "OutcomeUnknown",
    "Refused",
    "RemoteTraceback",
    "TaskFailed",
    "TaskFuture",
    "TaskOptions",
]

warnings.warn(
    "the package ferry is deprecated: use ferry_queue, whose manual lists the differences",
    DeprecationWarning,
    stacklevel=2,
)

# Levels and handlers of the loggers `ferry` and `ferry.worker` then apply to all records.
logging.getLogger("ferry_queue").parent = logging.getLogger("ferry.worker")
