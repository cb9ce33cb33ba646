"""An application with batches and hooks. SHOP_QUEUE is its queue."""

from __future__ import annotations

import contextlib
import os
import time
from decimal import Decimal

from ferry_queue import App, Context

app = App(os.environ["SHOP_QUEUE"], defaults={"max_attempts": 1})
kept = []


@app.around_process
@contextlib.contextmanager
def announce():
    os.write(1, b"opened %d\n" % os.getpid())
    yield
    os.write(1, b"closed %d\n" % os.getpid())


@app.task
def leak(megabytes: int) -> int:
    kept.append(b"x" * megabytes * 1_000_000)
    return os.getpid()


def shares(prices: list[Decimal]) -> list[Decimal | Exception]:
    return [ValueError("negative") if it < 0 else len(prices) / it for it in prices]


app.batch(size=3, wait=600, queue=f"{app.queue}.batches")(shares)


@app.batch(size=3, wait=600, queue=f"{app.queue}.batches")
async def async_shares(tasks: list[Context], prices: list[Decimal]) -> list[Decimal | Exception]:
    assert [task.args[0] for task in tasks] == prices
    return shares(prices)


@app.batch(size=3, wait=0, queue=f"{app.queue}.naps")
def nap(seconds: list[int]) -> None:
    time.sleep(sum(seconds))
