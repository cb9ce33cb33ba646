"""Finishes submitted calls and running tasks before the process exits, and on signals.

Python stops its thread pools early during the exit of the interpreter, and tasks that still need
them would fail. When the main thread ends, this module therefore waits for the submitted calls
first, and then stops the workers of the process.
"""

from __future__ import annotations

import atexit

# This import registers the exit hook of the thread pools, which must be registered before ours.
import concurrent.futures.thread
import contextlib
import logging
import math
import signal
import threading
import time
import weakref
from collections.abc import Callable
from queue import Empty, SimpleQueue
from types import FrameType
from typing import Any, ClassVar

from ferry_queue import system
from ferry_queue.process import PerProcess
from ferry_queue.running import forks

log = logging.getLogger("ferry_queue.worker")

# Running workers, each with the function that stops it.
workers: PerProcess[dict[concurrent.futures.Future[Any], Callable[[], None]]] = PerProcess(dict)


class Finalizer:
    """Calls a function once, in a new thread, when its owner is closed or garbage-collected.

    If neither happens, the function is called at exit. The process waits until it returns.
    """

    pending: ClassVar[PerProcess[set[Finalizer]]] = PerProcess(set)

    def __init__(self, owner: object, function: Callable[[], None]) -> None:
        """`function` must not refer to `owner`, which would then never be garbage-collected."""
        self._function = function
        # Locked by the first call of `start`, and never unlocked.
        self._started = threading.Lock()
        self._finished = threading.Event()
        self.pending.get().add(self)
        weakref.finalize(owner, self.start).atexit = False

    def start(self) -> None:
        """Calls the function, unless it was called before."""
        if self in self.pending.get() and self._started.acquire(blocking=False):
            try:
                threading.Thread(target=self._run, name="ferry-shutdown").start()
            except RuntimeError:
                # Python 3.12.0 to 3.12.2 start no threads while they exit.
                self._run()

    def has_started(self) -> bool:
        """Returns True after the first call of `start`."""
        return self._started.locked()

    def wait(self) -> None:
        """Waits until the function has returned."""
        if self in self.pending.get():
            self._finished.wait()

    def _run(self) -> None:
        try:
            self._function()
        finally:
            self.pending.get().discard(self)
            self._finished.set()


def stop_before_exit(worker: concurrent.futures.Future[Any], stop: Callable[[], None]) -> None:
    """Makes the process call `stop` and wait for the worker before it exits."""
    workers.get()[worker] = stop
    worker.add_done_callback(lambda done: workers.get().pop(done, None))


def stop_on_signals(
    worker: concurrent.futures.Future[Any],
    stop: Callable[[float], object],
    grace: float,
    echo: float = 0.0,
    end: Callable[[int], object] | None = None,
) -> None:
    """Calls `stop(grace)` at the first SIGTERM, Ctrl-C or Ctrl-Break, and `stop(0)` at later ones.

    Ignores a repetition within `echo` seconds, as from a launcher that passes signals on.
    Returns when the worker ends. Outside the main thread it returns at once, because only that
    thread can handle signals. With `end`, a signal after the return calls it with an exit code.
    """
    if threading.current_thread() is not threading.main_thread():
        return
    steps = iter([(grace, "finishing running tasks; send the signal again to release them")])
    received: SimpleQueue[int | None] = SimpleQueue()
    worker.add_done_callback(lambda _: received.put(None))
    ignored_until: dict[int, float] = {}

    def handle(number: int, _: FrameType | None) -> None:
        # A handler can interrupt itself, so it must not log or take locks.
        if time.monotonic() >= ignored_until.get(number, -math.inf):
            ignored_until[number] = time.monotonic() + echo
            received.put(number)

    previous = {number: signal.signal(number, handle) for number in system.STOP_SIGNALS}
    forks.handlers.update(previous)
    try:
        while not worker.done():
            with contextlib.suppress(Empty):
                # A signal that reaches another thread is only handled when this one wakes up.
                if caught := received.get(timeout=0.2):
                    seconds, step = next(steps, (0.0, "releasing running tasks"))
                    stop(seconds)
                    log.warning("received %s: %s", signal.Signals(caught).name, step)
    finally:
        if end is None:
            forks.handlers.clear()
            for number, handler in previous.items():
                signal.signal(number, handler)
        else:
            codes = (128 + it for it in iter(received.get, -1) if it)
            threading.Thread(None, lambda: end(next(codes)), "ferry-signals", daemon=True).start()


def before_exit() -> None:
    """Finishes calls and stops workers, after the main thread has ended."""
    finalizers = list(Finalizer.pending.get())
    for finalizer in finalizers:
        finalizer.start()
    for finalizer in finalizers:
        finalizer.wait()
    running = workers.get().copy()
    for stop in running.values():
        stop()
    concurrent.futures.wait(running)


# `threading._register_atexit` is private, but no public hook runs before the thread pools stop.
# Its hooks run in reverse order.
getattr(threading, "_register_atexit", atexit.register)(before_exit)
