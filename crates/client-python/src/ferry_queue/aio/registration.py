"""Registers a worker with the cluster, sends its heartbeats and receives its assignments."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import secrets
import time
from collections.abc import Callable, Container
from functools import partial
from typing import Any

from ferry_queue.aio.client import Client
from ferry_queue.errors import ClusterUnavailable, FerryError, OutcomeUnknown, RequestRejected
from ferry_queue.process import PerProcess
from ferry_queue.transport.attempt import Request
from ferry_queue.transport.documents import decode

# Fraction of the session duration after which a heartbeat is sent.
HEARTBEAT_AFTER = 1 / 3
# Seconds without data after which a stream counts as lost. Nodes send a line every 3 seconds, even
# without assignments.
SILENCE_MAX = 10.0
# Interval for reading the `assign` setting of the queues, in seconds.
SETTINGS_INTERVAL = 30.0
# Seconds between looks at an earlier worker with the same name that is stopping.
EARLIER_INTERVAL = 0.5
# Number of them after its last lease, because it may be about to delete its name.
IDLE_LOOKS_MAX = 10
# All workers of a process share this, because a crash ends them all.
PROCESS = PerProcess(partial(secrets.token_hex, 8))

log = logging.getLogger("ferry_queue.worker")


class Registration:
    """The registration of a worker. The cluster ends its session if heartbeats stop."""

    def __init__(
        self, client: Client, name: str, settings: dict[str, Any], *, takes_turns: bool = False
    ) -> None:
        """`settings` is the body of `PUT /v1/workers/{worker}`.

        With `takes_turns`, each dequeue begins with another queue, so that none of them starves.
        """
        self.takes_turns = takes_turns
        self._client = client
        self.name = name
        self.settings = settings
        # The number of tasks that may wait for a slot, or None to follow their rate.
        self.prefetch: int | None = 0
        self.is_leaving = False
        # The ids of the leases whose functions have outlasted an earlier run of this worker.
        self.left: list[str] = []
        # The last confirmation of the session, and the settings that the cluster knows.
        self._confirmed_at, self._known = -math.inf, settings.copy()
        # False once the leases under this name belong to this process.
        self.is_new = True
        # The settings of the queues that exist.
        self._queues: dict[str, dict[str, Any]] = {}
        self._pull_queues: list[str] = []
        self._settings_read_at = -SETTINGS_INTERVAL

    async def register(self) -> None:
        """Starts a session, or continues the current one."""
        self.is_leaving = False
        if self.is_new:
            await self._end_earlier_session()
            self.is_new = False
        settings = self._document()
        await self._client.write("PUT", "workers", self.name, body=settings)
        self._confirmed_at, self._known = time.monotonic(), settings

    @property
    def has_session(self) -> bool:
        """True if the cluster has answered within the duration of a session."""
        return bool(time.monotonic() - self._confirmed_at < self.settings["session_ms"] / 1000)

    @property
    def heartbeat_interval(self) -> float:
        """The seconds between two heartbeats."""
        return float(self.settings["session_ms"] / 1000 * HEARTBEAT_AFTER)

    def limit_of(self, task: dict[str, Any], name: str) -> int:
        """Returns a limit of a task, or else that of its queue; 0 if there is none."""
        return task.get(name, self._queues.get(task["queue"], {}).get(name)) or 0

    async def drain(self, started: Container[str]) -> None:
        """Stops new assignments and releases leases whose ids are not in `started`."""
        self.is_leaving = True
        try:
            await self._client.write("POST", "workers", self.name, "drain")
            leases = (await self._client.read("workers", self.name)).document["leases"]
            settle = [
                {"lease": lease["lease"], "action": "release"}
                for lease in leases
                if lease["lease"] not in started
            ]
            if settle:
                await self._client.write("POST", "leases", "settle", body={"settle": settle})
        except FerryError as error:
            log.warning("cannot drain worker %s: %s", self.name, error)

    async def deregister(self) -> None:
        """Ends the session. Tasks that the worker still holds return to their queues."""
        try:
            await self._client.write("DELETE", "workers", self.name)
        except FerryError as error:
            # The session ends when its heartbeats stop.
            log.debug("cannot deregister worker %s: %s", self.name, error)

    async def pull_queues(self) -> list[str]:
        """Returns the queues of this worker whose tasks are not assigned but must be dequeued."""
        if time.monotonic() - self._settings_read_at >= SETTINGS_INTERVAL:
            await self._read_policies()
        return self._pull_queues

    async def send_heartbeats(self) -> None:
        """Keeps the session alive until cancelled."""
        was_drained = False
        while True:
            await asyncio.sleep(self.heartbeat_interval)
            try:
                answer = await self._client.post("workers", self.name, "heartbeat")
                is_drained = (answer.document or {}).get("draining", False)
                self._confirmed_at = time.monotonic()
                # A registration would end a drain.
                if self._document() != self._known and not (is_drained or self.is_leaving):
                    await self.register()
                if is_drained != was_drained and not self.is_leaving:
                    was_drained = is_drained
                    step = "is drained, and gets no new tasks" if is_drained else "was resumed"
                    log.info("worker %s %s", self.name, step)
            except RequestRejected as error:
                if error.code != "worker_not_found":
                    raise
                with contextlib.suppress(ClusterUnavailable, OutcomeUnknown):
                    await self._register_again()
            except FerryError as error:
                log.warning("cannot send a heartbeat: %s", error)

    async def receive_assignments(self, on_assigned: Callable[[dict[str, Any]], None]) -> None:
        """Calls `on_assigned` with each task that is assigned to this worker, until cancelled."""
        await self._client.read_streams(partial(self._read_stream, on_assigned))

    async def _read_policies(self) -> None:
        queues = self.settings["queues"]
        pull_queues = [queue for queue in queues if await self._policy(queue) == "pull"]
        self._pull_queues, self._settings_read_at = pull_queues, time.monotonic()

    def _document(self) -> dict[str, Any]:
        return {**self.settings, "process": PROCESS.get()}

    async def _read_stream(
        self, on_assigned: Callable[[dict[str, Any]], None], server: str
    ) -> None:
        request = Request.read("workers", self.name, "assignments")
        request.headers["accept"] = "application/x-ndjson"
        try:
            async for line in self._client.stream(server, request, SILENCE_MAX):
                if (task := decode_assignment(line)) is not None:
                    on_assigned(self._client.cluster.codec.decode(line, task))
        except RequestRejected as error:
            if error.code != "worker_not_found":
                raise
            await self._register_again()

    async def _policy(self, queue: str) -> Any:
        try:
            document = (await self._client.read("queues", queue)).document
        except RequestRejected as error:
            if error.code != "queue_not_found":
                raise
            # The first task creates the queue with the default settings.
            return "pull"
        self._queues[queue] = document["settings"]
        return document["settings"].get("assign", "pull")

    async def _end_earlier_session(self) -> None:
        """Ends the leases of an earlier process with this name, which may have started them."""
        with contextlib.suppress(RequestRejected):
            earlier = (await self._client.read("workers", self.name)).document
            if earlier.get("leases") and earlier.get("draining"):
                log.warning("waiting until an earlier worker %s has stopped", self.name)
            idle_looks = 0
            while earlier.get("draining") and idle_looks < IDLE_LOOKS_MAX:
                idle_looks += not earlier.get("leases")
                await asyncio.sleep(EARLIER_INTERVAL)
                earlier = (await self._client.read("workers", self.name)).document
            if leases := earlier.get("leases"):
                await self._client.write("DELETE", "workers", self.name)
                log.warning("an earlier worker %s has lost its tasks: %d", self.name, len(leases))

    async def _register_again(self) -> None:
        log.warning("the session of worker %s has ended: registering again", self.name)
        await self.register()


def decode_assignment(line: bytes) -> dict[str, Any] | None:
    """Returns the leased task in a line; None if it is empty or has an item of another kind."""
    try:
        task: dict[str, Any] = decode(line or b"{}")
        is_task = {"id", "queue", "attempt"} <= task.keys() and "id" in task["lease"]
    except ValueError as error:
        log.warning("skipping a line of the stream of assignments: %s", error)
        return None
    except (AttributeError, KeyError, TypeError):
        return None
    return task if is_task else None
