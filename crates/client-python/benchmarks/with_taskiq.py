"""The job on Taskiq, with Redis streams, which have acks."""

import asyncio
import atexit
import os
from collections.abc import Iterable

from marks import mark
from taskiq_redis import RedisStreamBroker

broker = RedisStreamBroker(os.environ["BENCH_REDIS"], queue_name=os.environ["BENCH_QUEUE"])
loop = asyncio.new_event_loop()
atexit.register(loop.close)


@broker.task
async def job(number: int) -> None:
    """The job."""
    mark(number)


def produce(numbers: Iterable[int]) -> None:
    """Enqueues one job after another."""

    async def run() -> None:
        await broker.startup()
        for number in numbers:
            await job.kiq(number)

    loop.run_until_complete(run())
