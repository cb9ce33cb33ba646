"""Runs tasks: leases them, has a runner call their functions, and settles them.

1. A worker leases no more tasks than it has slots, unless it fetches ahead. A registered worker
   also gets the tasks that the cluster assigns to it.
2. While a function runs, its lease is extended. After a cancellation, the time limit or the loss of
   the lease, the function is interrupted and its outcome discarded.
3. After `stop`, a worker takes no new tasks and finishes running ones. After the grace period it
   interrupts them. Each then loses its lease, once its function or the process has ended.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Any

from ferry_queue.aio.consumer import ANSWER_TIME, WAIT_MAX, Consumer
from ferry_queue.aio.journal import Journal
from ferry_queue.aio.keeper import Keeper
from ferry_queue.aio.registration import Registration
from ferry_queue.aio.slots import Slots
from ferry_queue.errors import FerryError, RequestRejected
from ferry_queue.running.attempt import Runner

# Delay after a failed dequeue, in seconds.
RETRY_DELAY = 0.5
# Time for releasing tasks after the grace period, in seconds.
RELEASE_MAX = WAIT_MAX + ANSWER_TIME
# Time for which a busy worker waits for more acks to share a dequeue, in seconds.
GATHER_TIME = 0.001
# That time while more than half of the tasks that were fetched ahead are left.
REFILL_TIME = 0.02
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
        # Queues that do not exist, each with the time at which it is tried again.
        self._missing: dict[str, float] = {}
        self._turns = 0
        self.slots = Slots(runner, journal, registration)
        self._settlements = self.slots.settlements
        self._stopping = asyncio.Event()
        self._grace_is_over = asyncio.Event()
        self._has_grace = self._is_drained = False

    def stop(self, grace: float | None = None) -> None:
        """Makes `run` finish running tasks and return; after `grace` seconds it gives them up."""
        self._stopping.set()
        if grace is not None:
            self._has_grace = self._settlements.keeps_trying = True
            self.slots.hand_over()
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
        await self._runner.open(self.slots.fill)
        await prepare()
        if self._registration is None:
            await self._pull()
            return
        # Assigned tasks need the limits of their queues.
        with contextlib.suppress(FerryError):
            await self._registration.pull_queues()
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
        free, waiting = await self._wait_for_room()
        # Each dequeue begins with another queue, so that none of them starves.
        first = self._turns % len(queues)
        queues, limit = queues[first:] + queues[:first], free + waiting
        # A dequeue that waits would delay the log of the acks that it carries.
        wait = 0.0 if self.slots.is_busy else WAIT_MAX
        acks, on_settled = self._settlements.take()
        sent_at = time.monotonic()
        try:
            leases = await self._consumer.dequeue(
                queues, limit, wait, acks, on_settled, waiting=waiting
            )
        except RequestRejected:
            if not acks:
                raise
            # A result may be the cause. The acks are now sent on their own.
            self._become_idle()
            return
        # A queue keeps its turn while its next task needs a free slot.
        self._turns += bool(
            (leases or free) and self._registration and self._registration.takes_turns
        )
        self.slots.is_busy = len(leases) >= max(free, 1)
        self.slots.prefetch.note_dequeue(sent_at, may_refill=len(leases) == limit > free)
        self.slots.receive(leases, free)
        if not self.slots.is_busy:
            self._become_idle()
        elif len(leases) > 1 and not self.slots.prefetch.waiting:
            await self.slots.until(
                lambda: not any(map(self.slots.running.get, leases)), GATHER_TIME
            )

    async def _wait_for_room(self) -> tuple[int, int]:
        """Returns the numbers of tasks that the next dequeue gets for free slots, and to wait."""
        slots, prefetch = self.slots, self.slots.prefetch
        rest = prefetch.size // 2 if prefetch.may_refill else 0
        await slots.until(lambda: len(prefetch.waiting) <= rest, REFILL_TIME)
        while True:
            free, waiting = max(slots.free, 0), 0
            if slots.is_busy and (free or prefetch.may_refill):
                size = min(prefetch.size, DEQUEUE_MAX - slots.size)
                waiting = max(size - len(prefetch.waiting), 0)
            if free + waiting and not prefetch.returning:
                return min(free, DEQUEUE_MAX), waiting
            self._settlements.flush()
            slots.changed.clear()
            await slots.changed.wait()

    def _become_idle(self) -> None:
        self.slots.is_busy = False
        self._settlements.flush()

    def _skip(self, queue: str | None) -> None:
        """Leaves out a queue for a while. Its next task creates it."""
        for name in [queue] if queue in self._queues else self._queues:
            if name not in self._missing:
                log.info("the queue %s does not exist yet", name)
            self._missing[name] = time.monotonic() + RETRY_DELAY

    def _on_assigned(self, task: dict[str, Any]) -> None:
        self.slots.receive([self._consumer.hold(task)], 1)

    async def _finish(self) -> None:
        """Finishes running tasks, or interrupts them when the grace period ends."""
        self._stopping.set()
        self.slots.close()
        # Without a grace period, nothing would end the wait for a cluster that is gone.
        self._settlements.keeps_trying = self._has_grace
        self._become_idle()
        try:
            await first_of(self._drain(), self._grace_is_over.wait())
        except asyncio.CancelledError:
            self._grace_is_over.set()
            raise
        finally:
            try:
                await self._interrupt()
                await first_of(self._leave(), self._until_too_late())
            finally:
                self._settlements.keeps_trying = False
                await self._stop_heartbeats()
                await cancel_all(list(self._journal.inquiries))
                await self._runner.aclose()

    async def _drain(self) -> None:
        """Waits for the functions whose outcomes are wanted, and for running steps."""
        await self._refuse_assignments()
        await self.slots.until(
            lambda: (
                not any(
                    lease.is_held and (not it.is_interrupted or (it.effects and self._has_grace))
                    for lease, it in self.slots.running.items()
                )
            )
        )

    async def _refuse_assignments(self) -> None:
        if self._registration and self._heartbeats and not self._is_drained:
            await first_of(self._registration.drain(self.slots.seen), asyncio.sleep(RELEASE_MAX))
            self._is_drained = True

    async def _interrupt(self) -> None:
        try:
            await self.slots.interrupt_all()
        finally:
            if self.slots.left:
                Keeper(self._consumer.client.cluster, self.slots.left, self._registration)

    async def _leave(self) -> None:
        """Waits for the last settlements, then ends the session of a registered worker."""
        await self._refuse_assignments()
        await self._consumer.aclose()
        await self.slots.until(lambda: not self._settlements.requests)
        # A later heartbeat would register the worker again.
        await self._stop_heartbeats()
        if self._registration and not (self._registration.is_new or self.slots.left):
            # If the cluster is unreachable, the session ends by itself.
            await first_of(self._registration.deregister(), asyncio.sleep(ANSWER_TIME))

    async def _stop_heartbeats(self) -> None:
        if self._heartbeats is not None:
            await cancel_all({self._heartbeats})

    async def _until_too_late(self) -> None:
        await self._grace_is_over.wait()
        await asyncio.sleep(RELEASE_MAX)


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
