"""Enqueues many tasks with few requests."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ferry_queue.errors import FerryError, PartlyEnqueued
from ferry_queue.transport.attempt import Request
from ferry_queue.transport.cluster import Operation

# Limits of one request.
TASKS_MAX = 1_000
BYTES_MAX = 2 << 20


def enqueue_all(
    tasks: Sequence[tuple[str, bytes]], headers: dict[str, str]
) -> Operation[list[str]]:
    """Enqueues tasks in order, and returns their ids. Each is a queue and the JSON of a task."""
    ids: list[str] = []
    for queue, batch in batches(tasks):
        body = b'{"tasks":[%s]}' % b",".join(batch)
        request = Request.enqueue(queue, body)
        request.headers = headers
        try:
            answer = yield request
        except FerryError as error:
            if not ids:
                raise
            raise PartlyEnqueued(len(ids), error) from error
        ids += [task["id"] for task in answer.document["tasks"]]
    return ids


def batches(tasks: Sequence[tuple[str, bytes]]) -> Iterator[tuple[str, list[bytes]]]:
    """Yields runs of tasks that have the same queue and fit into one request."""
    current, size = "", 0
    batch: list[bytes] = []
    for queue, task in tasks:
        if batch and (queue != current or len(batch) == TASKS_MAX or size + len(task) > BYTES_MAX):
            yield current, batch
            batch, size = [], 0
        current, size = queue, size + len(task)
        batch.append(task)
    if batch:
        yield current, batch
