"""The program of `conftest.py` in Python."""

import asyncio
import contextlib
import functools
import json
import os
import sys
import time
from pathlib import Path

import ferry_queue
from ferry_queue import App, Context, NonRetryableError, Snooze, group

app = App(queue=os.environ["QUEUE"], timeout=float(os.environ.get("TIMEOUT", 30)))
IS_NEW = os.environ.get("VERSION") == "2"
FLAGS = ["name", "grace", "session", "deploy-wait", "hung-after", "mode"]
OUTCOMES = {"ClusterUnavailable": "not written", "OutcomeUnknown": "unknown"}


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
        case "abort":
            os._exit(1)
        case "block":
            return time.sleep(float(text))  # noqa: ASYNC251
        case "compute":
            while not Path(text).exists():
                time.sleep(0.08)  # noqa: ASYNC251
                await asyncio.sleep(0)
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


@app.task
def hang():
    time.sleep(3600)


def work(task, user, rows, urgent, dry_run):
    if user < 0:
        raise LookupError("no such user")
    done = 0
    while done < rows and not task.cancelled:
        time.sleep(0.01)
        done += 1
    return {"user": user, "rows": done, "urgent": urgent, "dry_run": dry_run}


if IS_NEW:

    @app.task
    def notify(task: Context, user: int, rows: int, urgent: bool = False, dry_run: bool = False):
        return work(task, user, rows, urgent, dry_run)

    added = app.task(name="added")(notify.function)
else:

    @app.task
    def notify(task: Context, user: int, rows: int, dry_run: bool = False):
        return work(task, user, rows, False, dry_run)


declared = json.loads(os.environ.get("DECLARED", "{}"))
if "limit" in declared:
    app.declare_queue(app.queue, max_concurrency=declared["limit"], lease=declared["lease"])


def step_for(user):
    task = added if IS_NEW and user % 3 == 0 else notify
    more = {"urgent": True} if IS_NEW and user % 3 == 1 else {}
    return task.step(user=user, rows=50 * (user % 100 == 0), dry_run=user % 2 == 0, **more)


async def call(name):
    is_async = "ASYNC" in os.environ
    if name == "together":
        return (await asyncio.gather(*map(echo.aenqueue, range(3))))[0].id
    if name == "enqueue":
        return (await echo.aenqueue(1) if is_async else echo.enqueue(1)).id
    job = app.job(os.environ.get("JOB", "t1") if name == "wait" else name)
    await job.aresult() if is_async else job.result()
    return job.id


async def call_all(names):
    for name in names:
        try:
            print("done:", await call(name))
        except ferry_queue.FerryError as error:
            print(f"{OUTCOMES.get(type(error).__name__, 'rejected')}: {error}")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["work", slots]:
            command = [sys.executable, "-m", "ferry_queue", "worker", "--slots", slots]
            for flag in FLAGS:
                if value := os.environ.get(flag.upper().replace("-", "_")):
                    command += [f"--{flag}", value]
            os.execv(sys.executable, command)
        case ["call", *names]:
            asyncio.run(call_all(names))
        case ["listen"]:
            sys.stdout.reconfigure(line_buffering=True)
            asyncio.run(call_all(map(str.strip, sys.stdin)))
        case ["produce", first, end]:
            print(*(job.id for job in app.enqueue_many(map(step_for, range(int(first), int(end))))))
        case ["enqueue", value]:
            print(echo.enqueue(json.loads(value)).id)
        case ["workflow"]:
            print(group(echo.step("a").then(echo), echo.step("b")).then(echo).enqueue().id)
