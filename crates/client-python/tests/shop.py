"""An application for the tests of `App`. Worker processes import it; SHOP_QUEUE is its queue."""

from __future__ import annotations

import asyncio
import atexit
import ctypes
import dataclasses
import logging
import os
import random
import re
import signal
import subprocess
import threading
from collections.abc import Iterable
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import pydantic

import hostile
from ferry_queue import App, Context, NonRetryableError, Retry, Snooze, TaskLogHandler

app = App(os.environ.get("SHOP_QUEUE", "shop"), defaults={"retry": Retry(attempts=1)})


@dataclasses.dataclass
class Order:
    id: UUID
    total: Decimal
    at: datetime
    logo: bytes = b""


class Receipt(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(strict=True)
    order_id: UUID = pydantic.Field(alias="orderId")
    totals: list[Decimal]


class NotFound(Exception):
    def __init__(self, user: int) -> None:
        self.user = user
        super().__init__(f"user {user} not found")


@app.task
def bill(order: Order, *extras: Decimal, tip: Decimal | None = None) -> Receipt:
    return Receipt(orderId=order.id, totals=[order.total, *extras, tip or Decimal(0)])


@app.task
async def add(a: int, b: int) -> int:
    return a + b


@app.task
def total(numbers: list[int], start: int = 0) -> int:
    return sum(numbers, start)


@app.task
def lengths(texts: Iterable[str]) -> list[int]:
    assert not isinstance(texts, list)
    return [len(text) for text in texts]


@app.task
def repeat(text: str, times: int) -> str:
    return text * times


@app.task
def echo(value):
    return value


@app.task
def read(number: int, file: str) -> int:
    if not Path(file).exists():
        raise NotFound(number)
    return number + 1


@app.task(retry=Retry(attempts=3, delay=0.01))
def describe(task: Context) -> list:
    task.progress({"attempt": task.attempt})
    if task.attempt == 1:
        raise ValueError("not yet")
    return [task.id, task.name, task.attempt, task.token, task.labels]


@app.task
def cooperate(task: Context, file: str) -> None:
    task.progress("waiting")
    try:
        while not task.cancelled:
            threading.Event().wait(0.01)
    finally:
        Path(file).write_text(str(task.cancelled))


@app.task
def spin(file: str) -> None:
    """Starts a program, then holds the interpreter's lock and ignores SIGINT."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    Path(file).write_text(f"{os.getpid()} {subprocess.Popen(['tail', '-f', '/dev/null']).pid}\n")
    re.match("(a*)*b", "a" * 100)


@app.task
def crash(how: str) -> None:
    ctypes.string_at(0) if how == "segfault" else os._exit(3)


@app.task
def say_goodbye() -> None:
    atexit.register(print, "goodbye")


@app.task
def chatter(text: str) -> None:
    logger = logging.getLogger("shop")
    logger.handlers = [TaskLogHandler()]
    logger.warning("%s %s", text, os.fsdecode(b"caf\xe9"))


@app.task
def misbehave(seed: int):
    return hostile.behave(seed)


@app.task
async def misbehave_async(seed: int):
    await asyncio.sleep(0)
    return hostile.behave(seed)


def fate(number: int) -> str:
    return random.Random(number).choices(
        ["ok", "once", "always", "final", "snooze"], [80, 10, 3, 3, 4]
    )[0]


def gamble_once(task: Context, number: int, file: str) -> int:
    """Notes each call in a file, and fails as `fate` says."""
    with Path(file).open("a") as calls:
        calls.write(f"{number}\n")
    kind = fate(number)
    if kind == "always" or (kind == "once" and task.attempt == 1):
        raise NotFound(number)
    if kind == "final":
        raise NonRetryableError(f"order {number} is invalid")
    if kind == "snooze" and not (mark := Path(f"{file}.{number}")).exists():
        mark.touch()
        raise Snooze(0.01)
    return number * 2


gamble = app.task(name="gamble", retry=Retry(attempts=2, delay=0.01))(gamble_once)


@app.task(retry=Retry(attempts=2, delay=0.01))
async def gamble_async(task: Context, number: int, file: str) -> int:
    await asyncio.sleep(0)
    return gamble_once(task, number, file)
