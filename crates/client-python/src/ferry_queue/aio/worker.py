"""Runs tasks: leases them, has a runner call their functions, and settles them.

1. A worker never leases more tasks than it has slots. A registered worker also gets the tasks that
   the cluster assigns to it.
2. While a function runs, its lease is extended. If the lease is lost, another worker may run the
   task, so the function is interrupted and its outcome discarded. It keeps its slot until it ends.
3. After `stop`, a worker takes no new tasks and finishes running ones. Tasks that are still running
   after the grace period are released.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial
from typing import Any

from ferry_queue.aio.consumer import ANSWER_TIME, WAIT_MAX, Consumer
from ferry_queue.aio.journal import Journal
from ferry_queue.aio.lease import Lease
from ferry_queue.aio.registration import Registration
from ferry_queue.aio.settlements import Settlements
from ferry_queue.errors import FerryError, RequestRejected
from ferry_queue.running.attempt import Attempt, Runner, unreadable_outcome
from ferry_queue.running.outcome import Outcome

# Delay after a failed dequeue, in seconds.
RETRY_DELAY = 0.5
# Time for releasing tasks after the grace period, in seconds.
RELEASE_MAX = WAIT_MAX + ANSWER_TIME
# Number of leases to remember, so that a repeated assignment is not run again.
SEEN_MAX = 10_000
# Time for which a busy worker waits for more acks to share a dequeue, in seconds.
GATHER_TIME = 0.001
# Time for which a task waits for a slot that an interrupted function still uses, in seconds.
SLOT_WAIT_MAX = 1.0
# The cluster's limit on the tasks of one dequeue.
DEQUEUE_MAX = 1_000

log = logging.getLogger("ferry_queue.worker")


class Worker:
    """Leases tasks from its queues and runs their functions."""

    def __init__(
        self,
        consumer: Consumer,
        runner: Runner,
        journal: Journal,
        queues: Sequence[str],
        registration: Registration | None = None,
    ) -> None:
        self._consumer = consumer
        self._runner = runner
        self._journal = journal
        self._queues = list(queues)
        self._registration = registration
        self._heartbeats: asyncio.Task[None] | None = None
        # The attempts whose functions have not ended.
        self._running: dict[Lease, Attempt] = {}
        # The ids of recent leases, as an ordered set.
        self._seen: dict[str, None] = {}
        # Queues that do not exist, each with the time at which it is tried again.
        self._missing: dict[str, float] = {}
        # True while the queues have more tasks than the worker has slots.
        self._is_busy = False
        # Set when a slot may have become free.
        self._changed = asyncio.Event()
        self._settlements = Settlements(journal, self._changed.set)
        self._stopping = asyncio.Event()
        self._grace_is_over = asyncio.Event()

    def stop(self, grace: float | None = None) -> None:
        """Makes `run` finish running tasks and return; after `grace` seconds it releases them."""
        self._stopping.set()
        if grace is not None:
            asyncio.get_running_loop().call_later(grace, self._grace_is_over.set)

    async def run(self, prepare: Callable[[], Awaitable[None]]) -> None:
        """Awaits `prepare`, then runs tasks until `stop` is called.

        Raises RequestRejected if the cluster rejects the worker. Once it has started, other errors
        are retried.
        """
        try:
            await first_of(self._receive_tasks(prepare), self._stopping.wait())
        finally:
            await self._finish()

    async def _receive_tasks(self, prepare: Callable[[], Awaitable[None]]) -> None:
        await self._runner.open(self._changed.set)
        await prepare()
        if self._registration is None:
            await self._pull()
            return
        await self._registration.register()
        self._heartbeats = asyncio.ensure_future(self._registration.send_heartbeats())
        assignments = self._registration.receive_assignments(self._on_assigned)
        # Heartbeats continue until running tasks have finished.
        await first_of(self._pull(), assignments, asyncio.shield(self._heartbeats))

    async def _pull(self) -> None:
        has_failed = False
        while True:
            try:
                await self._dequeue()
                if has_failed:
                    has_failed = False
                    log.info("the cluster is reachable again")
                continue
            except RequestRejected as error:
                self._become_idle()
                if error.code == "queue_not_found":
                    self._skip(error.problem.get("queue"))
                    continue
                if error.code != "worker_not_found" or self._registration is None:
                    raise
                # The next heartbeat registers the worker again.
            except FerryError as error:
                self._become_idle()
                has_failed = True
                # If the request has leased tasks, their leases expire.
                log.warning("cannot dequeue: %s", getattr(error, "cause", error))
            await asyncio.sleep(RETRY_DELAY)

    async def _dequeue(self) -> None:
        queues, now = self._queues, time.monotonic()
        if self._registration is not None:
            queues = await self._registration.pull_queues()
        queues = [queue for queue in queues if self._missing.get(queue, now) <= now]
        if not queues:
            self._become_idle()
            await asyncio.sleep(RETRY_DELAY)
            return
        await self._until(lambda: self._free_slots() > 0)
        # A dequeue that waits would delay the log of the acks that it carries.
        limit, wait = min(self._free_slots(), DEQUEUE_MAX), 0.0 if self._is_busy else WAIT_MAX
        acks, on_settled = self._settlements.take()
        try:
            leases = await self._consumer.dequeue(queues, limit, wait, acks, on_settled)
        except RequestRejected:
            if not acks:
                raise
            # A result may be the cause. The acks are now sent on their own.
            self._become_idle()
            return
        self._is_busy = len(leases) == limit
        for lease in leases:
            self._receive(lease)
        if not self._is_busy:
            self._become_idle()
        elif len(leases) > 1:
            await self._until(lambda: not any(map(self._running.get, leases)), GATHER_TIME)

    def _free_slots(self) -> int:
        # Acks that wait for the next dequeue do not count, because it settles them first.
        return self._runner.slots - len(self._running) - len(self._settlements.requests)

    def _become_idle(self) -> None:
        self._is_busy = False
        self._settlements.flush()

    def _skip(self, queue: str | None) -> None:
        """Leaves out a queue for a while. Its next task creates it."""
        for name in [queue] if queue in self._queues else self._queues:
            if name not in self._missing:
                log.info("the queue %s does not exist yet", name)
            self._missing[name] = time.monotonic() + RETRY_DELAY

    async def _until(self, condition: Callable[[], bool], seconds: float | None = None) -> None:
        """Waits until a condition on the slots is true, but at most for some seconds."""
        loop = asyncio.get_running_loop()
        deadline = None if seconds is None else loop.time() + seconds
        timer = None if deadline is None else loop.call_at(deadline, self._changed.set)
        try:
            # A timer may be early by the resolution of the clock.
            while not condition() and (deadline is None or loop.time() + 1e-4 < deadline):
                self._changed.clear()
                await self._changed.wait()
        finally:
            if timer is not None:
                timer.cancel()

    def _on_assigned(self, task: dict[str, Any]) -> None:
        self._receive(self._consumer.hold(task))

    def _receive(self, lease: Lease) -> None:
        # A new stream repeats the current leases, perhaps with tasks that were just settled.
        if lease.id in self._seen:
            lease.stop_extending()
            return
        self._seen[lease.id] = None
        if len(self._seen) > 2 * SEEN_MAX:
            recent = [*list(self._seen)[-SEEN_MAX:], *(running.id for running in self._running)]
            self._seen = dict.fromkeys(recent)
        if (outcome := unreadable_outcome(lease.task)) is not None:
            self._settlements.add(lease, outcome)
        elif self._can_start():
            self._start(lease)
        else:
            self._settlements.track(self._start_or_release(lease))

    def _can_start(self) -> bool:
        return len(self._running) < self._runner.slots

    async def _start_or_release(self, lease: Lease) -> None:
        """Handles a task that was assigned because the cluster counts leases, not functions."""
        await self._until(self._can_start, min(SLOT_WAIT_MAX, lease.seconds / 2))
        if lease.is_held and self._can_start() and not self._stopping.is_set():
            self._start(lease)
        else:
            await self._consumer.release([lease])

    def _start(self, lease: Lease) -> None:
        attempt = self._running[lease] = Attempt(lease.task, lease.report)
        lease.on_lost = partial(self._on_lost, lease, attempt)
        # The cluster enforces the limit too, but it may be unreachable.
        timer = None
        if limit := lease.task.get("time_limit_ms", 0) / 1000:
            reason = f"exceeded its time limit of {limit:g} s"
            timer = asyncio.get_running_loop().call_later(limit, lease.lose, reason)
        self._runner.start(attempt, partial(self._on_ended, lease, timer))

    def _on_lost(self, lease: Lease, attempt: Attempt) -> None:
        attempt.interrupt()
        self._journal.lost(lease, runs_on=attempt.on_interrupt is None)
        self._changed.set()

    def _on_ended(self, lease: Lease, timer: asyncio.Handle | None, outcome: Outcome) -> None:
        attempt = self._running.pop(lease)
        lease.on_lost = bool
        if timer is not None:
            timer.cancel()
        if lease.is_held:
            if attempt.is_interrupted and outcome.action == "nack":
                outcome = Outcome.released()
            self._settlements.add(lease, outcome, may_wait=self._is_busy and self._free_slots() > 0)
        if self._free_slots() <= 0:
            self._settlements.flush()
        self._changed.set()

    async def _finish(self) -> None:
        """Finishes running tasks, or releases them when the grace period ends."""
        self._stopping.set()
        self._settlements.keeps_trying = False
        self._become_idle()
        try:
            await first_of(self._leave(), self._grace_is_over.wait())
        except asyncio.CancelledError:
            self._grace_is_over.set()
            raise
        finally:
            try:
                if self._grace_is_over.is_set():
                    await self._release_running()
            finally:
                await self._stop_heartbeats()
                await self._runner.aclose()

    async def _leave(self) -> None:
        """Waits for running tasks, then ends the session of a registered worker."""
        registration = self._registration if self._heartbeats is not None else None
        if registration is not None:
            await first_of(registration.drain(self._seen), asyncio.sleep(RELEASE_MAX))
        await self._until(lambda: not any(lease.is_held for lease in self._running))
        await self._consumer.aclose()
        await self._until(lambda: not self._settlements.requests)
        # A later heartbeat would register the worker again.
        await self._stop_heartbeats()
        if self._registration is not None:
            # If the cluster is unreachable, the session ends by itself.
            await first_of(self._registration.deregister(), asyncio.sleep(ANSWER_TIME))

    async def _stop_heartbeats(self) -> None:
        if self._heartbeats is not None:
            await cancel_all({self._heartbeats})

    async def _release_running(self) -> None:
        for attempt in list(self._running.values()):
            attempt.interrupt()
        await self._until(lambda: not self._running, self._runner.stop_time)
        for lease in self._running:
            if lease.is_held:
                self._settlements.add(lease, Outcome.released())
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(self._leave(), RELEASE_MAX)


async def first_of(*awaitables: Awaitable[Any]) -> None:
    """Waits until an awaitable ends, and cancels the others. Raises the exception of the first."""
    futures = {asyncio.ensure_future(awaitable) for awaitable in awaitables}
    try:
        ended, _ = await asyncio.wait(futures, return_when=asyncio.FIRST_COMPLETED)
        for future in ended:
            future.result()
    finally:
        await cancel_all(futures)


async def cancel_all(futures: Collection[asyncio.Future[Any]]) -> None:
    """Cancels futures and waits until they have ended."""
    for future in futures:
        future.cancel()
    await asyncio.gather(*futures, return_exceptions=True)
