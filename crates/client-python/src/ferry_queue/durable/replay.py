"""One pass through a function with durable steps."""

from __future__ import annotations

import contextlib
import dataclasses
import itertools
import json
import math
import re
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, NoReturn, TypeVar

from ferry_queue.durable.records import Record, Records, Signal, Use, has_succeeded, unix_ms
from ferry_queue.durable.store import Child, Store
from ferry_queue.errors import (
    ChildFailed,
    FerryError,
    LeaseLost,
    NonRetryableError,
    RetryAfter,
    RunFailed,
    Snooze,
)
from ferry_queue.running.attempt import Attempt
from ferry_queue.running.exceptions import members_of, message_of
from ferry_queue.running.outcome import DECLINE_MS_MAX, RESULT_BYTES_MAX, Outcome
from ferry_queue.transport.batches import TASKS_MAX
from ferry_queue.transport.cluster import Operation
from ferry_queue.transport.documents import encode_strictly
from ferry_queue.values.conversion import Converter
from ferry_queue.values.unset import without_notes

T = TypeVar("T")

NAME = re.compile(r"[^\x00-\x1f\x7f-\x9f\ud800-\udfff]+")
NAME_BYTES_MAX = 256
# Time after which children are offered again to a full queue.
NO_ROOM_MS = 1_000
NEVER_ACCEPTED = ("precondition_failed", "invalid_argument", "malformed_json", "body_too_large")
# The answers of a cluster without records.
TOO_OLD = ("unknown_field", "not_found", "wrong_state")


class Unwind(BaseException):
    """Ends a function that waits or cannot go on. Catching it does not change the outcome."""


class LeaseRefused(Snooze):
    """Ends a function because the cluster does not accept its lease."""


@dataclasses.dataclass
class Wake:
    """The end of a wait: a time of the store's clock, or a total of signals or outcomes."""

    at: float = math.inf
    signals: float = math.inf
    outcomes: float = math.inf


class Waiting(Outcome):
    """A release, in place of the result of a function that waits."""


class Replay:
    """The rules of the steps. An operation returns a Wake if its step cannot end in this pass."""

    def __init__(self, attempt: Attempt, store: Store) -> None:
        self.store = store
        self.records = Records()
        # True once no step may begin.
        self.is_over = False
        self.wakes: list[Wake] = []
        # The failures that no step has followed, each with its `failure` or `restart` record.
        self.failures: dict[Exception, bytes] = {}
        self._failed_runs: dict[Exception, Use] = {}
        self._attempt = attempt
        self._is_read = not attempt.task.get("records")
        self._now, self._read_at = 0, 0.0
        self._uses: dict[tuple[str, str], Iterator[int]] = defaultdict(itertools.count)
        # Ends the attempt, whatever the function does.
        self._error: Exception | None = None

    @property
    def is_prepared(self) -> bool:
        """True if `prepare` has nothing to do."""
        return self._is_read and not self.failures

    def use(self, method: str, name: str) -> Use:
        """Counts a step."""
        self.check_open()
        self._check_name(name)
        return Use(name, next(self._uses[method, name]))

    def check_open(self) -> None:
        """Ends the function if no step may begin."""
        if self._attempt.is_interrupted:
            self.stop(Snooze(0))
        if self.is_over:
            raise Unwind

    def stop(self, error: Exception) -> NoReturn:
        """Ends the attempt with an error that the function cannot catch."""
        self.is_over, self._error = True, self._error or error
        raise Unwind

    def prepare(self) -> Operation[None]:
        """Reads the records, and makes earlier failures final, before a step begins."""
        self.check_open()
        if not self._is_read:
            records, self._now = yield from self._guarded(self.store.read())
            self.records, self._read_at, self._is_read = Records(records), self.store.clock(), True
        failures = self.failures.copy()
        # A run can be cancelled before it has found its record.
        runs, first = self._failed_runs, self.records.first
        new = [it for it in failures if it in runs and ("result", runs[it]) not in first]
        yield from self._append(*(failures[it] for it in new))
        for failure in failures:
            self.failures.pop(failure, None)
            runs.pop(failure, None)
        self.check_open()

    def recorded(self, record: Record, converter: Converter) -> Any:
        """Returns or raises what an earlier pass has recorded for a run."""
        if record["kind"] == "failure":
            raise RunFailed(record["name"], record["value"]["type"], record["value"]["message"])
        return self._load(record.get("value"), converter)

    def returned(self, use: Use, result: Any, converter: Converter, began: float) -> Operation[Any]:
        """Stores the result of a run, and returns it as later passes will."""
        if self._attempt.has_noticed:
            # The result may be incomplete.
            self.stop(Snooze(0))
        try:
            value = encode_strictly(converter.dump(result, is_result=True))
            if len(value) > RESULT_BYTES_MAX:
                raise ValueError(f"it has {len(value):,} bytes as JSON, and the limit is 1 MiB")
        except Exception as error:
            reason = f"the result of the step {use.name} cannot be stored: {message_of(error)}"
            if isinstance(error, TypeError) and converter.annotation is Any:
                reason += "; give its function a return annotation"
            self.stop(NonRetryableError(reason))
        yield from self._append(use.record("result", value, duration_ms=ms_since(began)))
        return self._load(json.loads(value), converter)

    def raised(self, use: Use, error: Exception, began: float) -> NoReturn:
        """Raises the exception for a failed run."""
        if isinstance(error, Snooze):
            raise error
        raise self.note_failure(use, type(error).__name__, message_of(error), began) from error

    def note_failure(self, use: Use, kind: str, message: str, began: float) -> RunFailed:
        """Keeps the failure of a run, which the next step makes final."""
        failure = RunFailed(use.name, kind, message)
        value = {"type": failure.type, "message": failure.message}
        self._failed_runs[failure] = use
        self.failures[failure] = use.record("failure", value, duration_ms=ms_since(began))
        return failure

    def sleep(self, use: Use, ms: int) -> Operation[Wake | None]:
        """Takes a `sleep`."""
        if (begun := self.records.first.get(("sleep", use))) is None:
            yield from self._append(use.record("sleep", {"ms": ms}))
            return Wake(self.store.clock() + ms)
        left = end_of(begun) - self._now
        return Wake(self._read_at + left) if left > 0 else None

    def wait(self, use: Use, names: Sequence[str], ms: int | None) -> Operation[Any]:
        """Takes a `wait`."""
        for name in names:
            self._check_name(name)
        first, signals = self.records.first, self.records.signals
        if decision := first.get(("decision", use)):
            number = decision["value"].get("signal")
        else:
            begun = first.get(("wait", use))
            end = end_of(begun) if begun else math.inf
            number = self.records.take_signal(names, end)
            if number is None and begun is None:
                timeout = {} if ms is None else {"ms": ms}
                yield from self._append(use.record("wait", {"signals": names, **timeout}))
                return Wake(self.store.clock() + timeout.get("ms", math.inf), len(signals) + 1)
            if number is None and end > self._now:
                return Wake(self._read_at + end - self._now, len(signals) + 1)
            value = {} if number is None else {"signal": number}
            yield from self._append(use.record("decision", value))
        if number is None:
            return None
        return Signal(signals[number]["name"], signals[number].get("value"))

    def call(self, use: Use, steps: Sequence[Child]) -> Operation[list[Any] | Wake]:
        """Takes a `call`."""
        children, outcomes = self.records.children[use], self.records.outcomes
        new = {at: step for at, step in enumerate(steps) if at not in children}
        if new and not (yield from self._guarded(self.store.start(use, new))):
            return Wake(self.store.clock() + NO_ROOM_MS)
        if missing := sum(children.get(at) not in outcomes for at in range(len(steps))):
            return Wake(outcomes=len(outcomes) + missing)
        return [self._result(use, at, it, outcomes[children[at]]) for at, it in enumerate(steps)]

    def finish(self, result: Any, error: BaseException | None, waits: bool) -> Operation[Any]:
        """Returns or raises the end of the attempt for that of the function."""
        wrapped = wrapped_in(error)
        failure = wrapped or failure_in(error)
        if self._error is None and isinstance(failure, ChildFailed) and failure in self.failures:
            restarts = [it for key, it in self.failures.items() if isinstance(key, ChildFailed)]
            with contextlib.suppress(Unwind):
                yield from self._append(*restarts)
        if self._error is not None:
            raise self._error
        if isinstance(failure, RunFailed):
            if failure in self.failures:
                raise failure.__cause__ or failure
            raise NonRetryableError(f"{failure}; a later step has made this final") from failure
        if wrapped is not None and error is not None:
            raise NonRetryableError(f"{type(error).__name__}: {message_of(error)}") from error
        if failure is not None:
            raise failure
        if waits:
            return self._release()
        if error is not None:
            raise error
        return result

    def _release(self) -> Waiting:
        lowest = {name: min(vars(it)[name] for it in self.wakes) for name in vars(Wake())}
        left = lowest.pop("at") - self.store.clock()
        delay = 0 if left == math.inf else min(max(math.ceil(left), 1), DECLINE_MS_MAX)
        totals = {name: total for name, total in lowest.items() if total < math.inf}
        return Waiting("release", {"delay_ms": delay, "wake": totals})

    def _result(self, use: Use, position: int, step: Child, outcome: Record) -> Any:
        if not has_succeeded(outcome):
            child, state = outcome.get("task"), outcome.get("state", "deleted")
            text = outcome.get("error", "")
            failure = ChildFailed(use.name, position, child, state, text.partition("\n")[0])
            self.failures[failure] = use.record("restart")
            raise failure
        if outcome.get("omitted"):
            reason = f"the result of child {position} of {use.name} did not fit into the records"
            self.stop(NonRetryableError(f"{reason}: store large results elsewhere"))
        return self._load(outcome.get("value"), step.task.signature().result)

    def _load(self, value: Any, converter: Converter) -> Any:
        try:
            return without_notes(value) if converter.annotation is Any else converter.load(value)
        except TypeError as error:
            # Another release may be able to read it, as with an argument.
            self._attempt.is_declined = True
            self.stop(TypeError(f"a record does not fit this code: {error}"))

    def _check_name(self, name: object) -> None:
        if not is_name(name):
            rule = f"1 to {NAME_BYTES_MAX} bytes without control characters"
            self.stop(NonRetryableError(f"a step or signal needs a name of {rule}, not {name!r}"))

    def _append(self, *records: bytes) -> Operation[None]:
        for start in range(0, len(records), TASKS_MAX):
            yield from self._guarded(self.store.append(records[start : start + TASKS_MAX]))

    def _guarded(self, operation: Operation[T]) -> Operation[T]:
        try:
            return (yield from operation)
        except FerryError as error:
            if self._attempt.is_interrupted:
                self.stop(Snooze(0))
            if isinstance(error, LeaseLost):
                self.stop(LeaseRefused(0))
            code, reason = getattr(error, "code", ""), f"the cluster has refused a step: {error}"
            if code in TOO_OLD or "format level" in reason:
                self.stop(FerryError(f"durable steps need format level 3 on all nodes; {reason}"))
            self.stop((NonRetryableError if code in NEVER_ACCEPTED else FerryError)(reason))


def is_name(name: object) -> bool:
    """Returns True if the cluster accepts a name for a record."""
    if not isinstance(name, str) or not NAME.fullmatch(name):
        return False
    return len(name.encode()) <= NAME_BYTES_MAX


def failure_in(error: BaseException | None) -> Exception | None:
    """Returns the failure of a step that has ended a function, also through a TaskGroup."""
    members = [] if error is None else members_of(error)
    return next((it for it in members if isinstance(it, (RunFailed, ChildFailed))), None)


def wrapped_in(error: BaseException | None) -> ChildFailed | None:
    """Returns the failure of a child that a function has given as the cause of its own error."""
    if error is None or isinstance(error, (Snooze, RetryAfter, RunFailed)):
        return None
    return error.__cause__ if isinstance(error.__cause__, ChildFailed) else None


def end_of(begun: Record) -> float:
    """Returns the time of the cluster at which a sleep or a wait ends."""
    ms = begun["value"].get("ms")
    return math.inf if ms is None else unix_ms(begun["at"]) + float(ms)


def ms_since(began: float) -> int:
    """Returns the milliseconds since a time of `time.monotonic`."""
    return max(round((time.monotonic() - began) * 1000), 0)
