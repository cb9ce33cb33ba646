"""Records what an application enqueues, and runs it inline.

It converts arguments and results as a worker does, and passes results on. Of the cluster's rules,
it knows only retries: no delays, priorities, keys or limits.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import contextvars
import json
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from datetime import datetime, timedelta, timezone
from functools import partial
from typing import Any

from ferry_queue.app import App, Step, TaskFunction
from ferry_queue.app.context import FAILED
from ferry_queue.app.handler import AppHandler
from ferry_queue.running.attempt import Attempt
from ferry_queue.running.calls import call, context_of
from ferry_queue.running.exceptions import format_error
from ferry_queue.running.outcome import Outcome
from ferry_queue.running.report import Report
from ferry_queue.testing.memory import Memory
from ferry_queue.testing.recorder import Recorder

# More jobs in one `run` are taken for a task that enqueues itself forever.
JOBS_MAX = 100_000
UNFINISHED = ("ready", "scheduled", "blocked")
BACKOFF = {"initial_ms": 1_000, "multiplier": 2.0, "max_ms": 3_600_000}


class RaisingHandler(AppHandler):
    """Leaves exceptions to the test."""

    def __init__(self, app: App) -> None:
        super().__init__(app)
        self.stand_ins: dict[str, TaskFunction[Any, Any]] = {}

    def failed(self, task: dict[str, Any], error: BaseException) -> Outcome:
        """Raises the exception."""
        raise error

    def _declared(self, task: dict[str, Any]) -> TaskFunction[Any, Any] | None:
        return self.stand_ins.get(task.get("type", "")) or super()._declared(task)


class Captured(list[Step[Any]]):
    """The steps that were enqueued, in order. Each has a `task`, `args` and `kwargs`."""

    def __init__(self, app: App, retries: bool = False) -> None:
        self._app = app
        self._retries = retries
        self._handler = RaisingHandler(app)
        self._tasks: dict[str, dict[str, Any]] = {}
        self._waiting: deque[dict[str, Any]] = deque()
        self._workflow_handlers: dict[str, dict[str, str] | None] = {}
        self._memory = Memory(self._add, self._waiting.append)
        self._handler.new_store = self._memory.store
        # The jobs that have begun to wait and not ended, each with those that it holds up.
        self._held: dict[str, list[dict[str, Any]]] = {}
        # The failure tasks that have not started, each with the test for the work that it awaits.
        self._blocked: list[tuple[dict[str, Any], Callable[[dict[str, Any]], bool]]] = []
        # The ids of the steps of workflows.
        self._refs: dict[tuple[str | None, str], str] = {}
        self._signal_keys: dict[str, str] = {}

    @property
    def elapsed(self) -> timedelta:
        """The time that `run` has skipped."""
        return timedelta(milliseconds=self._memory.now)

    def run(self, *, timeouts: bool = True) -> None:
        """Runs the jobs that have not run yet, and those that they enqueue, in order.

        Functions run in this thread, so they see the test's transaction and mocks. An exception of
        a function is raised here; the next call runs its failure handlers. That of a child goes to
        its parent instead.

        When no job can run, time skips to the end of the next sleep or timeout. With
        `timeouts=False` it stops before a timeout, so that the test can send a signal.
        """
        app, recorder = self._app, Recorder(self._app, self)
        # Also after the block, so that no job of a test reaches a cluster.
        earlier, app._producer = app._producer, recorder
        try:
            self._run_all(timeouts)
        finally:
            app._producer = earlier

    def _run_all(self, timeouts: bool, caller: dict[str, Any] | None = None) -> None:
        for _ in range(JOBS_MAX):
            self._unblock()
            if not self._waiting and not self._memory.skip_time(timeouts):
                return
            if (task := self._waiting.popleft()) is caller:
                return
            if task["state"] != "cancelled" and not self._hold(task):
                self._run(task)
        raise RuntimeError(f"{JOBS_MAX:,} jobs have run, and they still enqueue more")

    def _run_until_woken(self, caller: dict[str, Any], release: Outcome) -> None:
        """Runs children and skips time, until a direct call can go on."""
        self._memory.release(caller, release)
        self._run_all(True, caller)
        if caller["state"] != "ready":
            raise RuntimeError(
                f"{caller['type']} or its child waits for a signal, which a direct call cannot "
                "get: enqueue it in a capture, and use job.signal()"
            )

    def _hold(self, task: dict[str, Any]) -> bool:
        """Sets a job aside and returns True, if it depends on one that waits."""
        for name in task.get("depends_on", ()):
            if (earlier := self._refs.get((task.get("workflow"), name), name)) in self._held:
                task["state"] = "blocked"
                self._held[earlier].append(task)
                self._held.setdefault(task["id"], [])
                return True
        return False

    def _add(self, step: Step[Any], encoded: bytes, **fields: Any) -> dict[str, Any]:
        self.append(step)
        sent = json.loads(encoded)
        return self._store({"queue": step.task.queue, **sent.pop("declared", {}), **sent, **fields})

    def _add_failure_tasks(self, task: dict[str, Any]) -> None:
        failed = {"last_error": task["last_error"]}
        if task.get("on_failure"):
            self._add_handler(task, failed)
        if handler := self._workflow_handlers.pop(task.get("workflow", ""), None):
            self._add_handler(task, failed, handler)
        if task.get("undo"):
            self._cancel_children(task)

    def _add_handler(
        self, task: dict[str, Any], failed: dict[str, Any], of_workflow: Any = None
    ) -> None:
        failed = {"expired": False, **{it: task[it] for it in ("id", "type", "attempt")}, **failed}
        call = {"type": task["type"] + FAILED, "payload": task["payload"]}
        awaits = partial(self._descends, task)
        if of_workflow:
            call = {"type": of_workflow["type"], "payload": json.loads(of_workflow["payload_json"])}
            awaits = partial(self._can_run_in, task["workflow"])
        self._store({"queue": task["queue"], "failed": failed, **call})
        self._blocked.append((self._waiting.pop(), awaits))

    def _unblock(self) -> None:
        """Puts the failure tasks first whose jobs have no more work."""
        for entry in self._blocked.copy():
            handler, awaits = entry
            others = (it for it in self._tasks.values() if it is not handler)
            if not any(it["state"] in UNFINISHED and awaits(it) for it in others):
                self._blocked.remove(entry)
                self._waiting.appendleft(handler)

    def _descends(self, ancestor: dict[str, Any], task: dict[str, Any]) -> bool:
        """Returns True for a descendant, and for the failure task of one."""
        if "failed" in task:
            task = self._tasks[task["failed"]["id"]]
        parent = self._tasks.get(task.get("parent", ""))
        return parent is not None and (parent is ancestor or self._descends(ancestor, parent))

    def _can_run_in(self, workflow: str, task: dict[str, Any]) -> bool:
        earlier = (self._refs.get((workflow, it), it) for it in task.get("depends_on", ()))
        return task.get("workflow") == workflow and all(
            self._tasks[it]["state"] == "succeeded" for it in earlier if it in self._tasks
        )

    def _cancel(self, task: dict[str, Any]) -> bool:
        if task["state"] not in ("ready", "scheduled"):
            return False
        task["state"] = "cancelled"
        self._memory.ended(task)
        if task.get("on_cancel"):
            self._add_handler(task, {"cancelled": True})
        self._cancel_children(task)
        return True

    def _cancel_children(self, task: dict[str, Any], *, only_dead: bool = False) -> None:
        for child in [it for it in self._tasks.values() if it.get("parent") == task["id"]]:
            if child["state"] == "dead":
                child["state"] = "cancelled"
            elif not only_dead:
                self._cancel(child)

    def _store(self, task: dict[str, Any]) -> dict[str, Any]:
        number = len(self._tasks) + 1
        task.update(id=f"captured-{number}", state="ready", attempt=0)
        task["lease"] = {"id": task["id"], "token": number}
        task["enqueued_at"] = datetime.now(timezone.utc).isoformat()
        self._tasks[task["id"]] = task
        if "ref" in task:
            self._refs[task["workflow"], task["ref"]] = task["id"]
        self._waiting.append(task)
        return task

    def _run(self, task: dict[str, Any]) -> None:
        attempt = Attempt(task, Report())
        context = context_of(attempt, contextvars.copy_context())
        number, policy = task.get("failures", 0) + 1, policy_of(self._app, task)
        is_last = not self._retries or number == policy["max_attempts"]
        task.update(attempt=number, last_attempt=is_last, state="dead")
        outcome, token = None, task["lease"]["token"]
        try:
            outcome = call(self._handler, attempt, context)
            if not isinstance(outcome, Outcome):
                outcome = context.run(self._handler.succeeded, task, wait_for(outcome))
            if outcome.error is not None:
                raise outcome.error
        except BaseException as error:
            # A failed assertion is meant for the test.
            is_ordinary = isinstance(error, Exception) and not isinstance(error, AssertionError)
            if self._retries and is_ordinary and not isinstance(outcome, Outcome):
                end = context.run(AppHandler.failed, self._handler, task, error)
                if end.action == "release" or not (is_last or end.fields["dead"]):
                    return self._retry(task, end, backoff_ms(policy, number))
            task["last_error"] = format_error(error)
            self._add_failure_tasks(task)
            self._end(task)
            if "parent" in task and is_ordinary:
                return
            raise
        finally:
            task.update(attempt.report.fields())
            if live := attempt.report.live:
                task.setdefault("output", []).extend(
                    chunk_of(number, token, value, origin) for value, _, origin in live.chunks
                )
        if task.get("records") and (outcome.action == "ack" or "start_over" in outcome.fields):
            self._cancel_children(task, only_dead=True)
        if outcome.action == "release":
            self._held.setdefault(task["id"], [])
            self._memory.release(task, outcome)
        else:
            task.update(state="succeeded", result=json.loads(outcome.result or b"null"))
            self._end(task)

    def _retry(self, task: dict[str, Any], end: Outcome, backoff: int) -> None:
        """Lets a job that has failed or snoozed wait for the capture's clock."""
        if end.action == "nack":
            task.update(failures=task["attempt"], last_error=end.fields["error"])
        task["lease"]["token"] += len(self._tasks)
        self._held.setdefault(task["id"], [])
        self._memory.delay(task, end.fields.get("delay_ms", backoff))

    def _end(self, task: dict[str, Any]) -> None:
        self._memory.ended(task)
        self._waiting.extend(self._held.pop(task["id"], ()))


@contextlib.contextmanager
def capture(
    app: App, *, stand_ins: Mapping[str, Callable[..., Any]] | None = None, retries: bool = False
) -> Iterator[Captured]:
    """Records what any thread enqueues during the block, instead of sending it to a cluster.

    `stand_ins` has functions that run in place of tasks, such as those of another language. With
    `retries`, a failed job runs again as on a node, and only its last error reaches the test.
    """
    captured = Captured(app, retries)
    for name, function in (stand_ins or {}).items():
        captured._handler.stand_ins[name] = TaskFunction(app, function, name, {})
    real, app._producer = app._producer, Recorder(app, captured)
    try:
        yield captured
    finally:
        app._producer = real


def wait_for(awaitable: Any) -> Any:
    """Awaits on a new event loop: in this thread, unless the test runs a loop in it."""

    async def complete() -> Any:
        return await awaitable

    if asyncio._get_running_loop() is None:
        return asyncio.run(complete())
    with concurrent.futures.ThreadPoolExecutor(1) as thread:
        return thread.submit(asyncio.run, complete()).result()


def chunk_of(attempt: int, token: int, value: Any, origin: dict[str, Any]) -> dict[str, Any]:
    """Returns a chunk as a node sends it, without its number."""
    try_id = f"{token}.{origin.get('failed_tries', 0)}"
    chunk = {"attempt": attempt, "token": token, "part": "", "try_id": try_id, "value": value}
    return chunk | origin


def policy_of(app: App, task: dict[str, Any]) -> dict[str, Any]:
    """Returns `max_attempts` and the backoff: those of the job, of its queue, or of all queues."""
    queue = app._queues.get(task["queue"], {})
    attempts = 25 if "failed" in task else (queue | task).get("max_attempts", 25)
    return {**BACKOFF, **(queue | task).get("retry", {}), "max_attempts": attempts}


def backoff_ms(policy: dict[str, Any], attempt: int) -> int:
    """Returns the delay after an attempt, without jitter."""
    with contextlib.suppress(OverflowError):
        return int(
            min(policy["initial_ms"] * policy["multiplier"] ** (attempt - 1), policy["max_ms"])
        )
    return int(policy["max_ms"])
