"""The job on Celery, with late acks, so that a job survives its worker as in Ferry."""

import os
from collections.abc import Iterable

from celery import Celery
from marks import mark

app = Celery(broker=os.environ["BENCH_REDIS"])
app.conf.update(task_acks_late=True, task_default_queue=os.environ["BENCH_QUEUE"])


@app.task
def job(number: int) -> None:
    """The job."""
    mark(number)


def produce(numbers: Iterable[int]) -> None:
    """Enqueues one job after another."""
    for number in numbers:
        job.delay(number)
