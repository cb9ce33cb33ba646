"""The job on Dramatiq."""

import os
from collections.abc import Iterable

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from marks import mark

dramatiq.set_broker(RedisBroker(url=os.environ["BENCH_REDIS"]))


@dramatiq.actor(queue_name=os.environ["BENCH_QUEUE"])
def job(number: int) -> None:
    """The job."""
    mark(number)


def produce(numbers: Iterable[int]) -> None:
    """Enqueues one job after another."""
    for number in numbers:
        job.send(number)
