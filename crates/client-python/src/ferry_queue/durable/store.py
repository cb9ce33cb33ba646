"""The requests of durable steps."""

from __future__ import annotations

import asyncio
import contextlib
import json
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple, Protocol, TypeVar

from ferry_queue import threads
from ferry_queue.aio.client import Client
from ferry_queue.durable.records import NewRecord, RecordList, StepId, unix_ms
from ferry_queue.durable.sums import Batch
from ferry_queue.errors import FerryError, LeaseLost, RequestRejected, ValueUnavailable
from ferry_queue.running import tracing
from ferry_queue.running.attempt import Attempt
from ferry_queue.transport.attempt import Answer, Request, api_path
from ferry_queue.transport.batches import TASKS_MAX, NewTask, batches
from ferry_queue.transport.cluster import Cluster, Operation, drive
from ferry_queue.transport.documents import STORED, UNOPENED, encode
from ferry_queue.transport.envelopes import STORE_PAUSE

T = TypeVar("T")
# Stores some records once, however often it is called.
Append = Callable[[], Operation[None]]

# Delay before a request is sent again, in seconds.
RETRY_DELAY = 0.5
NO_ROOM = ("queue_full", "quota_exceeded", "disk_full", "memory_full")


class Child(Protocol):
    """A call that a job enqueues."""

    _payload: bytes
    args: tuple[Any, ...]
    kwargs: dict[str, Any]

    @property
    def task(self) -> Declared:
        """The function to call."""

    def encode(self) -> bytes:
        """Returns the JSON of its job."""


class NewChild(NamedTuple):
    """A child, the digest of its type and payload, and the version of the code."""

    step: Child
    digest: str
    code: str


class Declared(Protocol):
    """A declared function."""

    name: str
    queue: str
    app: Any
    function: Callable[..., Any]
    is_async: bool

    def step(self, *args: Any, **kwargs: Any) -> Child:
        """Returns a call."""

    def is_retried(self, error: BaseException) -> bool:
        """Returns False if `retry_on` excludes an exception."""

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

    records_max: float

    def run(self, operation: Operation[T]) -> T:
        """Runs an operation in this thread."""

    async def arun(self, operation: Operation[T]) -> T:
        """Runs an operation on the current event loop."""

    def clock(self) -> float:
        """Returns the milliseconds of a local clock."""

    def read(self, **query: object) -> Operation[RecordList]:
        """Returns the records, with the parameters of the HTTP API."""

    def append(self, records: Sequence[NewRecord]) -> Append:
        """Prepares a request that stores records."""

    def start(self, call: StepId, children: Mapping[int, NewChild]) -> Operation[list[int]]:
        """Starts children for positions of a call. Returns those for which there was room."""

    def revive(self, tasks: Sequence[str]) -> Operation[bool]:
        """Retries dead children. Returns False if there is no room."""


class ClusterStore:
    """A store that uses the lease of an attempt."""

    records_max: float = 10_000

    def __init__(self, producer: Producer, attempt: Attempt) -> None:
        self._producer = producer
        self._attempt = attempt
        self._lease: str = attempt.task["lease"]["id"]
        self._extend = api_path(("leases", self._lease, "extend"))

    def run(self, operation: Operation[T]) -> T:
        """See `Store`."""
        with self._waiting(blocks_loop=running_loop() is not None):
            return drive(operation, self._send)

    async def arun(self, operation: Operation[T]) -> T:
        """See `Store`."""
        with self._waiting(blocks_loop=False):
            return await self._producer.client().run(operation)

    def clock(self) -> float:
        """See `Store`."""
        return time.monotonic() * 1000

    def read(self, **query: object) -> Operation[RecordList]:
        """See `Store`."""
        query = {name: value for name, value in query.items() if value}
        request = Request.read("leases", self._lease, "records", query=query)
        found = yield from self._repeat(request)
        records, may_stay = found["records"], found.get("may_stay", False)
        for record in records:
            if STORED in record or UNOPENED in record:
                yield partial(self._producer.cluster.codec.complete, record)
        return RecordList(records, unix_ms(found["now"]), found.get("next", len(records)), may_stay)

    def append(self, records: Sequence[NewRecord]) -> Append:
        """See `Store`."""
        body = b'{"records":[%s]}' % b",".join([it.encode() for it in records])
        return partial(self._append, Request("POST", self._extend, body, has_key=True))

    def start(self, call: StepId, children: Mapping[int, NewChild]) -> Operation[list[int]]:
        """See `Store`."""
        yield from self._send_output()
        started: list[int] = []
        for queue in dict.fromkeys(it.step.task.queue for it in children.values()):
            left = [at for at, it in children.items() if it.step.task.queue == queue]
            tasks = (NewTask(queue, children[at].step.encode()) for at in tuple(left))
            summed = {"summed": True} if isinstance(children[left[0]].step, Batch) else {}
            for batch in ([it] for it in tasks) if summed else batches(list(tasks)):
                positions, left = left[: len(batch)], left[len(batch) :]
                fields = children_fields(call, {at: children[at] for at in positions})
                head = encode({**fields, **summed, "queue": queue})
                body = b'%s,"tasks":[%s]}' % (head[:-1], b",".join(it.content for it in batch))
                request = Request.write("POST", "leases", self._lease, "children", body=body)
                name = children[positions[0]].step.task.name
                try:
                    with tracing.sending(name, queue, len(batch)) as send:
                        request.headers, request.is_minimal = send.headers, True
                        yield from self._repeat(request)
                    started += positions
                except RequestRejected as error:
                    if error.code not in NO_ROOM:
                        raise
                    # The batch may be larger than the queue can ever hold.
                    if not (half := len(positions) // 2):
                        return started
                    for part in positions[:half], positions[half:]:
                        fitting = yield from self.start(call, {at: children[at] for at in part})
                        started += fitting
                        if fitting != part:
                            return started
        return started

    def revive(self, tasks: Sequence[str]) -> Operation[bool]:
        """See `Store`."""
        size = min(len(tasks), TASKS_MAX)
        while tasks:
            body = {"tasks": tasks[:size]}
            request = Request.write("POST", "leases", self._lease, "retry-children", body=body)
            try:
                yield from self._repeat(request)
                tasks = tasks[size:]
            except RequestRejected as error:
                if error.code not in NO_ROOM:
                    raise
                if not (size := size // 2):
                    return False
        return True

    @contextlib.contextmanager
    def _waiting(self, blocks_loop: bool) -> Iterator[None]:
        self._attempt.count_wait(1)
        if blocks_loop:
            self._attempt.blocks_for_cluster = True
        try:
            yield
        finally:
            self._attempt.count_wait(-1)
            if blocks_loop:
                self._attempt.blocks_for_cluster = False

    def _append(self, request: Request) -> Operation[None]:
        yield from self._send_output()
        answer = yield from self._repeat(request, NO_ROOM)
        if answer.get("cancelled"):
            raise LeaseLost({"code": "lease_lost", "detail": "the attempt was interrupted"})

    def _send_output(self) -> Operation[None]:
        """A replay would not repeat the chunks that precede a record."""
        live = self._attempt.report.live
        if live and (report := live.fields()):
            body = encode({"report": report})
            yield from self._repeat(Request("POST", self._extend, body, has_key=True), NO_ROOM)
            live.confirm(report)

    def _repeat(self, request: Request, passing: Sequence[str] = ()) -> Operation[Any]:
        """Sends a request while the lease lasts, also after rejections with some codes."""
        while True:
            try:
                return (yield request).document
            except FerryError as error:
                if isinstance(error, RequestRejected):
                    if error.code not in passing or self._attempt.is_interrupted:
                        raise
                elif self._attempt.is_lost:
                    raise
                delay = STORE_PAUSE if isinstance(error, ValueUnavailable) else RETRY_DELAY
            yield delay

    def _send(self, request: Request) -> Answer:
        # A child process has nobody to share requests with, and a loop cannot wait for itself.
        if threading.current_thread() is threading.main_thread() or running_loop():
            return self._producer.cluster.send(request)
        return threads.BackgroundLoop.shared().run_to_end(self._send_combined(request))

    async def _send_combined(self, request: Request) -> Answer:
        return await self._producer.client().send(request)


def children_fields(call: StepId, children: Mapping[int, NewChild]) -> dict[str, Any]:
    """Returns the fields of the record for some children."""
    value: dict[str, Any] = {"positions": list(children), "digests": []}
    for step, digest, code in children.values():
        value["code"] = code
        value["digests"].append(digest)
        if isinstance(step, Batch):
            continue
        # A digest of the values before an encryption would expose short secrets.
        if step.task.step(*step.args, **step.kwargs)._payload != step._payload:
            value.setdefault("payloads", {})[digest] = json.loads(step._payload)
    return {"name": call.name, "occurrence": call.occurrence, "value": value}


def running_loop() -> asyncio.AbstractEventLoop | None:
    """Returns the event loop of this thread."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None
