"""Creates a queue if it does not exist, and reads its settings and task counts."""

from __future__ import annotations

import asyncio
from typing import Any

from ferry_queue.aio.client import Client
from ferry_queue.errors import RequestRejected

WAITING = ("ready", "scheduled", "retrying", "blocked")
FINISHED = ("succeeded", "dead", "cancelled", "expired")
# Maximum time that one request can wait for a task's result, in seconds. Proxies end longer ones.
RESULT_WAIT_MAX = 20
# Seconds between looks at a dead letter. A request for its result would not wait for its worker.
DEAD_LETTER_POLL = 0.5


class QueueState:
    """Creates a queue of the cluster when it is first used, and reads its state."""

    def __init__(self, client: Client, name: str, settings: dict[str, Any]) -> None:
        """`settings` apply only if the queue does not exist yet."""
        self.name = name
        self._client = client
        self._settings = settings
        self._lock = asyncio.Lock()
        self.exists = False

    async def ensure(self) -> None:
        """Creates the queue if it does not exist. Does nothing after the first success."""
        if self.exists:
            return
        async with self._lock:
            if not self.exists:
                await self._create()
                self.exists = True

    async def waiting(self) -> int:
        """Returns the number of tasks that are neither leased nor finished."""
        return count_waiting((await self._document())["counts"])

    async def is_full(self, maxsize: float) -> bool:
        """Returns True if the queue has reached `maxsize` (0 means no limit) or its `max_tasks`."""
        document = await self._document()
        waiting = count_waiting(document["counts"])
        max_tasks = document["settings"].get("max_tasks")
        return 0 < maxsize <= waiting or (
            max_tasks is not None and waiting + document["counts"]["leased"] >= max_tasks
        )

    async def join(self) -> None:
        """Waits until the queue has no unfinished tasks."""
        while True:
            counts = (await self._document())["counts"]
            # Leased tasks usually finish first.
            unfinished = [state for state in ("leased", *WAITING) if counts[state] > 0]
            if unfinished:
                tasks = await self._tasks_in(unfinished[0])
            else:
                tasks = await self._unfinished_in_unknown_states(counts)
                if not tasks:
                    return
            if tasks and "moved_from" in tasks[-1]:
                await asyncio.sleep(DEAD_LETTER_POLL)
            elif tasks:
                await self._wait_for(tasks[-1]["id"])

    async def _tasks_in(self, state: str) -> list[dict[str, Any]]:
        answer = await self._client.read("tasks", query={"queue": self.name, "state": state})
        tasks: list[dict[str, Any]] = answer.document["tasks"]
        return tasks

    async def _unfinished_in_unknown_states(self, counts: dict[str, Any]) -> list[dict[str, Any]]:
        """Returns some unfinished tasks whose states a later release has added."""
        tasks = []
        for state, count in counts.items():
            if state in ("leased", *WAITING, *FINISHED) or not count:
                continue
            try:
                tasks += [task for task in await self._tasks_in(state) if not is_finished(task)]
            except RequestRejected as error:
                # The field is not a state.
                if error.code != "invalid_argument":
                    raise
        return tasks

    async def _document(self) -> dict[str, Any]:
        await self.ensure()
        document: dict[str, Any] = (await self._client.read("queues", self.name)).document
        return document

    async def _wait_for(self, task: str) -> None:
        try:
            await self._client.read("tasks", task, "result", wait=RESULT_WAIT_MAX)
        except RequestRejected as error:
            # The task was purged, or deleted with its queue.
            if error.code != "task_not_found":
                raise

    async def _create(self) -> None:
        try:
            await self._client.read("queues", self.name)
        except RequestRejected as error:
            if error.code != "queue_not_found":
                raise
            try:
                await self._client.write("PUT", "queues", self.name, body=self._settings)
            except RequestRejected as error:
                # Without the permission `manage`, the first task creates the queue.
                if error.code != "forbidden":
                    raise


def count_waiting(counts: dict[str, int]) -> int:
    """Returns the number of tasks in a waiting state."""
    return sum(counts[state] for state in WAITING)


def is_finished(task: dict[str, Any]) -> bool:
    """Returns True if a task has ended, even in a state that a later release has added."""
    if task["state"] in ("leased", *WAITING):
        return False
    return task["state"] in FINISHED or task.get("finished_at") is not None
