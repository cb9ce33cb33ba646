"""An application for the tests of sealing, stores and prefixes. Each language has the same.

    PROGRAM work         runs a worker until SIGTERM
    PROGRAM call NAME    enqueues a job for each line of JSON on stdin, and prints their ids
    PROGRAM signal ID    sends the JSON on stdin as the signal `go`
    PROGRAM result ID    waits, and prints {"result": ...} or {"error": TEXT}
    PROGRAM watch ID     prints {"chunks": [...], "progress": ...} once the job has ended
    PROGRAM deploy       declares, and fails if the cluster refuses

`KEY` is the idempotency key of a call. `STORE` names a folder for large values, which is down while
it has a file `down`, and `KEEPS` the seconds for which it keeps them. With `SCHEDULE`, the schedule
`yearly` calls `echo` with that text. Effects are printed as lines of JSON.
"""

import json
import logging
import os
import sys
import time
from pathlib import Path

from ferry_queue import App, ChildFailed, Context, RunFailed, TaskLogHandler

log = logging.Logger("sealed")
log.addHandler(TaskLogHandler())


class Folder:
    keeps = float(os.environ["KEEPS"]) if "KEEPS" in os.environ else None

    def put(self, name, data):
        self.path(name).write_bytes(data)

    def get(self, name):
        return self.path(name).read_bytes() if self.path(name).exists() else None

    def path(self, name):
        if Path(os.environ["STORE"], "down").exists():
            raise ConnectionError("the store is down")
        return Path(os.environ["STORE"], name)


app = App(queue=os.environ["QUEUE"], store=Folder() if "STORE" in os.environ else None)


def effect(task, name, value=None):
    report = {"kind": "effect", "id": task.id, "name": name, "queue": task.queue, "value": value}
    os.write(1, f"{json.dumps(report)}\n".encode())


@app.task
def echo(value):
    return value


@app.task(locks=["printer"])
def locked(task: Context, gate):
    """Runs until the file exists."""
    effect(task, "locked")
    while not Path(gate).exists():
        time.sleep(0.01)


@app.task(max_attempts=1)
def inflate(task: Context, size):
    """Returns a text of this length from a step, through a child."""
    text = task.run("make", lambda: effect(task, "grow") or "x" * size)
    return task.call("echo", echo.step(text))


@app.task(max_attempts=1)
def grow(task: Context, size):
    effect(task, "grow")
    return "x" * size


@app.task(max_attempts=1)
def blame(task: Context, secret):
    """Returns the error of a child."""
    try:
        task.call("child", fail.step(secret))
    except ChildFailed as failure:
        return failure.error


@app.task(max_attempts=1)
def fail(task: Context, secret):
    def burn():
        raise ValueError(secret)

    task.run("burn", burn)


@app.task
@fail.on_failure
def failed(task: Context, secret):
    effect(task, "handler", [secret, str(task.failure.error)])


@app.task(max_attempts=1)
def saga(task: Context, secret):
    """Returns [secret, [secret-a, secret-b], True, secret, signal]."""

    def say(branch, name, value):
        return branch.run(name, lambda it: effect(task, f"{name} {it}") or it, value)

    def risky():
        effect(task, "risky")
        raise ValueError(secret)

    task.progress(secret)
    task.emit(secret)
    log.info(secret)
    first = say(task, "first", secret)
    items = task.map("each", [f"{secret}-a", f"{secret}-b"], lambda at, it: say(at, "item", it))
    try:
        task.run("risky", risky)
    except RunFailed as error:
        has_message = secret in error.message
    child = task.call("child", echo.step(secret))
    signal = task.wait("go")
    return [first, items, has_message, child, say(task, "last", signal.value)]


if secret := os.environ.get("SCHEDULE"):
    app.schedule("yearly", "0 0 29 2 *", echo.step(secret))

if __name__ == "__main__":
    match sys.argv[1:]:
        case ["work"] | ["deploy"] as command:
            options = ["--declare", "only"] if command == ["deploy"] else ["--slots", "16"]
            os.execv(sys.executable, [sys.executable, "-m", "ferry_queue", "sealed", *options])
        case ["call", name]:
            task = app.tasks[name].options(idempotency_key=os.environ.get("KEY"))
            for line in sys.stdin:
                print(task.enqueue(json.loads(line)).id)
        case ["signal", job]:
            app.job(job).signal("go", json.load(sys.stdin))
        case ["result", job]:
            try:
                print(json.dumps({"result": app.job(job).result(60)}))
            except Exception as error:
                print(json.dumps({"error": str(error)}))
        case ["watch", job]:
            chunks = [it.chunk.value for it in app.job(job).watch() if it.chunk]
            print(json.dumps({"chunks": chunks, "progress": app.job(job).status().progress}))
