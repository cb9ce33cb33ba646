"""An application whose tasks FastAPI and a plain WSGI server serve."""

import asyncio
import contextlib
import os
import time
from pathlib import Path

from ferry_queue import App, Context, NonRetryableError, Retry

app = App(os.environ["SITE_QUEUE"])
processes = []
app.around_process(lambda: contextlib.nullcontext(processes.append(os.getpid())))


@app.task
def double(value: int | str) -> int | str:
    assert processes == [os.getpid()]
    return value * 2


@app.task(retry=Retry(delay=0))
async def total(task: Context, values: list[int]) -> int:
    assert task.attempt == 2
    return sum(values)


@app.task
def refuse(mark: Path):
    raise NonRetryableError("no such user")


@refuse.on_failure
def note_failure(mark: Path):
    mark.touch()


@app.task
def nest(levels: int):
    return [nest(levels - 1)] if levels else 0


@app.task
def order(task: Context):
    first = task.run("token", lambda: task.token)
    doubled = task.call("double", double.step(4))
    task.progress("waiting")
    return [first < task.token, doubled, task.wait("approved").value]


@app.task
def count(task: Context):
    for number in range(3):
        task.emit(number)
    return "x" * 1_000_000


@app.task
def spin(task: Context, mark: Path):
    mark.touch()
    while not task.cancelled:
        time.sleep(0.01)
    mark.unlink()


@app.task(max_attempts=1)
async def hang(mark: Path):
    await asyncio.to_thread(mark.touch)
    with contextlib.suppress(asyncio.CancelledError):
        await asyncio.Event().wait()
    await asyncio.to_thread(mark.unlink)


def with_wsgi():
    return app.wsgi(secret=os.environ["PUSH_SECRET"])


def with_fastapi():
    from fastapi import FastAPI

    api = FastAPI()
    api.add_route("/jobs", app.asgi(secret=os.environ["PUSH_SECRET"]))
    return api


def with_middleware():
    api = with_fastapi()
    api.middleware("http")(lambda request, call_next: call_next(request))
    return api
