"""An application with durable steps."""

from __future__ import annotations

import os
import time
from dataclasses import dataclass
from datetime import date

from ferry_queue import App, Context, group

app = App(os.environ.get("ORDERS_QUEUE", "orders"))


@dataclass
class Payment:
    items: tuple[int, ...]


def charge(cart: int) -> Payment:
    print(f"charged {cart}", flush=True)
    return Payment(tuple(range(1, cart + 1)))


@app.task
def deliver(item: int) -> date:
    return date(2030, 1, item)


@app.task
def order(task: Context, cart: int, pause: float = 86_400):
    paid = task.run("charge", charge, cart)
    dates = task.call("deliver", group(deliver.step(n) for n in paid.items))
    answer = task.wait("approved", "refused", timeout=86_400)
    task.sleep("cool-off", pause)
    return [[it.day for it in dates], answer and answer.value]


@app.task
async def aorder(task: Context, cart: int, pause: float = 86_400):
    paid = await task.arun("charge", charge, cart)
    dates = [await task.acall("deliver", deliver.step(n)) for n in paid.items]
    answer = await task.await_signal("approved", "refused", timeout=86_400)
    await task.asleep("cool-off", pause)
    return [[it.day for it in dates], answer and answer.value]


@app.task
def endless(task: Context):
    while True:
        task.run("charge", charge, 1)
        time.sleep(0.01)
