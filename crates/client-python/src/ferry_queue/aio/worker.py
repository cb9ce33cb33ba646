"""Runs tasks: leases them, calls their functions, and settles them.

1. A worker never holds more tasks than it has slots. A registered worker also gets the tasks that
   the cluster assigns to it.
2. While a function runs, its lease is extended. If the lease is lost, another worker may run the
   task, so the result is discarded, and a coroutine is cancelled.
3. After `stop`, a worker takes no new tasks and finishes running ones. Tasks that are still running
   after the grace period are released.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import logging
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial
from typing import Any

from ferry_queue.aio.client import Client, encode
from ferry_queue.aio.functions import Arguments, Functions, encode_error, hide_own_frames
from ferry_queue.aio.leasing import Consumer, Lease
from ferry_queue.aio.queue_state import WAITING
from ferry_queue.aio.registration import SETTINGS_INTERVAL, Registration
from ferry_queue.aio.report import current as current_report
from ferry_queue.errors import FerryError, LeaseLost, NonRetryableError, RequestRejected, Snooze
from ferry_queue.threads import DaemonThreads

# Delay after a failed dequeue, in seconds.
RETRY_DELAY = 0.5
# Time for releasing tasks after the grace period, in seconds.
RELEASE_MAX = 3.0
# Number of settled leases to remember, so that a repeated assignment is not run again.
SETTLED_MAX = 10_000
# Text for the log, by the state of a task after a failed attempt.
NACK_OUTCOMES = {"dead": "no attempts left", **dict.fromkeys(WAITING, "it will be retried")}

log = logging.getLogger("ferry_queue.worker")


class Worker:
    """Leases tasks from its queues and runs their functions."""

    def __init__(
        self,
        client: Client,
        functions: Functions,
        queues: Sequence[str],
        name: str,
        slots: int,
        lease_seconds: float,
        registration: Registration | None = None,
    ) -> None:
        self._client = client
        self._functions = functions
        self._slots = slots
        self._consumer = Consumer(client, name, lease_seconds)
        self._queues = list(queues)
        self._registration = registration
        self._threads = DaemonThreads(f"ferry-{name}")
        self._heartbeats: asyncio.Task[None] | None = None
        # Running tasks with their leases, by lease id.
        self._running: dict[str, tuple[Lease, asyncio.Task[None]]] = {}
        self._settled: dict[str, None] = {}
        self._has_free_slot = asyncio.Event()
        self._has_free_slot.set()
        self._stopping = asyncio.Event()
        self._grace_is_over = asyncio.Event()

    def stop(self, grace: float | None = None) -> None:
        """Makes `run` finish running tasks and return; after `grace` seconds it releases them."""
        self._stopping.set()
        if grace is not None:
            asyncio.get_running_loop().call_later(grace, self._grace_is_over.set)

    async def run(self, create_queue: Callable[[], Awaitable[None]]) -> None:
        """Calls `create_queue`, then runs tasks until `stop` is called.

        Raises RequestRejected if the cluster rejects the worker. Other errors are retried.
        """
        try:
            await first_of(self._receive_tasks(create_queue), self._stopping.wait())
        finally:
            await self._finish()

    async def _receive_tasks(self, create_queue: Callable[[], Awaitable[None]]) -> None:
        await create_queue()
        if self._registration is None:
            await self._pull()
            return
        await self._registration.register()
        self._heartbeats = asyncio.ensure_future(self._registration.send_heartbeats())
        assignments = self._registration.receive_assignments(self._on_assigned)
        # Heartbeats continue until running tasks have finished.
        await first_of(self._pull(), assignments, asyncio.shield(self._heartbeats))

    async def _pull(self) -> None:
        while True:
            await self._has_free_slot.wait()
            try:
                leases = await self._dequeue()
            except RequestRejected as error:
                if error.code == "queue_not_found":
                    # The queue was deleted. It is created again with its next task.
                    await asyncio.sleep(RETRY_DELAY)
                elif error.code == "worker_not_found" and self._registration is not None:
                    await self._registration.register()
                else:
                    raise
            except FerryError as error:
                log.warning("cannot dequeue: %s", error)
                await asyncio.sleep(RETRY_DELAY)
            else:
                for lease in leases:
                    self._start(lease)

    async def _dequeue(self) -> list[Lease]:
        queues = self._queues
        if self._registration is not None:
            queues = await self._registration.pull_queues()
            if not queues:
                await asyncio.sleep(SETTINGS_INTERVAL)
                return []
        return await self._consumer.dequeue(queues, self._slots - len(self._running))

    def _on_assigned(self, task: dict[str, Any]) -> None:
        # A new stream repeats the current assignments, perhaps with tasks that were just settled.
        lease_id = task["lease"]["id"]
        if lease_id not in self._running and lease_id not in self._settled:
            self._start(self._consumer.hold(task))

    def _start(self, lease: Lease) -> None:
        if lease.id in self._running:
            lease.stop_extending()
            return
        run = asyncio.get_running_loop().create_task(self._run_task(lease))
        lease.on_lost = run.cancel
        self._running[lease.id] = (lease, run)
        run.add_done_callback(partial(self._on_finished, lease))
        self._update_free_slot()

    def _on_finished(self, lease: Lease, run: asyncio.Task[None]) -> None:
        lease.stop_extending()
        del self._running[lease.id]
        self._settled[lease.id] = None
        if len(self._settled) > SETTLED_MAX:
            del self._settled[next(iter(self._settled))]
        self._update_free_slot()
        if not run.cancelled() and run.exception() is not None:
            log.error("cannot settle task %s", lease.task["id"], exc_info=run.exception())

    def _update_free_slot(self) -> None:
        if len(self._running) < self._slots:
            self._has_free_slot.set()
        else:
            self._has_free_slot.clear()

    async def _run_task(self, lease: Lease) -> None:
        """Calls the function of a task and settles its lease."""
        task_id = lease.task["id"]
        arguments = Arguments.from_payload(lease.payload)
        current_report.set(lease.report)
        try:
            try:
                result = await self._call(lease.task.get("type", ""), arguments)
                encode(result)
            except (Exception, SystemExit, asyncio.CancelledError) as error:
                if not lease.is_held:
                    log.warning("task %s was cancelled, or its lease or time limit ended", task_id)
                elif self._grace_is_over.is_set():
                    await lease.release()
                    log.warning("released task %s before it finished", task_id)
                elif isinstance(error, Snooze):
                    await lease.release(error.seconds)
                    log.info("task %s runs again in %s seconds", task_id, error.seconds)
                else:
                    await self._report_failure(lease, error, arguments.retry)
            else:
                await lease.ack(result)
        except LeaseLost:
            log.warning("task %s was cancelled, or its lease or time limit ended", task_id)
        except FerryError as error:
            log.warning("cannot settle task %s: %s", task_id, error)

    async def _call(self, name: str, arguments: Arguments) -> Any:
        function = self._functions.resolve(name)
        call = partial(function, *arguments.args, **arguments.kwargs)
        if inspect.iscoroutinefunction(function):
            return await call()
        in_context = partial(contextvars.copy_context().run, call)
        return await asyncio.wrap_future(self._threads.submit(in_context))

    async def _report_failure(self, lease: Lease, error: BaseException, retry: bool) -> None:
        """Reports a failed attempt to the cluster and logs it."""
        task, limit = lease.task, await self._max_attempts(lease.task)
        is_final = not retry or isinstance(error, NonRetryableError)
        hide_own_frames(error)
        try:
            state = await lease.nack(encode_error(error), dead=is_final)
            outcome = NACK_OUTCOMES.get(state, f"its state is {state}")
        except FerryError as nack_error:
            state, outcome = "unknown", f"cannot report this to the cluster: {nack_error}"
        level = logging.ERROR if state == "dead" else logging.WARNING
        if not retry:
            # The caller gets the exception, so the log needs no warning.
            level = logging.INFO
        number = task["attempt"] - task.get("lost_leases", 0)
        attempt = f"attempt {number}" + (f" of {limit}" if limit else "")
        name = task.get("type", "no type")
        message = "task %s (%s) failed, %s; %s"
        log.log(level, message, task["id"], name, attempt, outcome, exc_info=error)

    async def _max_attempts(self, task: dict[str, Any]) -> int | None:
        """Returns the maximum number of attempts: 0 if unlimited, None if it cannot be read."""
        limit: int | None = task.get("max_attempts")
        if limit is None:
            with contextlib.suppress(FerryError):
                answer = await self._client.read("queues", task["queue"])
                limit = answer.document["settings"]["max_attempts"]
        return limit

    async def _finish(self) -> None:
        """Finishes running tasks, or releases them when the grace period ends."""
        try:
            await first_of(self._leave(), self._grace_is_over.wait())
        except asyncio.CancelledError:
            self._grace_is_over.set()
            raise
        finally:
            if self._grace_is_over.is_set():
                await self._release_running()
            self._threads.shutdown()

    async def _leave(self) -> None:
        """Waits for running tasks, then ends the session of a registered worker."""
        if self._registration is not None:
            await self._registration.drain(self._running.keys() | self._settled.keys())
        while self._running:
            await asyncio.wait([run for _, run in self._running.values()])
        await self._consumer.aclose()
        if self._heartbeats is not None:
            # A later heartbeat would register the worker again.
            await cancel_all({self._heartbeats})
        if self._registration is not None:
            await self._registration.deregister()

    async def _release_running(self) -> None:
        for lease, run in self._running.values():
            if lease.is_held:
                run.cancel()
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
