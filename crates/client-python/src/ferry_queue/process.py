"""Detects a fork. The child must not use its parent's threads and connections.

`os.register_at_fork` is not enough: servers such as uWSGI fork in C, and skip those hooks. Nor is
the process id, which can be equal in another namespace.
"""

from __future__ import annotations

import contextlib
import mmap
import os
import sys
import threading
from collections.abc import Callable
from typing import Generic, TypeVar

T = TypeVar("T")
Identity = tuple[int, int]

# Python has no name for this advice of Linux.
MADV_WIPEONFORK = 18


def wiped_by_forks() -> memoryview:
    """Returns eight bytes that are zero in each forked child, if the system can do that."""
    if sys.platform == "linux":
        with contextlib.suppress(OSError):
            page = mmap.mmap(-1, 8, mmap.MAP_PRIVATE)
            page.madvise(MADV_WIPEONFORK)
            return memoryview(page)
    return memoryview(bytearray(8))


# A number that is higher than in all ancestors, and a copy of it that children inherit.
generation = wiped_by_forks().cast("Q")
inherited = 0


def identity() -> Identity:
    """Returns a value that differs from that of each process from which this one was forked."""
    global inherited
    # In this order, all threads that find a zero write the same number.
    following = inherited + 1
    if not generation[0]:
        generation[0] = following
    inherited = generation[0]
    return os.getpid(), inherited


def is_uwsgi_master() -> bool:
    """Returns True in the process that forks the workers of uWSGI."""
    worker_id = getattr(sys.modules.get("uwsgi"), "worker_id", None)
    return worker_id is not None and worker_id() == 0


class PerProcess(Generic[T]):
    """A value that each process creates once, at first use."""

    def __init__(self, create: Callable[[], T]) -> None:
        self._create = create
        # Keeps the values of ancestors, because their finalizers could disturb those processes.
        self._values: dict[Identity, T] = {}
        # Reentrant, because the garbage collector can run a finalizer that needs the value.
        self._locks: dict[Identity, threading.RLock] = {}

    def get(self) -> T:
        """Returns the value of this process."""
        process = identity()
        if process not in self._values:
            with self._locks.setdefault(process, threading.RLock()):
                if process not in self._values:
                    self._values[process] = self._create()
        return self._values[process]
