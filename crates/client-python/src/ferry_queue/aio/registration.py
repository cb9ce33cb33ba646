"""Registers a worker with the cluster, sends its heartbeats and receives its assignments."""

from __future__ import annotations

import asyncio
import json
import logging
import time
from collections.abc import Callable, Container
from functools import partial
from typing import Any
from urllib.parse import quote

import httpx

from ferry_queue.aio.client import Client
from ferry_queue.errors import FerryError, RequestRejected

# Fraction of the session duration after which a heartbeat is sent.
HEARTBEAT_AFTER = 1 / 3
# Seconds without data after which a stream counts as lost. Nodes send a line every 3 seconds, even
# without assignments.
SILENCE_MAX = 10.0
# Interval for reading the `assign` setting of the queues, in seconds.
SETTINGS_INTERVAL = 30.0

log = logging.getLogger("ferry_queue.worker")


class Registration:
    """The registration of a worker. The cluster ends its session if heartbeats stop."""

    def __init__(self, client: Client, name: str, settings: dict[str, Any]) -> None:
        """`settings` is the body of `PUT /v1/workers/{worker}`."""
        self._client = client
        self.name = name
        self.settings = settings
        self._pull_queues: list[str] = []
        self._settings_read_at = -SETTINGS_INTERVAL

    async def register(self) -> None:
        """Starts a session, or continues the current one."""
        await self._client.write("PUT", "workers", self.name, body=self.settings)

    async def drain(self, started: Container[str]) -> None:
        """Stops new assignments and releases leases whose ids are not in `started`."""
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
            pull_queues = []
            for queue in self.settings["queues"]:
                document = (await self._client.read("queues", queue)).document
                if document["settings"].get("assign", "pull") == "pull":
                    pull_queues.append(queue)
            self._pull_queues, self._settings_read_at = pull_queues, time.monotonic()
        return self._pull_queues

    async def send_heartbeats(self) -> None:
        """Keeps the session alive until cancelled."""
        while True:
            await asyncio.sleep(self.settings["session_ms"] / 1000 * HEARTBEAT_AFTER)
            try:
                await self._client.post("workers", self.name, "heartbeat")
            except RequestRejected as error:
                if error.code != "worker_not_found":
                    raise
                await self._register_again()
            except FerryError as error:
                log.warning("cannot send a heartbeat: %s", error)

    async def receive_assignments(self, on_assigned: Callable[[dict[str, Any]], None]) -> None:
        """Calls `on_assigned` with each task that is assigned to this worker, until cancelled."""
        await self._client.read_streams(partial(self._read_stream, on_assigned))

    async def _read_stream(
        self, on_assigned: Callable[[dict[str, Any]], None], server: str
    ) -> None:
        url = f"{server}/v1/workers/{quote(self.name, safe='')}/assignments"
        headers = {"accept": "application/x-ndjson"}
        timeout = httpx.Timeout(5.0, read=SILENCE_MAX)
        async with self._client.http.stream("GET", url, headers=headers, timeout=timeout) as answer:
            if answer.status_code == httpx.codes.NOT_FOUND:
                await self._register_again()
            if not answer.is_success:
                return
            async for line in answer.aiter_lines():
                if (task := decode_assignment(line)) is not None:
                    on_assigned(task)

    async def _register_again(self) -> None:
        log.warning("the session of worker %s has ended: registering again", self.name)
        await self.register()


def decode_assignment(line: str) -> dict[str, Any] | None:
    """Returns the leased task in a line; None if it is empty or has an item of another kind."""
    try:
        task: dict[str, Any] = json.loads(line)
        is_task = {"id", "queue", "attempt"} <= task.keys() and "id" in task["lease"]
    except (ValueError, AttributeError, KeyError, TypeError):
        return None
    return task if is_task else None
