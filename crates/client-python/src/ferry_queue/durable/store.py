"""The requests of durable steps."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Protocol, TypeVar

from ferry_queue import threads
from ferry_queue.aio.client import Client
from ferry_queue.durable.records import Record, Use, unix_ms
from ferry_queue.errors import FerryError, LeaseLost, RequestRejected
from ferry_queue.running import tracing
from ferry_queue.running.attempt import Attempt
from ferry_queue.transport.attempt import Answer, Request
from ferry_queue.transport.batches import NewTask, batches
from ferry_queue.transport.cluster import Cluster, Operation, drive
from ferry_queue.transport.documents import encode

T = TypeVar("T")

# Delay before a request is sent again, in seconds.
RETRY_DELAY = 0.5
NO_ROOM = ("queue_full", "quota_exceeded", "disk_full", "memory_full")


class Child(Protocol):
    """A call that a job enqueues."""

    @property
    def task(self) -> ChildTask:
        """The function to call."""

    def encode(self) -> bytes:
        """Returns the JSON of its job."""


class ChildTask(Protocol):
    """A declared function."""

    name: str
    queue: str

    @property
    def signature(self) -> Callable[[], Any]:
        """Returns its converters."""


class Producer(Protocol):
    """The connections of an application."""

    @property
    def cluster(self) -> Cluster:
        """For this thread."""

    def client(self) -> Client:
        """Returns the client for the current event loop."""


class Store(Protocol):
    """Keeps the records of one task."""

    def run(self, operation: Operation[T]) -> T:
        """Runs an operation in this thread."""

    async def arun(self, operation: Operation[T]) -> T:
        """Runs an operation on the current event loop."""

    def clock(self) -> float:
        """Returns the milliseconds of a local clock."""

    def read(self) -> Operation[tuple[list[Record], int]]:
        """Returns the records, and the time of the cluster in milliseconds."""

    def append(self, records: Sequence[bytes]) -> Operation[None]:
        """Stores records."""

    def start(self, use: Use, steps: Mapping[int, Child]) -> Operation[bool]:
        """Starts children for positions of a call. Returns False if there is no room for all."""


class ClusterStore:
    """A store that uses the lease of an attempt."""

    def __init__(self, producer: Producer, attempt: Attempt) -> None:
        self._producer = producer
        self._attempt = attempt
        self._lease: str = attempt.task["lease"]["id"]

    def run(self, operation: Operation[T]) -> T:
        """See `Store`."""
        return drive(operation, self._send)

    async def arun(self, operation: Operation[T]) -> T:
        """See `Store`."""
        return await self._producer.client().run(operation)

    def clock(self) -> float:
        """See `Store`."""
        return time.monotonic() * 1000

    def read(self) -> Operation[tuple[list[Record], int]]:
        """See `Store`."""
        document = yield from self._repeat(Request.read("leases", self._lease, "records"))
        return document["records"], unix_ms(document["now"])

    def append(self, records: Sequence[bytes]) -> Operation[None]:
        """See `Store`."""
        body = b'{"records":[%s]}' % b",".join(records)
        request = Request.write("POST", "leases", self._lease, "extend", body=body)
        if (yield from self._repeat(request, NO_ROOM)).get("cancelled"):
            raise LeaseLost({"code": "lease_lost", "detail": "the task was cancelled"})

    def start(self, use: Use, steps: Mapping[int, Child]) -> Operation[bool]:
        """See `Store`."""
        for queue in dict.fromkeys(step.task.queue for step in steps.values()):
            left = [at for at, step in steps.items() if step.task.queue == queue]
            for batch in batches([NewTask(queue, steps[at].encode()) for at in left]):
                positions, left = left[: len(batch)], left[len(batch) :]
                head = encode({**use._asdict(), "value": {"positions": positions}, "queue": queue})
                body = b'%s,"tasks":[%s]}' % (head[:-1], b",".join(it.content for it in batch))
                request = Request.write("POST", "leases", self._lease, "children", body=body)
                try:
                    with tracing.sending(steps[positions[0]].task.name, queue, len(batch)) as send:
                        request.headers, request.is_minimal = send.headers, True
                        yield from self._repeat(request)
                except RequestRejected as error:
                    if error.code not in NO_ROOM:
                        raise
                    # The batch may be larger than the queue can ever hold.
                    if not (half := len(positions) // 2):
                        return False
                    for part in positions[:half], positions[half:]:
                        if not (yield from self.start(use, {at: steps[at] for at in part})):
                            return False
        return True

    def _repeat(self, request: Request, passing: Sequence[str] = ()) -> Operation[Any]:
        """Sends a request while the lease lasts, also after rejections with some codes."""
        while True:
            try:
                return (yield request).document
            except FerryError as error:
                is_final = isinstance(error, RequestRejected) and error.code not in passing
                if is_final or self._attempt.is_interrupted:
                    raise
            yield RETRY_DELAY

    def _send(self, request: Request) -> Answer:
        # A child process has nobody to share requests with, and a loop cannot wait for itself.
        if threading.current_thread() is threading.main_thread() or asyncio._get_running_loop():
            return self._producer.cluster.send(request)
        return threads.run(self._send_combined(request))

    async def _send_combined(self, request: Request) -> Answer:
        return await self._producer.client().send(request)
