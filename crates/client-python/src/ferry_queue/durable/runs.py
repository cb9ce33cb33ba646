"""The step `run`, with its retries."""

from __future__ import annotations

import asyncio
import inspect
import json
import random
import sys
import time
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import Any, NamedTuple

from ferry_queue.durable.records import RETRY, NewRecord, Record, size_of
from ferry_queue.durable.replay import Replay
from ferry_queue.durable.results import JOB, Enqueued, load
from ferry_queue.durable.step import Step, running
from ferry_queue.durable.store import ClusterStore
from ferry_queue.durable.waits import until_over
from ferry_queue.errors import NonRetryableError, RetryAfter, RunFailed, Snooze
from ferry_queue.options import Retry
from ferry_queue.running.exceptions import members_of, message_of
from ferry_queue.running.outcome import DECLINE_MS_MAX, check_size
from ferry_queue.transport.documents import encode_strictly
from ferry_queue.values.conversion import Converter

# Results that are neither awaitable nor changed by JSON.
SCALARS = {type(None), bool, int, str}
TRIES = 5
# The failed tries that a job may record. An outage must leave room for its results.
TRY_RECORDS_MAX = 5_000
TRY_MESSAGE_MAX = 200
BACKOFF = {"initial_ms": 1_000, "multiplier": 2, "max_ms": 3_600_000, "jitter": 0.1}


class Work(NamedTuple):
    """The function of a run with its arguments, and its options."""

    call: partial[Any]
    converter: Converter
    retry: Retry | None


async def run(replay: Replay, step: Step, work: Work) -> Any:
    """Takes a `run`."""
    history, step.has_tries = replay.history, work.retry is not None
    tries, ms = len(history.tries.get(step.id, ())), 0
    # The function may have given up the run while its result was on its way.
    if record := history.failures.get(step.id):
        step.has_failed = True
        await replay.end(step, history.notes.get(step.id, record["order"]))
        replay.length.add(step.id, 1 + tries)
        value = record["value"]
        step.is_retryable = value.get("retryable", True)
        raise replay.fail(step, RunFailed(step.id.name, value["type"], value["message"]))
    if record := history.results.get(step.id):
        await replay.end(step, record["order"])
        replay.length.add(step.id, 1 + tries, size_of(record))
        return replay.load(partial(loaded, replay, work), record.get("value"))
    while True:
        if tries:
            await until_over(replay, step, partial(record_of_try, replay, step, tries), ms)
        await replay.admit(step)
        step.tries, tries, began, step.has_run = tries, tries + 1, time.monotonic(), True
        replay.count_effects(1)
        replay.output.runs[step.scope.prefix], failure_text = step, None
        replay.attempt.report.note_step(step.id.name, step.id.occurrence, True)
        try:
            result, error = await invoke(replay, step, work, began)
            if error is None:
                new, result, size = converted(replay, step, work, began, result)
                await replay.end_with(step, new)
                replay.length.add(step.id, tries, size)
                return result
            value = {"type": type(error).__name__, "message": message_of(error)}
            step.is_retryable = is_retryable(replay, error)
            if not (work.retry and step.is_retryable and has_tries_left(work.retry, tries)):
                failure_text = f"{value['type']}: {value['message']}"
                break
            if not replay.has_room_for_tries(1, TRY_RECORDS_MAX):
                replay.scheduler.stop(error)
            new, ms = next_try(step, work.retry, tries, error)
            await replay.write(step.caller, new)
        finally:
            replay.attempt.report.note_step(step.id.name, step.id.occurrence, False, failure_text)
            replay.count_effects(-1)
    failure = RunFailed(step.id.name, **value)
    step.has_failed, step.is_retryable = True, step.is_retryable and not step.has_tries
    if step.is_retryable and has_tries_left(Retry(), tries):
        step.next_try = next_try(step, Retry(), tries, error)
    value |= {} if step.is_retryable else {"retryable": False}
    step.failure = record_of(step, "failure", value, began)
    await replay.end(step, None)
    replay.length.add(step.id, tries)
    raise replay.fail(step, failure) from error


async def invoke(
    replay: Replay, step: Step, work: Work, began: float
) -> tuple[Any, Exception | None]:
    """Calls the function of a run. Returns its result or its exception."""
    if not step.caller.task and "django.db" in sys.modules:
        refuse_transaction(replay, step)
    token = running.set(step)
    try:
        with step.caller:
            if not step.caller.task:
                return work.call(), None
            if inspect.iscoroutinefunction(work.call.func):
                result = work.call()
            else:
                result = await in_thread(
                    step, work, lambda it: converted(replay, step, work, began, it)[0]
                )
            while type(result) not in SCALARS and inspect.isawaitable(result):
                result = await result
            return result, None
    except Snooze:
        raise
    except Exception as error:
        return None, error
    finally:
        running.reset(token)
        replay.output.runs.pop(step.scope.prefix, None)


async def in_thread(step: Step, work: Work, record: Callable[[Any], NewRecord]) -> Any:
    """Calls an ordinary function. A cancellation cannot stop it, so the step keeps its result."""
    ended: Future[Any] = Future()

    def call() -> Any:
        if not ended.set_running_or_notify_cancel():
            return None
        try:
            ended.set_result(result := work.call())
        except BaseException as error:
            ended.set_exception(error)
            raise
        return result

    try:
        return await asyncio.to_thread(call)
    except asyncio.CancelledError:
        if not ended.cancel():
            step.straggler = ended, record
        raise


def converted(
    replay: Replay, step: Step, work: Work, began: float, result: Any
) -> tuple[NewRecord, Any, int]:
    """Returns the record of a result, the result as later passes will get it, and its size."""
    if inspect.iscoroutine(result):
        result.close()
        replay.refuse(f"the step {step.id.name} is a coroutine: use arun")
    # The result may be incomplete. A cancellation does not reach the thread of a straggler.
    if replay.attempt.has_asked if step.straggler else replay.attempt.has_noticed:
        replay.scheduler.stop(Snooze(0))
    try:
        result = {JOB: result.id} if isinstance(result, Enqueued) else result
        value = encode_strictly(dumped := work.converter.dump(result))
        check_size(value, replay.declared.app._has_store)
        result = loaded(replay, work, dumped if type(dumped) in SCALARS else json.loads(value))
    except Exception as error:
        reason = f"the result of the step {step.id.name} cannot be stored: {message_of(error)}"
        replay.refuse(reason)
    return record_of(step, "result", value, began), result, len(value)


def loaded(replay: Replay, work: Work, value: Any) -> Any:
    """Converts the JSON value of a result."""
    if type(value) is dict and value.keys() == {JOB} and work.converter.annotation is Any:
        return replay.declared.app.job(value[JOB])
    return load(work.converter, value)


def record_of(step: Step, kind: str, value: Any, began: float) -> NewRecord:
    """Returns the record for the end of a run."""
    duration = max(round((time.monotonic() - began) * 1000), 0)
    return step.id.record(kind, value, step.digest, duration)


def next_try(step: Step, retry: Retry, tries: int, error: Exception) -> tuple[NewRecord, int]:
    """Returns the record of a failed try, and the wait after it."""
    ms = delay_ms(retry, tries, error)
    value = {"type": type(error).__name__, "message": message_of(error)[:TRY_MESSAGE_MAX], "ms": ms}
    value |= {"name": step.id.name, "occurrence": step.id.occurrence}
    return NewRecord.of("sleep", RETRY, value, step.digest), ms


def record_of_try(replay: Replay, step: Step, number: int) -> Record | None:
    """Returns the record of a failed try, counted from 1, if the pass has read it."""
    tries = replay.history.tries.get(step.id, [])
    return tries[number - 1] if number <= len(tries) else None


def is_retryable(replay: Replay, error: BaseException) -> bool:
    """Returns True if the job would be retried after an exception."""
    if any(isinstance(it, NonRetryableError) for it in members_of(error)):
        return False
    return isinstance(error, (RetryAfter, Snooze)) or replay.declared.is_retried(error)


def has_tries_left(retry: Retry, tries: int) -> bool:
    """Returns True if another try follows a number of failed ones."""
    return retry.attempts == 0 or tries < (retry.attempts or TRIES)


def delay_ms(retry: Retry, tries: int, error: Exception) -> int:
    """Returns the wait after a number of failed tries."""
    if isinstance(error, RetryAfter):
        ms = error.seconds * 1000
    else:
        backoff = BACKOFF | retry.fields().get("retry", {})
        grown = backoff["initial_ms"] * backoff["multiplier"] ** min(tries - 1, 100)
        jitter = random.SystemRandom().uniform(-1, 1) * backoff["jitter"]
        ms = min(grown, backoff["max_ms"]) * (1 + jitter)
    return round(min(max(0, ms), DECLINE_MS_MAX))


def refuse_transaction(replay: Replay, step: Step) -> None:
    """Makes the job dead inside Django's `atomic`, except in the transactions of tests."""
    # A capture runs its jobs in the thread of the test, which may have any transaction open.
    if isinstance(replay.store, ClusterStore) and sys.modules["django.conf"].settings.configured:
        connections = sys.modules["django.db"].connections.all()
        blocks = (block for it in connections for block in it.atomic_blocks)
        if not all(getattr(it, "_from_testcase", False) for it in blocks):
            replay.refuse(
                f"the step {step.id.name} is inside a transaction, and would stay recorded after "
                "a rollback: open the transaction inside the run"
            )
