"""The job on Ferry."""

import http.client
import json
import os
import uuid
from collections.abc import Iterable
from urllib.parse import urlsplit

from marks import mark

from ferry_queue import App, DistributedQueue, EnqueueBuffer

app = App(os.environ["BENCH_QUEUE"])
queue = DistributedQueue(app.queue)


@app.task
def job(number: int) -> None:
    """The job for threads and processes."""
    mark(number)


@app.task
async def async_job(number: int) -> None:
    """The job for asyncio."""
    mark(number)


def produce(numbers: Iterable[int]) -> None:
    """Enqueues one job after another."""
    for number in numbers:
        job.enqueue(number)


def produce_with_futures(numbers: Iterable[int]) -> None:
    """Adds one job with a time limit after another to a buffer, and waits for all."""
    limited = job.options(time_limit=30)
    with EnqueueBuffer() as buffer:
        for number in numbers:
            buffer.enqueue(limited.step(number))


def produce_in_bulk(numbers: Iterable[int]) -> None:
    """Enqueues all jobs with one call."""
    app.enqueue_many(job.step(number) for number in numbers)


def produce_async_jobs(numbers: Iterable[int]) -> None:
    """Enqueues the jobs for asyncio with one call."""
    app.enqueue_many(async_job.step(number) for number in numbers)


def put(numbers: Iterable[int]) -> None:
    """Puts one item after another into a queue."""
    for number in numbers:
        queue.put(number)


def post(numbers: Iterable[int]) -> None:
    """Sends the requests of `produce` to the leader with the standard library."""
    connection = http.client.HTTPConnection(urlsplit(os.environ["BENCH_LEADER"]).netloc)
    for number in numbers:
        body = json.dumps({"type": "job", "payload": {"args": [number], "kwargs": {}}}).encode()
        headers = {"content-type": "application/json", "idempotency-key": uuid.uuid4().hex}
        connection.request("POST", f"/v1/queues/{app.queue}/tasks", body, headers)
        response = connection.getresponse()
        if "id" not in json.loads(response.read()):
            raise RuntimeError(f"status {response.status}")
