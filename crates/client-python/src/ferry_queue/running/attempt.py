"""An attempt at a task, and the interfaces of the code that runs it."""

from __future__ import annotations

import base64
import contextlib
import math
import threading
import time
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any, Protocol

from ferry_queue.errors import FerryError
from ferry_queue.running.outcome import Outcome
from ferry_queue.running.report import Report
from ferry_queue.transport.documents import UNREADABLE, UNREADABLE_REASON, check_opened

# The default time for which a task that a worker declines uses no attempts, in seconds.
DEPLOY_WAIT = 3600.0


class Attempt:
    """A leased task, as its function and its worker share it."""

    # The number of durable steps whose effect is under way in this process.
    effects = 0
    # The number of steps that wait for the cluster, and True while one blocks an event loop for it.
    waits = 0
    blocks_for_cluster = False
    # A line for the error that names the step which has failed, and True if no retry can help it.
    failed_step = ""
    is_final = False
    # Passes `hand_over` on to the process of the function.
    on_hand_over: Callable[[], object] | None = None
    # The time and the outcome with which the function has ended, until the loop takes them.
    end: tuple[float, Outcome] | None = None
    # True once `on_interrupt` has been called, and once the function has read `is_interrupted`.
    is_signalled = has_asked = False
    # True once the lease has ended, so that no step can be recorded any more.
    is_lost = False
    _is_stopping = False
    _waiting_since = 0.0

    def __init__(self, task: dict[str, Any], report: Report) -> None:
        self.task = task
        self.report = report
        # True once the outcome is no longer wanted.
        self.is_interrupted = False
        # True if this worker cannot call the function.
        self.is_declined = False
        # Times of `time.monotonic`: when it got a slot, and when its time limit ends.
        self.queued_at, self.ends_at = time.monotonic(), math.inf
        # The attempts for which this one runs a batch.
        self.members: list[Attempt] = []
        # Identifies the call of its function, which the jobs of a batch share.
        self.call = object()
        # Stops the function, if that is possible.
        self.on_interrupt: Callable[[], object] | None = None
        self._counting = threading.Lock()

    @property
    def has_noticed(self) -> bool:
        """True if the function knows of an interruption, so that its result may be incomplete."""
        return self.is_signalled or self.has_asked

    def count_wait(self, change: int) -> None:
        """Notes that a wait for the cluster begins or ends. Its time is added to `ends_at`."""
        with self._counting:
            now = time.monotonic()
            if self.waits:
                self.ends_at += now - self._waiting_since
            self.waits, self._waiting_since = max(self.waits + change, 0), now

    def hand_over(self) -> None:
        """Asks a function with durable steps to release its job before the next one."""
        was_stopping, self._is_stopping = self._is_stopping, True
        if self.on_hand_over is not None and not was_stopping:
            self.on_hand_over()

    def is_stopping(self) -> bool:
        """Returns True after `hand_over`."""
        return self._is_stopping

    def interrupt(self) -> None:
        """Asks the function to stop."""
        self.is_interrupted = True
        if self.on_interrupt is not None and not self.is_signalled:
            self.is_signalled = True
            self.on_interrupt()


# The attempt whose function is running.
current: ContextVar[Attempt | None] = ContextVar("ferry_attempt", default=None)


@contextlib.contextmanager
def declining(attempt: Attempt) -> Iterator[None]:
    """Marks an exception of its block as a fault of this worker, which a newer one may not have."""
    attempt.is_declined = True
    yield
    attempt.is_declined = False


class Handler(Protocol):
    """Knows the functions of tasks."""

    def is_async(self, task: dict[str, Any]) -> bool:
        """Returns True if `call` is known not to block."""

    def call(self, attempt: Attempt) -> Any:
        """Calls the function of a task. Returns its result, or an awaitable for it."""

    def succeeded(self, task: dict[str, Any], result: Any) -> Outcome:
        """Returns the outcome for a result. Does not raise."""

    def failed(self, task: dict[str, Any], error: BaseException) -> Outcome:
        """Returns the outcome for an exception. Does not raise."""


class Runner(Protocol):
    """Runs attempts at the same time, for a worker on an event loop."""

    # Seconds that an interrupted function may need to end, if it can be stopped at all.
    stop_time: float

    @property
    def slots(self) -> int:
        """The number of attempts that can run at the moment."""

    @property
    def has_room(self) -> bool:
        """True if `start` may be called."""

    def resize(self, slots: int) -> None:
        """Changes the number of slots. Running functions go on."""

    async def open(self, on_more_slots: Callable[[], None]) -> None:
        """Prepares the slots."""

    def start(self, attempt: Attempt, done: Callable[[Outcome], None]) -> None:
        """Starts an attempt. Calls `done` once, on the loop, when its function has ended."""

    async def aclose(self) -> None:
        """Frees the slots, without waiting for functions."""


def decode_payload(task: dict[str, Any]) -> Any:
    """Returns the payload of a task: a JSON value, bytes or `UNREADABLE`."""
    check_opened(task)
    if "payload_base64" in task:
        return base64.b64decode(task["payload_base64"])
    return task.get("payload")


def unreadable_outcome(task: dict[str, Any]) -> Outcome | None:
    """Returns the outcome of a task whose payload Python cannot decode, or else None."""
    try:
        check_opened(task)
    except FerryError as error:
        return Outcome.of_error(error)
    if task.get("payload") is not UNREADABLE:
        return None
    return Outcome.failed(f"cannot read the payload: {UNREADABLE_REASON}", dead=True)
