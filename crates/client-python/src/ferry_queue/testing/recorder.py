"""The producer of an application during a capture."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from ferry_queue.app import App, Step
from ferry_queue.app.producer import Producer
from ferry_queue.app.steps import Plan
from ferry_queue.errors import JobNotFound, RequestRejected
from ferry_queue.options import Duration
from ferry_queue.relay.rows import OutboxRow
from ferry_queue.testing.memory import done
from ferry_queue.transport.attempt import Request
from ferry_queue.transport.cluster import Cluster, Operation
from ferry_queue.transport.codec import Codec
from ferry_queue.transport.documents import FINITE, check_json, encode_strictly

if TYPE_CHECKING:
    from ferry_queue.testing.capturing import Captured


class Recorder(Producer):
    """A producer that sends no requests."""

    def __init__(self, app: App, captured: Captured) -> None:
        codec = Codec(keys="plain", prefix="")
        super().__init__(app.tasks, lambda: Cluster("http://captured.invalid", codec=codec))
        self._captured = captured

    def enqueue(self, step: Step[Any]) -> Operation[dict[str, Any]]:
        """Records a step."""
        return done(self._captured._add(step, step.encode()))

    def enqueue_many(self, steps: Sequence[Step[Any]], key: str | None) -> Operation[list[str]]:
        """Records steps."""
        return done([self._captured._add(step, step.encode())["id"] for step in steps])

    def submit(self, plan: Plan) -> Operation[tuple[str, list[str]]]:
        """Records the steps of a workflow."""
        return done(self._add_workflow(plan, plan.encode()))

    def capture_row(self, plan: Plan, row: OutboxRow) -> bool:
        """Records the steps of a row, whatever becomes of its transaction."""
        if row["queue"] is None:
            self._add_workflow(plan, row["body"].encode())
        else:
            self._captured._add(plan.steps[0], row["body"].encode())
        return True

    def _add_workflow(self, plan: Plan, body: bytes) -> tuple[str, list[str]]:
        workflow = f"captured-workflow-{len(self._captured._tasks) + 1}"
        self._captured._workflow_handlers[workflow] = plan.options.get("on_failure")
        steps = zip(plan.steps, map(encode_strictly, json.loads(body)["tasks"]), strict=True)
        tasks = [self._captured._add(step, task, workflow=workflow) for step, task in steps]
        return workflow, [tasks[position]["id"] for position in plan.last]

    def document(self, task_id: str, wait: int = 0) -> Operation[dict[str, Any]]:
        """Returns a recorded task."""
        if task_id not in self._captured._tasks:
            detail = f"no job {task_id!r} was captured"
            raise JobNotFound({"status": 404, "code": "task_not_found", "detail": detail})
        return done(self._captured._tasks[task_id])

    def captured_events(
        self, task_id: str, after: str | int | None
    ) -> list[tuple[str, dict[str, Any]]]:
        """Returns the output and the end of a job that has run."""
        task = self.run(self.wait(task_id, None))
        output = task.get("output", [])
        events: list[tuple[str, dict[str, Any]]] = [
            (str(number), {"chunk": {"number": number, **it}})
            for number, it in enumerate(output, 1)
        ]
        return [*events[int(after or 0) :], (str(len(output)), {"task": task, "end": True})]

    def wait(self, task_id: str, timeout: Duration | None) -> Operation[dict[str, Any]]:
        """Returns a task that has run. Waiting would never end."""
        task = yield from self.document(task_id)
        if task["state"] == "ready":
            raise TimeoutError(f"job {task_id} has not run: call run() of the capture first")
        if task["state"] in ("scheduled", "blocked"):
            raise TimeoutError(f"job {task_id} waits: send the signal, and call run() again")
        return task

    def wait_for_workflow(self, workflow: str, timeout: Duration | None) -> Operation[None]:
        """Does not wait. A job that has not run raises when its result is read."""
        return done(None)

    def results(self, *path: str) -> Iterator[dict[str, Any]]:
        """Yields the tasks of a workflow, or of the workflow of a lease."""
        tasks = self._captured._tasks
        workflow = tasks[path[1]]["workflow"] if path[0] == "leases" else path[1]
        return iter([task for task in tasks.values() if task.get("workflow") == workflow])

    def signal(self, task_id: str, name: str, value: Any, key: str | None) -> Operation[bool]:
        """Records a signal, which the next `run` delivers."""
        value = json.loads(encode_strictly(check_json(value, "the signal", safe=FINITE)))
        task = yield from self.document(task_id)
        if key in self._captured._signal_keys:
            if self._captured._signal_keys[key] != task_id:
                detail = "the key was used for another job"
                raise RequestRejected(
                    {"status": 422, "code": "idempotency_mismatch", "detail": detail}
                )
            return True
        if not can_run_again(task):
            return False
        if key is not None:
            self._captured._signal_keys[key] = task_id
        self._captured._memory.append(task, kind="signal", name=name, value=value)
        return True

    def signal_unique(
        self, queue: str, unique: str, name: str, value: Any, key: str | None
    ) -> Operation[bool]:
        """Records a signal for the oldest job with a unique key that has not succeeded."""
        check_json(value, "the signal", safe=FINITE)
        for task in self._captured._tasks.values():
            has_key = task["queue"] == queue and task.get("unique", {}).get("key") == unique
            if has_key and can_run_again(task):
                return self.signal(task["id"], name, value, key)
        return done(False)

    def request(self, request: Request) -> Operation[dict[str, Any]]:
        """Raises RuntimeError."""
        raise RuntimeError("a capture cannot select jobs: test this with `ferry_node`")

    def cancel(self, task_id: str) -> Operation[bool]:
        """Cancels a job that has a handler for that. Raises RuntimeError for others."""
        task = yield from self.document(task_id)
        if task.get("on_cancel") and "workflow" not in task:
            return self._captured._cancel(task)
        raise RuntimeError("a captured job cannot be cancelled: test this with `ferry_node`")

    def retry(self, task_id: str, *_: object) -> Operation[bool]:
        """Raises RuntimeError."""
        raise RuntimeError("a captured job cannot be retried: test this with `ferry_node`")


def can_run_again(task: dict[str, Any]) -> bool:
    """Returns True for an unfinished task, and for a dead one that can go on with its records."""
    if task["state"] == "dead":
        return not task.get("undo")
    return task["state"] not in ("succeeded", "cancelled", "expired")
