"""Enqueues jobs in the background, so that one request carries many of them."""

from __future__ import annotations

import atexit
import contextlib
import logging
import threading
import weakref
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass
from types import TracebackType
from typing import Any, TypeVar

from ferry_queue.app.job import Job
from ferry_queue.app.steps import Step
from ferry_queue.errors import RequestRejected, UnconfirmedJobs
from ferry_queue.process import PerProcess
from ferry_queue.transport.attempt import Answer, Request
from ferry_queue.transport.cluster import Cluster, Operation
from ferry_queue.transport.combined import (
    REQUEST_BYTES_MAX,
    WRITES_MAX,
    is_combinable,
    send_together,
    unsent,
)

R = TypeVar("R")

# Limit of the encoded jobs in a buffer. A single job may exceed it.
BYTES_MAX = 32 << 20

log = logging.getLogger("ferry_queue.client")
senders: PerProcess[weakref.WeakSet[Sender]] = PerProcess(weakref.WeakSet)
# Set once the exit has waited for all jobs. Nothing but their callers waits for later ones.
is_late = PerProcess(threading.Event)


class EnqueueBuffer:
    """Enqueues jobs without waiting for each. A job is safe only once its future is done.

    The end of a `with` block calls `flush`. Threads can share a buffer.
    """

    def __init__(self, size: int = 10_000) -> None:
        """`enqueue` waits while `size` jobs, or 32 MiB, are not confirmed."""
        if size < 1:
            raise ValueError(f"the size must be at least 1, not {size}")
        self._senders = PerProcess(lambda: Sender(size))

    def __enter__(self) -> EnqueueBuffer:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        self.flush()

    def enqueue(self, step: Step[R]) -> Future[Job[R]]:
        """Adds a call, such as `welcome.step(mail)`. Its future ends as `step.enqueue()` would.

        If the cluster was unreachable for earlier jobs, raises UnconfirmedJobs and adds nothing.
        """
        if not isinstance(step, Step):
            raise TypeError(f"expected a step, such as add.step(1, 2), not {step!r}")
        future = Future[Job[R]]()
        # It cannot be cancelled.
        future.set_running_or_notify_cancel()
        operation = step._enqueue(None, None)
        try:
            request = next(operation)
        except StopIteration as captured:
            future.set_result(captured.value)
            return future
        assert isinstance(request, Request)
        cluster, settings = step.task.app._producer.cluster, step.task.settings
        keys = {settings.get("key"), settings.get("unique")} - {None}
        self._senders.get().add(Buffered(request, operation, future, cluster, keys))
        return future

    def flush(self) -> None:
        """Waits for the jobs added so far. Raises UnconfirmedJobs if any job has ever failed."""
        self._senders.get().flush()


@dataclass(slots=True)
class Buffered:
    """A job whose future is not done."""

    request: Request
    # Turns the answer into the job.
    operation: Operation[Job[Any]]
    future: Future[Job[Any]]
    cluster: Cluster
    # Jobs that share one of these must keep their order.
    keys: set[str | None]
    # The number and the bytes of all jobs up to this one.
    position: tuple[int, int] = 0, 0

    def finish(self, result: Answer | Exception) -> None:
        """Ends the future, and so runs its callbacks."""
        try:
            if isinstance(result, Answer):
                self.operation.send(result)
            else:
                self.operation.throw(result)
        except StopIteration as end:
            self.future.set_result(end.value)
        except Exception as error:
            self.future.set_exception(error)


class Sender:
    """The jobs of a buffer in one process, and the thread that sends one request after another.

    That is no daemon, and runs only while there are jobs. So the process waits for them at exit.
    Ctrl-C can interrupt a caller anywhere, so no state depends on two of its steps.
    """

    def __init__(self, size: int) -> None:
        self._size = size
        # Unlike a condition, the lock cannot be interrupted as it is taken.
        self._lock = threading.RLock()
        self._changed = threading.Condition(self._lock)
        self._waiting: deque[Buffered] = deque()
        self._thread: threading.Thread | None = None
        # The positions of the last job, of the last one from a callback, and of the last ended one.
        self._added = self._follow_up = self._ended = 0, 0
        self._failures = 0
        self._first_error: Exception | None = None
        # An error that the next `add` has to report.
        self._outage: Exception | None = None
        senders.get().add(self)

    @property
    def unconfirmed(self) -> int:
        """The number of jobs whose futures are not done."""
        return self._added[0] - self._ended[0]

    def add(self, job: Buffered) -> None:
        """Adds a job once there is room. The callback of a future would wait for itself."""
        is_callback = self._thread is threading.current_thread()
        if not is_callback and not self._has_room():
            self._wait_until(self._has_room)
        with self._lock:
            if outage := self._outage:
                # Nobody would see the exception of a callback.
                self._outage = outage if is_callback else None
                raise UnconfirmedJobs(self._failures, outage) from outage
            count, size = self._added
            job.position = self._added = count + 1, size + len(job.request.content)
            self._waiting.append(job)
            if is_callback:
                self._follow_up = job.position
        self._start_sending()
        if not is_callback and is_late.get().is_set():
            self.wait()

    def wait(self) -> None:
        """Waits for the jobs added so far, and for those that their callbacks add."""
        added = self._added
        self._wait_until(lambda: self._ended >= max(added, self._follow_up))

    def flush(self) -> None:
        """See `EnqueueBuffer.flush`."""
        if self._thread is threading.current_thread():
            raise RuntimeError("the callback of a future cannot flush its buffer")
        self.wait()
        if error := self._first_error:
            raise UnconfirmedJobs(self._failures, error) from error

    def _has_room(self) -> bool:
        return self.unconfirmed < self._size and self._added[1] - self._ended[1] < BYTES_MAX

    def _wait_until(self, condition: Callable[[], bool]) -> None:
        """Also returns when there are no more jobs."""
        while True:
            self._start_sending()
            with self._lock:
                self._changed.wait_for(lambda: condition() or self._thread is None)
                if condition() or not self._waiting:
                    return

    def _start_sending(self) -> None:
        """Starts a thread if one is needed. The first that takes jobs becomes the sender."""
        if self._thread is not None or not self._waiting:
            return
        thread = threading.Thread(target=self._send_all, name="ferry-buffer", daemon=False)
        # Newer versions of Python start no threads while they exit.
        with contextlib.suppress(RuntimeError), self._lock:
            thread.start()
            self._thread = self._thread or thread
            return
        self._send_all()

    def _send_all(self) -> None:
        while jobs := self._take():
            results = send_together(jobs[0].cluster, [job.request for job in jobs])
            errors = [it for it in results if isinstance(it, Exception)]
            with self._lock:
                if outages := [it for it in errors if not isinstance(it, RequestRejected)]:
                    self._outage = outages[0]
                    # The others would wait as long, and could overtake these.
                    others = [unsent(job.request, outages[0]) for job in self._waiting]
                    jobs, results = [*jobs, *self._waiting], [*results, *others]
                    errors += others
                    self._waiting.clear()
                self._failures += len(errors)
                self._first_error = self._first_error or next(iter(errors), None)
            if errors:
                # The program may never flush.
                log.error("%s", UnconfirmedJobs(len(errors), errors[0]))
            for job, result in zip(jobs, results, strict=True):
                try:
                    job.finish(result)
                except BaseException:
                    log.exception("the callback of a future has failed")
            with self._lock:
                self._ended = jobs[-1].position
                self._changed.notify_all()

    def _take(self) -> list[Buffered]:
        """Returns the jobs of the next request. If there are none, the thread has to end."""
        with self._lock:
            if self._thread not in (None, threading.current_thread()):
                return []
            self._thread = threading.current_thread() if self._waiting else None
            if not self._waiting:
                self._changed.notify_all()
                return []
            jobs = [first := self._waiting.popleft()]
            size, keys = len(first.request.content), set(first.keys)
            limit = WRITES_MAX if is_combinable(first.request) else 1
            while self._waiting and len(jobs) < limit:
                job = self._waiting[0]
                size += len(job.request.content)
                fits = size <= REQUEST_BYTES_MAX and job.cluster is first.cluster
                if not (fits and is_combinable(job.request) and keys.isdisjoint(job.keys)):
                    break
                keys |= job.keys
                jobs.append(self._waiting.popleft())
            return jobs


@atexit.register
def wait_for_senders() -> None:
    """Waits for the jobs that were added after Python has waited for its threads."""
    try:
        is_late.get().set()
        for sender in list(senders.get()):
            sender.wait()
    except BaseException:
        count = sum(sender.unconfirmed for sender in list(senders.get()))
        log.error("the exit was interrupted, and buffered jobs are not confirmed: %d", count)
        raise
