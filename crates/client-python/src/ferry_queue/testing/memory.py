"""The records, the waits and the clock of jobs that run without a cluster."""

from __future__ import annotations

import json
import math
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta, timezone
from typing import Any, NoReturn, TypeVar

from ferry_queue.durable.records import NewRecord, RecordList, StepId
from ferry_queue.durable.step import Wake
from ferry_queue.durable.store import Append, NewChild, children_fields
from ferry_queue.durable.sums import Batch, Sums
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
        # By job and kind of record, or `child`, `timer` or `life`.
        self.counts: Counter[tuple[str, str]] = Counter()
        self._on_ready = on_ready
        self._waiting: dict[str, tuple[Task, Wake]] = {}
        self._parents: dict[str, tuple[Task, int]] = {}
        # By parent and number of a batch.
        self._sums: dict[tuple[str, int], Counter[str]] = {}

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

    def start(self, parent: Task, call: StepId, children: Mapping[int, NewChild]) -> None:
        """Enqueues children."""
        first = self.counts[parent["id"], "child"]
        self.counts[parent["id"], "child"] += len(children)
        self.append(parent, kind="children", child=first, **children_fields(call, children))
        for number, (step, *_) in enumerate(children.values(), first):
            if isinstance(step, Batch):
                self._sums[parent["id"], number] = Counter(left=len(step.steps))
            for each in step.steps if isinstance(step, Batch) else [step]:
                child = self.enqueue(each, each.encode(), parent=parent["id"])
                self._parents[child["id"]] = parent, number

    def ended(self, task: Task) -> None:
        """Gives the outcome of a child to its parent."""
        self._waiting.pop(task["id"], None)
        if task["id"] in self._parents:
            parent, number = self._parents.pop(task["id"])
            if sums := self._sums.get((parent["id"], number)):
                sums.update(
                    {"left": -1, "succeeded" if task["state"] == "succeeded" else "failed": 1}
                )
                if sums["left"]:
                    return
                result = {name: sums[name] for name in Sums._fields}
                task = {"id": task["id"], "state": "succeeded", "result": result}
            end = {"value": task.get("result"), "error": task.get("last_error", "")}
            self.append(
                parent, kind="outcome", child=number, task=task["id"], state=task["state"], **end
            )

    def release(self, task: Task, outcome: Outcome) -> None:
        """Makes a job wait, or start over."""
        if "start_over" in outcome.fields:
            return self._start_over(task, **outcome.fields["start_over"])
        at = self.now + (outcome.fields["delay_ms"] or math.inf) if outcome.fields else self.now
        task["state"] = "scheduled"
        self._waiting[task["id"]] = task, Wake(at, **outcome.fields.get("wake", {}))
        self._wake_if_due(task["id"])

    def delay(self, task: Task, ms: int) -> None:
        """Makes a job wait for its next attempt."""
        task["state"] = "scheduled"
        self._waiting[task["id"]] = task, Wake(self.now + ms)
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

    def _start_over(self, task: Task, payload: Any, taken: list[int]) -> None:
        job = task["id"]
        self.counts[job, "life"] += 1
        if self.counts[job, "life"] > TIMERS_MAX:
            raise RuntimeError(f"{task['type']} has started over {TIMERS_MAX:,} times")
        signals = [it for it in self.records[job] if json.loads(it)["kind"] == "signal"]
        kept = self.records[job] = [it for at, it in enumerate(signals) if at not in taken]
        self.counts[job, "signal"], self.counts[job, "outcome"] = len(kept), 0
        self._parents = {child: it for child, it in self._parents.items() if it[0] is not task}
        later = datetime.fromisoformat(task["enqueued_at"]) + timedelta(milliseconds=2)
        task.update(payload=payload, records=len(kept), enqueued_at=later.isoformat(), failures=0)
        task.setdefault("first_enqueued_at", task["enqueued_at"])
        task["state"] = "ready"
        self._on_ready(task)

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

    records_max = math.inf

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

    def read(self, **query: object) -> Operation[RecordList]:
        """See `Store`."""
        stored = self._memory.records[(self._task["failed"] if "of" in query else self._task)["id"]]
        return done(RecordList(json.loads(f"[{','.join(stored)}]"), self._memory.now, len(stored)))

    def append(self, records: Sequence[NewRecord]) -> Append:
        """See `Store`."""
        for record in records:
            self._memory.append(self._task, **json.loads(record.encode()))
        return lambda: done(None)

    def start(self, call: StepId, children: Mapping[int, NewChild]) -> Operation[list[int]]:
        """See `Store`."""
        self._memory.start(self._task, call, children)
        return done(list(children))

    def revive(self, tasks: Sequence[str]) -> Operation[bool]:
        """Revives none, because nobody can retry a dead job of a capture."""
        return done(True)


def refuse(request: object) -> NoReturn:
    """Stands for the cluster."""
    raise AssertionError(f"there is no cluster for {request}")


def done(result: T) -> Operation[T]:
    """Returns an operation without requests."""
    yield from ()
    return result
