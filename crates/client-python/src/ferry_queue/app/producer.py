"""The requests of an application: each is written once, for blocking calls and for asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import math
import re
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, TypeVar

from ferry_queue.aio.client import Client
from ferry_queue.aio.queue_state import RESULT_WAIT_MAX, is_finished
from ferry_queue.app.options import check_key
from ferry_queue.app.results import PAGE_ITEMS, read_pages
from ferry_queue.errors import JobNotFound, RequestRejected
from ferry_queue.options import Duration, milliseconds
from ferry_queue.process import Identity, identity
from ferry_queue.running import tracing
from ferry_queue.transport.attempt import Request
from ferry_queue.transport.batches import NewTask, enqueue_all
from ferry_queue.transport.cluster import Cluster, Operation
from ferry_queue.transport.codec import LARGE_VALUES
from ferry_queue.transport.documents import FINITE, STORED, check_json, encode_strictly

if TYPE_CHECKING:
    from ferry_queue.app.steps import Plan, Step
    from ferry_queue.app.task import TaskFunction
    from ferry_queue.relay.rows import OutboxRow

T = TypeVar("T")
# What a retry does with the recorded steps of a job.
Records = Literal["keep", "discard"]

# Delays between checks for which the cluster cannot wait, in seconds.
CHECK_DELAY_FIRST = 0.01
CHECK_DELAY_MAX = 0.5


class Producer:
    """Enqueues steps and follows their tasks. It connects at first use."""

    def __init__(
        self, tasks: Mapping[str, TaskFunction[Any, Any]], connect: Callable[[], Cluster]
    ) -> None:
        self.tasks = tasks
        self._connect = connect
        self._cluster: Cluster | None = None
        # By process and event loop.
        self._clients: dict[tuple[Identity, asyncio.AbstractEventLoop], Client] = {}

    @property
    def cluster(self) -> Cluster:
        """The cluster. The environment is read now, so an application can change it before."""
        if self._cluster is None:
            self._cluster = self._connect()
        return self._cluster

    def run(self, operation: Operation[T], timeout: Duration | None = None) -> T:
        """Runs an operation in this thread. After `timeout`, it hardly retries any more."""
        return self.cluster.run(operation, deadline_after(timeout))

    async def arun(self, operation: Operation[T], timeout: Duration | None = None) -> T:
        """Runs an operation on the current event loop."""
        return await self.client().run(operation, deadline_after(timeout))

    def client(self) -> Client:
        """Returns the client of the current event loop."""
        key = identity(), asyncio.get_running_loop()
        client = self._clients.get(key)
        if client is None:
            for other in list(self._clients):
                if other[1].is_closed():
                    self._clients.pop(other, None)
            client = self._clients[key] = Client(self.cluster)
        return client

    def enqueue(self, step: Step[Any]) -> Operation[dict[str, Any]]:
        """Enqueues a step that waits for no other, and returns its task without the payload."""
        task = step.task
        request = Request.enqueue(task.queue, step.encode())
        request.use_key(task.settings.get("idempotency_key"))
        with tracing.sending(task.name, task.queue) as send:
            request.headers |= send.headers
            document: dict[str, Any] = (yield request).document
            send.id = document["id"]
        return document

    def enqueue_many(self, steps: Sequence[Step[Any]], key: str | None) -> Operation[list[str]]:
        """Enqueues steps that wait for no others, and returns the ids of their tasks."""
        tasks = [
            NewTask(step.task.queue, step.encode(), step.task.settings.get("unique"))
            for step in steps
        ]
        with tracing.sending(steps[0].task.name, steps[0].task.queue, len(steps)) as send:
            return (yield from enqueue_all(tasks, send.headers, key))

    def submit(self, plan: Plan) -> Operation[tuple[str, list[str]]]:
        """Submits a workflow. Returns its id, and those of the tasks of its last steps."""
        request = Request.write("POST", "workflows", body=plan.encode())
        request.use_key(plan.idempotency_key)
        with tracing.sending(plan.name, plan.steps[0].task.queue, len(plan.steps)) as send:
            request.headers, request.expects = request.headers | send.headers, "tasks"
            document = (yield request).document
        return document["id"], [document["tasks"][position]["id"] for position in plan.last]

    def capture_row(self, plan: Plan, row: OutboxRow) -> bool:
        """Returns True if a test has taken a row, so that it must not be inserted."""
        return False

    @contextlib.contextmanager
    def naming_missing_job(self, task_id: str) -> Iterator[None]:
        """Raises JobNotFound if the request of its block finds no job with this id."""
        detail = f"there is no job {task_id!r}; a finished job is deleted after `result_retention`"
        missing = JobNotFound({"status": 404, "code": "task_not_found", "detail": detail})
        # The id often comes from a URL of the application.
        if not re.fullmatch(r"[\w-]{1,100}", task_id):
            raise missing
        try:
            yield
        except RequestRejected as error:
            is_bad_id = error.code == "invalid_argument" and error.problem.get("field") != "after"
            if error.code == "task_not_found" or is_bad_id:
                raise missing from None
            raise

    def captured_events(
        self, task_id: str, after: str | int | None
    ) -> list[tuple[str, dict[str, Any]]] | None:
        """Returns the ids and the events of a job, if there is no cluster to stream them."""
        return None

    def document(self, task_id: str, wait: int = 0) -> Operation[dict[str, Any]]:
        """Returns the document of a task, after waiting up to `wait` seconds for its end."""
        with self.naming_missing_job(task_id):
            answer = yield Request.read("tasks", task_id, "result", wait=wait)
        document: dict[str, Any] = answer.document
        return document

    def fetch(self, document: dict[str, Any], *fields: str) -> Operation[dict[str, Any]]:
        """Returns a document with the values that the store has: of some fields, or of all."""
        if STORED in document:
            yield partial(self.cluster.codec.complete, document, fields or LARGE_VALUES)
        return document

    def wait(self, task_id: str, timeout: Duration | None) -> Operation[dict[str, Any]]:
        """Returns the document of a task once it has finished, or that of a step that stalls it."""
        clock = Clock(timeout, f"job {task_id}")
        while True:
            # The cluster waits only for whole seconds.
            seconds = int(min(RESULT_WAIT_MAX, clock.left()))
            try:
                document = yield from self.document(task_id, seconds)
            except RequestRejected as error:
                if error.code != "too_many_waiters":
                    raise
                document, seconds = (yield from self.document(task_id)), 0
            if is_finished(document):
                return (yield from self.fetch(document, "result"))
            step = (yield from self.document(dead)) if (dead := document.get("stalled_by")) else {}
            if step.get("state") == "dead":
                return step
            pause = clock.next_pause(document["state"])
            if not seconds:
                yield pause

    def wait_for_workflow(self, workflow: str, timeout: Duration | None) -> Operation[None]:
        """Waits until no task of a workflow can run."""
        clock = Clock(timeout, f"workflow {workflow}")
        while (yield from self._state_of(workflow)) == "running":
            yield clock.next_pause("running")

    def results(self, *path: str) -> Iterator[dict[str, Any]]:
        """Yields the results of a workflow, or those of the dependencies of a lease."""
        return read_pages(self.cluster, *path)

    def cancel(self, task_id: str) -> Operation[bool]:
        """Cancels an unfinished task, or its workflow."""
        document = yield from self.document(task_id)
        if is_finished(document):
            return False
        path = ("workflows", document["workflow"]) if "workflow" in document else ("tasks", task_id)
        return (yield from unless_wrong_state(Request.write("DELETE", *path)))

    def retry(
        self, task_id: str, step: str | None, occurrence: int, records: Records | None
    ) -> Operation[bool]:
        """Retries a dead task, or else the dead tasks of its workflow."""
        document = yield from self.document(task_id)
        body: dict[str, Any] = {} if records is None else {"records": records}
        dead = [task_id] * (document["state"] == "dead")
        if step is not None:
            body |= {"from": step, "occurrence": occurrence}
        elif not dead and "workflow" in document:
            dead = yield from self._dead_steps(document["workflow"])
        was_dead = False
        for each in dead:
            request = Request.write("POST", "tasks", each, "retry", body=body or None)
            was_dead |= yield from unless_wrong_state(request, allowed="dead")
        return was_dead

    def signal(self, task_id: str, name: str, value: Any, key: str | None) -> Operation[bool]:
        """Sends a signal. Returns False if its task has ended."""
        body = encode_strictly(
            {"name": name, "value": check_json(value, "the signal", safe=FINITE)}
        )
        try:
            yield signal_request("tasks", task_id, body, key)
        except RequestRejected as error:
            if error.code == "wrong_state":
                return False
            # Raises JobNotFound.
            yield from self.document(task_id)
            raise
        return True

    def signal_unique(
        self, queue: str, unique: str, name: str, value: Any, key: str | None
    ) -> Operation[bool]:
        """Sends a signal. Returns False if no task that can take it has the unique key."""
        check_json(value, "the signal", safe=FINITE)
        body = encode_strictly({"unique": unique, "name": name, "value": value})
        try:
            yield signal_request("queues", queue, body, key)
        except RequestRejected as error:
            has_ended = error.code == "wrong_state" and "state" in error.problem
            if not has_ended and error.code not in ("task_not_found", "queue_not_found"):
                raise
            return False
        return True

    def request(self, request: Request) -> Operation[dict[str, Any]]:
        """Sends a request about many jobs. A queue that does not exist yet has none."""
        try:
            document: dict[str, Any] = (yield request).document
        except RequestRejected as error:
            if error.code != "queue_not_found":
                raise
            return {}
        return document

    def _state_of(self, workflow: str) -> Operation[str]:
        answer = yield Request.read("workflows", workflow, query={"limit": 1})
        state: str = "stalled" if answer.document.get("stalled") else answer.document["state"]
        return state

    def _dead_steps(self, workflow: str) -> Operation[list[str]]:
        dead: list[str] = []
        query: dict[str, Any] = {"limit": PAGE_ITEMS}
        while True:
            page = (yield Request.read("workflows", workflow, query=query)).document
            dead += [task["id"] for task in page["graph"]["tasks"] if task["state"] == "dead"]
            if not page.get("next_page_token"):
                return dead
            query["page_token"] = page["next_page_token"]


class Clock:
    """The time that is left for a wait."""

    def __init__(self, timeout: Duration | None, subject: str) -> None:
        self._deadline = deadline_after(timeout)
        self._subject = subject
        self._delay = CHECK_DELAY_FIRST

    def left(self) -> float:
        """Returns the seconds until the timeout, rounded so that a whole second stays whole."""
        return max(round(self._deadline - time.monotonic(), 2), 0.0)

    def next_pause(self, state: str) -> float:
        """Returns the seconds until the next check, or raises TimeoutError."""
        if time.monotonic() >= self._deadline:
            raise TimeoutError(f"{self._subject} has not finished in time: it is {state}")
        pause, self._delay = self._delay, min(self._delay * 2, CHECK_DELAY_MAX)
        return min(pause, self.left() + 0.005)


def signal_request(collection: str, name: str, body: bytes, key: str | None) -> Request:
    """Returns the request that sends a signal to a task, or into a queue."""
    check_key(key)
    request = Request.write("POST", collection, name, "signals", body=body)
    request.use_key(key)
    return request


def deadline_after(timeout: Duration | None) -> float:
    """Returns the end of a timeout that begins now."""
    limit = None if timeout == math.inf else milliseconds(timeout)
    return math.inf if limit is None else time.monotonic() + limit / 1000


def unless_wrong_state(request: Request, allowed: str = "") -> Operation[bool]:
    """Sends a write. Returns False if the state of its task, other than `allowed`, prevents it."""
    try:
        yield request
    except RequestRejected as error:
        has_other_cause = "field" in error.problem or error.problem.get("state") == allowed
        if error.code != "wrong_state" or has_other_cause:
            raise
        return False
    return True
