"""The program of `conftest.py` in Python."""

import asyncio
import contextlib
import functools
import json
import os
import sys
from pathlib import Path

from ferry_queue import App, Context, NonRetryableError, Snooze, group

app = App(queue=os.environ["QUEUE"])


@app.around
@contextlib.contextmanager
def report(task):
    os.write(1, f"started {task.id}\n".encode())
    try:
        yield
    finally:
        os.write(1, f"ended {task.id}\n".encode())


@app.task
def echo(value):
    return value


@app.task
async def obey(task: Context, order):
    text = order.get("text")
    match order["do"]:
        case "fail":
            raise ValueError(text)
        case "give up":
            raise NonRetryableError(text)
        case "crash":
            sys.exit(text)
        case "snooze":
            raise Snooze(3600)
        case "return too much":
            return "x" * (1 << 20)
        case "return too deep":
            return functools.reduce(lambda inner, _: [inner], range(70), 0)
    task.progress("waiting")
    while not Path(text).exists():
        await asyncio.sleep(0.01)
    return "done"


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["work", slots]:
            command = [sys.executable, "-m", "ferry_queue", "worker", "--slots", slots]
            os.execv(sys.executable, command)
        case ["enqueue", value]:
            print(echo.enqueue(json.loads(value)).id)
        case ["workflow"]:
            print(group(echo.step("a").then(echo), echo.step("b")).then(echo).enqueue().id)
