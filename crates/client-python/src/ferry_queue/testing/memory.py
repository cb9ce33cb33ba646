"""The records, the waits and the clock of jobs that run without a cluster."""

from __future__ import annotations

import json
import math
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timezone
from typing import Any, NoReturn, TypeVar

from ferry_queue.durable.records import Record, Use
from ferry_queue.durable.replay import Wake
from ferry_queue.durable.store import Child
from ferry_queue.running.attempt import Attempt
from ferry_queue.running.outcome import Outcome
from ferry_queue.transport.cluster import Operation, drive

T = TypeVar("T")
Task = dict[str, Any]

# More sleeps and timeouts of one job are taken for a loop without an end.
TIMERS_MAX = 1_000


class Memory:
    """Does for durable steps what a cluster does. Its time passes only in `skip_time`."""

    def __init__(self, enqueue: Callable[..., Task], on_ready: Callable[[Task], None]) -> None:
        self.enqueue = enqueue
        self.now = 0
        # As JSON, because a function may change the values that it gets.
        self.records: dict[str, list[str]] = defaultdict(list)
        # By job and kind of record, or `child` or `timer`.
        self.counts: Counter[tuple[str, str]] = Counter()
        self._on_ready = on_ready
        self._waiting: dict[str, tuple[Task, Wake]] = {}
        self._parents: dict[str, tuple[Task, int]] = {}

    def store(self, attempt: Attempt) -> MemoryStore:
        """Returns the store for a pass."""
        return MemoryStore(self, attempt.task)

    def append(self, task: Task, /, **record: Any) -> None:
        """Adds a record, which may end a wait."""
        at = datetime.fromtimestamp(self.now / 1000, timezone.utc).isoformat()
        self.records[task["id"]].append(json.dumps({**record, "at": at}))
        self.counts[task["id"], record["kind"]] += 1
        task["records"] = len(self.records[task["id"]])
        self._wake_if_due(task["id"])

    def start(self, parent: Task, use: Use, steps: Mapping[int, Child]) -> None:
        """Enqueues children."""
        first, value = self.counts[parent["id"], "child"], {"positions": list(steps)}
        self.counts[parent["id"], "child"] += len(steps)
        self.append(parent, kind="children", child=first, value=value, **use._asdict())
        for number, step in enumerate(steps.values(), first):
            child = self.enqueue(step, step.encode(), parent=parent["id"])
            self._parents[child["id"]] = parent, number

    def ended(self, task: Task) -> None:
        """Gives the outcome of a child to its parent."""
        if task["id"] in self._parents:
            parent, number = self._parents.pop(task["id"])
            end = {"value": task.get("result"), "error": task.get("last_error", "")}
            self.append(
                parent, kind="outcome", child=number, task=task["id"], state=task["state"], **end
            )

    def release(self, task: Task, outcome: Outcome) -> None:
        """Makes a job wait."""
        at = self.now + (outcome.fields["delay_ms"] or math.inf)
        task["state"] = "scheduled"
        self._waiting[task["id"]] = task, Wake(at, **outcome.fields["wake"])
        self._wake_if_due(task["id"])

    def skip_time(self, timeouts: bool = True) -> bool:
        """Ends the next sleep, or timeout if that is allowed. Returns False if it cannot."""
        wakes = [wake for _, wake in self._waiting.values()]
        at = min((it.at for it in wakes), default=math.inf)
        is_timeout = any(it.at == at and it.signals < math.inf for it in wakes)
        if at == math.inf or (is_timeout and not timeouts):
            return False
        self.now = int(at)
        for task in [task for task, wake in self._waiting.values() if wake.at == at]:
            self.counts[task["id"], "timer"] += 1
            if self.counts[task["id"], "timer"] > TIMERS_MAX:
                raise RuntimeError(f"{task['type']} still waits after {TIMERS_MAX:,} waits")
            self._wake_if_due(task["id"])
        return True

    def _wake_if_due(self, task_id: str) -> None:
        if task_id not in self._waiting:
            return
        task, wake = self._waiting[task_id]
        if (
            wake.at <= self.now
            or wake.signals <= self.counts[task_id, "signal"]
            or wake.outcomes <= self.counts[task_id, "outcome"]
        ):
            del self._waiting[task_id]
            task["state"] = "ready"
            self._on_ready(task)


class MemoryStore:
    """A store whose operations send no requests."""

    def __init__(self, memory: Memory, task: Task) -> None:
        self._memory = memory
        self._task = task

    def run(self, operation: Operation[T]) -> T:
        """See `Store`."""
        return drive(operation, refuse)

    async def arun(self, operation: Operation[T]) -> T:
        """See `Store`."""
        return self.run(operation)

    def clock(self) -> float:
        """See `Store`."""
        return self._memory.now

    def read(self) -> Operation[tuple[list[Record], int]]:
        """See `Store`."""
        records = json.loads(f"[{','.join(self._memory.records[self._task['id']])}]")
        return done((records, self._memory.now))

    def append(self, records: Sequence[bytes]) -> Operation[None]:
        """See `Store`."""
        for record in records:
            self._memory.append(self._task, **json.loads(record))
        return done(None)

    def start(self, use: Use, steps: Mapping[int, Child]) -> Operation[bool]:
        """See `Store`."""
        self._memory.start(self._task, use, steps)
        return done(True)


def refuse(request: object) -> NoReturn:
    """Stands for the cluster."""
    raise AssertionError(f"there is no cluster for {request}")


def done(result: T) -> Operation[T]:
    """Returns an operation without requests."""
    yield from ()
    return result
