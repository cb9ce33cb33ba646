"""The thread of the event loop, and the threads that run the functions of tasks."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import contextvars
import queue
import threading
from collections import deque
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, TypeVar

from ferry_queue import system
from ferry_queue.process import PerProcess

T = TypeVar("T")


class BackgroundLoop:
    """An event loop in a daemon thread, shared by all blocking objects of the process.

    It extends leases while the other threads are busy.
    """

    def __init__(self, name: str = "ferry") -> None:
        self.loop = system.new_background_loop()
        self._is_closed = self._is_called = False
        self._starts: deque[Callable[[], None]] = deque()
        self._thread = threading.Thread(target=self._run_forever, name=name, daemon=True)
        self._thread.start()

    @classmethod
    def shared(cls) -> BackgroundLoop:
        """Returns the loop of this process, which the first call starts."""
        return shared_loop.get()

    def start(self, coroutine: Coroutine[Any, Any, T]) -> concurrent.futures.Future[T]:
        """Starts a coroutine on the loop."""
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop)

    def run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Runs a coroutine on the loop and returns its result."""
        if threading.current_thread() is self._thread:
            coroutine.close()
            raise RuntimeError(
                "blocking calls would deadlock in a coroutine that a worker runs: "
                "use ferry_queue.aio there"
            )
        future = self.start(coroutine)
        try:
            while system.WAIT_MAX and not future.done():
                with contextlib.suppress(concurrent.futures.TimeoutError):
                    future.exception(system.WAIT_MAX)
            return future.result()
        except BaseException:
            future.cancel()
            raise

    def run_to_end(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """A cheaper `run` for threads that get no signals. They share one wake-up of the loop."""
        ended, tasks = threading.Lock(), list[asyncio.Task[T]]()

        def start() -> None:
            tasks.append(self.loop.create_task(coroutine))
            tasks[0].add_done_callback(lambda _: ended.release())

        ended.acquire()
        self._starts.append(partial(contextvars.copy_context().run, start))
        if not self._is_called:
            self._is_called = True
            self.loop.call_soon_threadsafe(self._start_all)
        ended.acquire()
        return tasks.pop().result()

    def close(self) -> None:
        """Ends the thread as soon as the loop is not blocked."""
        self._is_closed = True
        with contextlib.suppress(RuntimeError):
            self.loop.call_soon_threadsafe(self.loop.stop)

    def _start_all(self) -> None:
        self._is_called = False
        while self._starts:
            self._starts.popleft()()

    def _run_forever(self) -> None:
        while not self._is_closed:
            # asyncio passes these on if any task raises them, such as one that a function started.
            with contextlib.suppress(KeyboardInterrupt, SystemExit):
                self.loop.run_forever()
        self.loop.run_until_complete(self.loop.shutdown_asyncgens())
        self.loop.close()


shared_loop = PerProcess(BackgroundLoop)


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine on the shared background loop and returns its result."""
    return BackgroundLoop.shared().run(coroutine)


def run_alone(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine on a loop of its own, and leaves no thread behind, so a fork is safe."""
    background = BackgroundLoop()
    try:
        result = background.run(coroutine)
        background.run(background.loop.shutdown_default_executor())
        return result
    finally:
        background.close()
        background._thread.join()


class LazyObject(PerProcess[T]):
    """An asyncio object that each process creates on the background loop, at first use."""

    def __init__(self, create: Callable[[], T]) -> None:
        async def create_on_loop() -> T:
            return create()

        super().__init__(lambda: run(create_on_loop()))


class DaemonThreads:
    """A thread pool that does not keep the process alive.

    At exit, the pools of `concurrent.futures` wait for their functions. A function that hangs would
    block the exit of a worker that has already released its task.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._calls: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._idle = threading.Semaphore(0)
        self._started = 0
        # Python 3.12.0 to 3.12.2 start no threads while they exit, when calls may still arrive.
        self._start_thread()
        self._idle.release()

    def submit(self, function: Callable[[], None]) -> None:
        """Calls a function in an idle thread, or in a new one if there is none."""
        self._calls.put(function)
        if not self._idle.acquire(blocking=False):
            # If the system allows no more threads, the call waits for a busy one.
            with contextlib.suppress(RuntimeError):
                self._start_thread()

    def shutdown(self) -> None:
        """Ends each thread once it is idle."""
        for _ in range(self._started):
            self._calls.put(None)

    def _start_thread(self) -> None:
        name = f"{self._name}-{self._started + 1}"
        threading.Thread(target=self._run, name=name, daemon=True).start()
        self._started += 1

    def _run(self) -> None:
        while (call := self._calls.get()) is not None:
            call()
            # Allows the function, its arguments and its result to be garbage-collected.
            del call
            self._idle.release()
