"""The lease on a task. Queues, executors and workers all settle their tasks here.

A cancellation or a time limit only interrupts the work. The lease is extended until that has ended,
because it may hold a key or locks. Only the cluster decides that a lease is lost.

If a process dies, its leases are no longer extended. They expire, and other workers get the tasks.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Callable
from datetime import datetime
from functools import partial
from typing import Any

from ferry_queue.aio import sender
from ferry_queue.aio.client import Client
from ferry_queue.errors import FerryError, LeaseLost, RequestRejected, ValueUnavailable
from ferry_queue.running.attempt import decode_payload
from ferry_queue.running.live import Live
from ferry_queue.running.outcome import Outcome
from ferry_queue.running.report import Report
from ferry_queue.transport.attempt import Request
from ferry_queue.transport.documents import UNOPENED, encode
from ferry_queue.transport.envelopes import INLINE_BYTES_MAX, STORE_PAUSE

# Fraction of the lease duration after which a lease is extended.
EXTEND_AFTER = 1 / 3
# Longest time until a new report is sent, in seconds. Longer leases are extended early for it.
REPORT_INTERVAL = 10.0
# Shortest time between the early extensions of a watched lease, in seconds.
WATCH_INTERVAL = 1.0
# Time after the expected end of a lease at which the cluster is asked about it, in seconds.
EXPIRY_MARGIN = 0.05
# Seconds by which the cluster may notice a time limit before this worker does.
LIMIT_MARGIN = 0.05
# Statuses of a settlement that the cluster can never accept.
UNACCEPTABLE = (400, 413)
# Stands for the state of a task after a nack that has not counted.
DECLINED = "declined"
CANCELLED = "was cancelled"
ENDED = "was cancelled, or its lease or time limit ended"
TIME_LIMIT = "time limit exceeded"


class Lease:
    """The lease on one task, extended in the background until it is settled or lost."""

    # The end of a sentence that says why the work was interrupted, and True for its time limit.
    loss = ""
    is_overdue = False
    # True if the task was fetched ahead.
    has_waited = False
    # The end of the time limit by `time.monotonic`, as far as this worker knows it.
    ends_at = math.inf
    _sending: asyncio.Task[None] | None = None

    def __init__(
        self, client: Client, task: dict[str, Any], seconds: float, *, is_watched: bool = False
    ) -> None:
        """A lease that `is_watched` sends reports sooner, and notices a cancellation sooner."""
        self.task = task
        self.id: str = task["lease"]["id"]
        # Decoded once, so that `task_done(item)` can find the item by identity.
        self.payload: Any = None if UNOPENED in task else decode_payload(task)
        self.report = Report()
        # Called when the work must stop, and when the cluster has ended the lease.
        self.on_interrupted: Callable[[], object] = bool
        self.on_lost: Callable[[], object] = bool
        # False once the lease is being settled or is lost.
        self.is_held = True
        # A task that waits for a slot gets a new `received_at`.
        self.received_at = self._leased_at = time.monotonic()
        # The seconds of a time limit that the cluster enforces only once it knows the start, or 0.
        self.later_limit: float = task["lease"].get("time_limit_ms", 0) / 1000
        self._has_started = False
        # The answer to a settlement that another thread has sent while the event loop was blocked.
        self.settled: dict[str, Any] | None = None
        # The queue of an assigned task, or a time limit, may have made the lease shorter.
        self.seconds = min(
            self._duration_until(task["lease"].get("expires_at")) or seconds, seconds
        )
        self._client = client
        self._is_watched = is_watched
        self._has_earlier_passes = bool(task.get("records"))
        self._extending: asyncio.Handle | asyncio.Task[None] = self._schedule()

    @property
    def must_read_report(self) -> bool:
        """True if the report would replace that of an earlier pass with durable steps."""
        return self._has_earlier_passes and bool(self.report.fields())

    def note_start(self) -> None:
        """Lets the next extension begin the time limit of a task that was leased ahead."""
        self._has_started = True
        if 0 < self.later_limit < self.seconds:
            self.seconds = self.later_limit
            self.stop_extending()
            self._extending = self._schedule()

    def start_fields(self) -> dict[str, int]:
        """Returns the fields of an extension that begin the time limit, if that is due."""
        running_ms = int((time.monotonic() - self.received_at) * 1000)
        return {"running_ms": running_ms} if self.later_limit and self._has_started else {}

    async def settle(self, outcome: Outcome) -> tuple[Outcome, str]:
        """Settles the lease. Returns the outcome that was stored, and the state of the task.

        If the cluster cannot accept the outcome, the task is dead with this reason, because another
        attempt would end the same way. Raises LeaseLost if the task is no longer ours.
        """
        try:
            return await self._send(outcome)
        except RequestRejected as error:
            detail = error.problem.get("detail", error.code)
            is_dead = error.status in UNACCEPTABLE
            decline_ms = outcome.decline_ms if error.code == "forbidden" else 0
            if "start_over" in outcome.fields and error.code != "lease_lost":
                reason = f"the job cannot start over: {detail}"
            elif is_dead:
                subject = "result" if outcome.action == "ack" else "outcome"
                reason = f"the {subject} cannot be stored: {detail}"
            else:
                raise
        self.report = Report()
        outcome = Outcome.failed(reason, dead=is_dead)
        if decline_ms:
            outcome.fields["decline_ms"] = decline_ms
        return await self._send(outcome)

    def settlement(self, outcome: Outcome, **fields: Any) -> bytes:
        """Ends the extension, and returns the JSON that settles the lease, with more fields."""
        self.is_held = False
        self.stop_extending()
        return self.encode(outcome, **fields)

    def encode(self, outcome: Outcome, **fields: Any) -> bytes:
        """Returns the JSON of `settlement`. Any thread may call this."""
        report = {} if outcome.action == "release" else self.report.fields()
        if (live := self.report.live) and (rest := self._last_output(live, outcome)):
            report = {"report": (report or fields).get("report", {}) | rest}
        body = encode({**fields, **outcome.fields, **report})
        if not outcome.result:
            return body
        return b'%s%s"result":%s}' % (body[:-1], b"," * (body != b"{}"), outcome.result)

    def stop_extending(self) -> None:
        """Stops the background extension. The lease then expires unless it is settled first."""
        self._extending.cancel()
        self.report.on_live = None
        if self._sending is not None:
            self._sending.cancel()

    def start_sending(self) -> None:
        """Lets the first chunk or step start a sender."""
        call = asyncio.get_running_loop().call_soon_threadsafe
        self.report.on_live = partial(call_quietly, call, self._begin_sending)

    def interrupt(self, reason: str, is_overdue: bool = False) -> None:
        """Asks the work to stop, and keeps the lease."""
        if self.is_held and not self.loss:
            self.loss, self.is_overdue = reason, is_overdue
            self.on_interrupted()

    def exceed(self) -> None:
        """Interrupts the work at its time limit."""
        limit = self.task.get("time_limit_ms", 0) / 1000
        self.interrupt("exceeded its time limit" + f" of {limit:g} s" * bool(limit), True)

    def lose(self, reason: str = ENDED) -> None:
        """Gives up a lease that has ended."""
        if self.is_held:
            is_overdue = time.monotonic() + LIMIT_MARGIN >= self.ends_at
            if is_overdue and self.task.get("time_limit_ms"):
                self.exceed()
            self.interrupt(reason, is_overdue)
            self.is_held = False
            self.stop_extending()
            self.on_lost()

    async def state_after_loss(self) -> str | None:
        """Asks the cluster for the state of the task once this lease has ended there too."""
        for delay in (0.0, 0.1, 0.4, 1.5):
            await asyncio.sleep(delay)
            try:
                await self._send_extension({})
            except LeaseLost as error:
                state, attempt = error.problem.get("state"), error.problem.get("attempt")
                if state != "leased" or attempt != self.task["attempt"]:
                    return str(state)
            except FerryError:
                break
        return None

    async def _read_report(self) -> None:
        # The key of a worker need not have the permission `read`.
        with contextlib.suppress(FerryError):
            answer = await self._client.read("tasks", self.task["id"])
            self.report.continue_from(answer.document.get("report", {}))
        self._has_earlier_passes = False

    async def _send(self, outcome: Outcome) -> tuple[Outcome, str]:
        if self.must_read_report:
            await self._read_report()
        if outcome.action == "release" and (live := self.report.live):
            await sender.send(live, self._send_extension)
        if outcome.is_wait and (report := self.report.fields()):
            # A release has no report.
            self.stop_extending()
            with contextlib.suppress(FerryError):
                await self._send_extension(report)
        body, self.is_held = self.encode(outcome), False
        # The upload of a large value can outlast the lease.
        if len(body) <= INLINE_BYTES_MAX:
            self.stop_extending()
        try:
            settled = await self._write(outcome.action, body)
        except RequestRejected:
            if self.settled is None:
                raise
            settled = self.settled
        finally:
            self.stop_extending()
        state, attempt = str(settled.get("state", "unknown")), settled.get("attempt")
        if outcome.action == "nack" and attempt == self.task["attempt"] - 1:
            return outcome, DECLINED
        is_counted = attempt == self.task["attempt"] and "lost" not in outcome.fields
        if outcome.action == "release" and is_counted:
            return Outcome.failed(TIME_LIMIT), state
        return outcome, state

    async def _write(self, action: str, body: Any) -> dict[str, Any]:
        request = Request.write("POST", "leases", self.id, action, body=body)
        await self._store_values(request)
        try:
            answer = await self._client.send(request)
        except RequestRejected as error:
            # The cluster returns this code if the task was cancelled.
            if error.code == "wrong_state":
                raise LeaseLost(error.problem) from error
            raise
        return answer.document or {}

    async def _store_values(self, request: Request, is_over: Callable[[], bool] = bool) -> None:
        """Waits for the store, because a decline would repeat the finished work."""
        while not is_over():
            with contextlib.suppress(ValueUnavailable):
                return await self._client.encode(request)
            await asyncio.sleep(STORE_PAUSE)
        raise LeaseLost({"code": "lease_lost", "detail": "the store has not taken a value"})

    async def _send_extension(self, body: dict[str, Any]) -> dict[str, Any]:
        start = self.start_fields()
        extended = await self._write("extend", body | start)
        if start:
            self.later_limit = 0
        if extended.get("timed_out"):
            self.exceed()
        elif extended.get("cancelled"):
            self.interrupt(CANCELLED)
        return extended

    def _begin_sending(self) -> None:
        if self.report.on_live and (live := self.report.live):
            sending = sender.keep_sending(live, self._send_extension)
            self._sending = asyncio.get_running_loop().create_task(sending)

    def _last_output(self, live: Live, outcome: Outcome) -> dict[str, Any]:
        """Returns the fields that the report of a settlement gets. A release has no report."""
        if outcome.action == "release":
            return {}
        return live.fields("failed" * (outcome.action == "nack"))

    def _schedule(self) -> asyncio.Handle:
        # Most leases are settled before this timer, and need no asyncio task.
        first = min(self.seconds * EXTEND_AFTER, WATCH_INTERVAL)
        return asyncio.get_running_loop().call_later(first, self._begin)

    def _begin(self) -> None:
        self._extending = asyncio.get_running_loop().create_task(self._extend())

    async def _extend(self) -> None:
        extended_at, expires_at = self.received_at, math.inf
        while True:
            await self._wait_until_due(extended_at, expires_at)
            if self.must_read_report:
                await self._read_report()
            is_new, self.report.is_new = self.report.is_new, False
            body = self.report.fields() if is_new else {}
            extended_at, expires_at = time.monotonic(), math.inf
            try:
                extended = await self._send_extension(body)
            except LeaseLost:
                return self.lose()
            except FerryError:
                # The cluster is unreachable, but the lease may still be valid.
                self.report.is_new |= is_new
                continue
            # The cluster is asked again at the next time at which it may end the attempt.
            end = self._leased_at + self._duration_until(extended.get("expires_at"))
            if not (self.loss or self.later_limit):
                # This is never after the time limit, which an outage moves.
                self.ends_at = max(self.ends_at, end)
            ends = (it + EXPIRY_MARGIN for it in (end, self.ends_at))
            expires_at = min((it for it in ends if it > extended_at), default=math.inf)

    async def _wait_until_due(self, extended_at: float, expires_at: float) -> None:
        interval, step = self.seconds * EXTEND_AFTER, REPORT_INTERVAL
        if self._is_watched:
            # Asks less often as the attempt gets older.
            age = extended_at - self.received_at
            interval = min(interval, max(age / 4, WATCH_INTERVAL), REPORT_INTERVAL)
            step = WATCH_INTERVAL
        due = min(extended_at + interval, expires_at)
        while (left := due - time.monotonic()) > 0:
            await asyncio.sleep(min(left, step))
            if self.report.is_new:
                return

    def _duration_until(self, end: str | None) -> float:
        """Returns the seconds from the start of the attempt until a time, or 0 if unknown."""
        start = self.task.get("started_at")
        if not start or not end:
            return 0.0
        # Python 3.10 does not accept the final Z.
        duration = datetime.fromisoformat(end[:-1]) - datetime.fromisoformat(start[:-1])
        return max(duration.total_seconds(), 0.0)


def call_quietly(call: Callable[..., object], function: Callable[[], None]) -> None:
    """A function can outlive the event loop of its worker."""
    with contextlib.suppress(RuntimeError):
        call(function)
