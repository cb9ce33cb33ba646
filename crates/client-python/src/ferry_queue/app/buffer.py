"""Enqueues jobs in the background, so that one request carries many of them."""

from __future__ import annotations

import logging
import threading
from collections import deque
from concurrent.futures import Future
from types import TracebackType
from typing import Any, NamedTuple, TypeVar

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
        """Waits for the jobs added so far. Raises UnconfirmedJobs for all new failures."""
        self._senders.get().flush()


class Buffered(NamedTuple):
    """A job whose future is not done."""

    request: Request
    # Turns the answer into the job.
    operation: Operation[Job[Any]]
    future: Future[Job[Any]]
    cluster: Cluster
    # Jobs that share one of these must keep their order.
    keys: set[str | None]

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
    """

    def __init__(self, size: int) -> None:
        self._size = size
        self._changed = threading.Condition()
        self._waiting: deque[Buffered] = deque()
        self._thread: threading.Thread | None = None
        self._added = self._ended = self._bytes = 0
        # The errors not yet raised: their number, the first, and whether one is an outage.
        self._failures = 0
        self._first_error: Exception | None = None
        self._had_outage = False

    def add(self, job: Buffered) -> None:
        """Adds a job once there is room. The callback of a future would wait for itself."""
        with self._changed:
            while self._is_full() and self._thread is not threading.current_thread():
                self._changed.wait()
            if self._had_outage:
                self._raise_failures()
            self._waiting.append(job)
            self._added += 1
            self._bytes += len(job.request.content)
            if self._thread is not None or self._start_thread():
                return
            self._thread = threading.current_thread()
        self._send_all()

    def flush(self) -> None:
        """See `EnqueueBuffer.flush`."""
        if self._thread is threading.current_thread():
            raise RuntimeError("the callback of a future cannot flush its buffer")
        with self._changed:
            added = self._added
            self._changed.wait_for(lambda: self._ended >= added)
            self._raise_failures()

    def _is_full(self) -> bool:
        return self._added - self._ended >= self._size or self._bytes >= BYTES_MAX

    def _raise_failures(self) -> None:
        count, error = self._failures, self._first_error
        self._failures, self._first_error, self._had_outage = 0, None, False
        if error is not None:
            raise UnconfirmedJobs(count, error) from error

    def _start_thread(self) -> bool:
        # A process that is exiting may not wait for a new thread.
        if not threading.main_thread().is_alive():
            return False
        thread = threading.Thread(target=self._send_all, name="ferry-buffer", daemon=False)
        try:
            thread.start()
        except RuntimeError:
            return False
        self._thread = thread
        return True

    def _send_all(self) -> None:
        while jobs := self._take():
            results = send_together(jobs[0].cluster, [job.request for job in jobs])
            errors = [it for it in results if isinstance(it, Exception)]
            with self._changed:
                if outages := [it for it in errors if not isinstance(it, RequestRejected)]:
                    # The others would wait as long, and could overtake these.
                    others = [unsent(job.request, outages[0]) for job in self._waiting]
                    jobs, results = [*jobs, *self._waiting], [*results, *others]
                    errors += others
                    self._waiting.clear()
                    self._had_outage = True
                self._failures += len(errors)
                self._first_error = self._first_error or next(iter(errors), None)
            if errors:
                # The program may never flush.
                log.error("%s", UnconfirmedJobs(len(errors), errors[0]))
            for job, result in zip(jobs, results, strict=True):
                job.finish(result)
            with self._changed:
                self._ended += len(jobs)
                self._bytes -= sum(len(job.request.content) for job in jobs)
                self._changed.notify_all()

    def _take(self) -> list[Buffered]:
        """Returns the jobs of the next request. If there are none, the thread has to end."""
        with self._changed:
            if not self._waiting:
                self._thread = None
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
