"""An application with the features that all task libraries share.

    PROGRAM work SLOTS       runs a worker until SIGTERM
    PROGRAM enqueue ORDER    enqueues `obey`, and prints the id
    PROGRAM workflow ORDER   submits echo(obey(echo(ORDER))), whose failure handler is undo("all")

Hooks, listeners, failure handlers and batches print a report: a line of JSON with a `kind`. The
queue `QUEUE-side` has the task `side` with `SIDE_SLOTS`, and the task `bulk` with `BATCH_WAIT`.
With `SIDE_SHARED`, `side` uses the shared slots.
`DECLARED` has the queue settings and schedules as JSON. With `ONCE`, `obey` has one attempt.
"""

import asyncio
import contextlib
import json
import math
import os
import sys
import time
from pathlib import Path
from typing import Any

from ferry_queue import (
    App,
    ChildFailed,
    Context,
    NonRetryableError,
    Retry,
    RetryAfter,
    RunFailed,
    Snooze,
    group,
)

app = App(queue=os.environ["QUEUE"])
SIDE = f"{app.queue}-side"
FLAGS = ["name", "grace", "session", "declare", "mode", "health", "prefetch"]
workers = []


def report(kind, **fields):
    os.write(1, f"{json.dumps({'kind': kind, **fields}, default=str)}\n".encode())


@app.around_worker
@contextlib.contextmanager
def keep(worker):
    workers.append(worker)
    yield


@app.around
@contextlib.contextmanager
def report_attempt(task):
    report("before", id=task.id, input=task.args[0], last=task.is_last_attempt)
    yield
    if len(str(task.result)) < 1000:
        report("after", id=task.id, result=task.result)


@app.on("succeeded", "failed", "dead", "released", "lost")
def report_event(event):
    outcome = {"error": event.error, "result": event.result, "seconds": event.duration}
    report("event", id=event.task.id, name=event.name, **outcome)
    assert event.result != "the listener fails"


@app.task
def echo(value):
    return value


@app.task(retry_on=OSError, max_attempts=1 if "ONCE" in os.environ else None)
async def obey(order):
    text = order["text"]
    match order["do"]:
        case "fail":
            raise ConnectionError(text)
        case "fail otherwise":
            raise ValueError(text)
        case "give up":
            raise NonRetryableError(text)
        case "give up unless" if not Path(text).exists():  # noqa: ASYNC240
            raise NonRetryableError(text)
        case "retry later":
            raise RetryAfter(3600) from ConnectionError(text)
        case "snooze":
            raise Snooze(3600)
        case "crash":
            sys.exit(text)
        case "abort":
            os._exit(1)
        case "enqueue":
            for successor in json.loads(text):
                await obey.aenqueue(successor)
        case "enqueue many":
            await app.aenqueue_many(obey.step({"do": "", "text": ""}) for _ in range(int(text)))
        case "enqueue in threads":
            for successor in json.loads(text):
                await asyncio.get_running_loop().run_in_executor(None, obey.enqueue, successor)
        case "return too much":
            return "x" * (1 << 20)
        case "set slots":
            workers[0].set_slots(int(text), order.get("queue"))
        case "block":
            while not Path(text).exists():  # noqa: ASYNC240
                time.sleep(0.01)  # noqa: ASYNC251
        case "wait":
            while not Path(text).exists():  # noqa: ASYNC110, ASYNC240
                await asyncio.sleep(0.01)
    return text


@app.task
@obey.on_failure
def undo(task: Context, order):
    if "the handler fails once" in str(order) and task.attempt == 1:
        raise ValueError("the handler has failed")
    report("failure", input=order, **vars(task.failure))


@app.task
async def follow(task: Context, script):
    """Takes the durable steps in `{"steps": [...]}`, and returns a list with the value of each.

    {"run": NAME, "order": ORDER}    reports `ran` with `id`, `name` and `key`, then does what
                                     `obey` does with the order; without one, its value is NAME
    {"sleep": NAME, "ms": N}         null
    {"wait": [NAME...], "ms": N}     {"name", "value"}, or null after the timeout, which is optional
    {"call": NAME, "scripts": [...]} the results of a group with a child `follow` for each script
    {"together": [STEP...]}          the values of steps that run concurrently
    {"race": [STEP...]}              the value of the step that ends first
    {"steps": [STEP...]}             the values of steps that run in order
    {"map": NAME, "items": [...], "scripts": [...], "limit": N}    a branch for each item and script
    {"now": NAME}, {"uuid": NAME}    the recorded time in milliseconds, or the recorded id
    {"start_over": SCRIPT}           with `"if_advised": true`, null until the library advises it
    {"pause": true, "ms": N}         null, after a timer that is no step
    {"order": ORDER}                 obeys outside any step
    {"job": NAME}, {"model": NAME}   only in Python: runs that return a job and a Pydantic model

    With `"catch": true`, the value of a failed step is "RunFailed" or "ChildFailed". A step with a
    `version` is left out, without a value, unless that string equals `VERSION`, by default "1".
    The `unique` of a call is the unique key of its children. A run can have `tries`, with `ms`
    between them, and ignores its order from the `VERSION` in `fixed` on. With `"settle": true`,
    `together` raises its first error only after all steps have ended.
    """

    def emit(step):
        for chunk in step.get("emit", []) * step.get("times", 1):
            task.emit(chunk)

    async def work(step):
        report("ran", id=task.id, name=step["run"], key=task.run_key)
        emit(step)
        obeys = "order" in step and int(version) < step.get("fixed", math.inf)
        return await obey.function(step["order"]) if obeys else step["run"]

    async def take(step):
        seconds = step["ms"] / 1000 if "ms" in step else None
        try:
            match step:
                case {"run": name, "tries": tries}:
                    retry = Retry(attempts=tries, delay=seconds)
                    return await task.options(retry=retry).arun(name, work, step)
                case {"run": name}:
                    return await task.arun(name, work, step)
                case {"emit": _}:
                    return emit(step)
                case {"sleep": name}:
                    return await task.asleep(name, seconds)
                case {"wait": names}:
                    signal = await task.await_signal(*names, timeout=seconds)
                    return signal and {"name": signal.name, "value": signal.value}
                case {"call": name, "scripts": scripts}:
                    child = follow.options(unique=step["unique"]) if "unique" in step else follow
                    return await task.acall(name, group(map(child.step, scripts)))
                case {"together": steps, "settle": True}:
                    branches = [asyncio.create_task(take(it)) for it in steps]
                    await asyncio.wait(branches)
                    return [it.result() for it in branches]
                case {"together": steps}:
                    return await asyncio.gather(*map(take, steps))
                case {"race": steps}:
                    return await race([asyncio.create_task(take(it)) for it in steps])
            return await take_rare_step(task, step)
        except (RunFailed, ChildFailed) as error:
            if not step.get("catch"):
                raise
            return type(error).__name__

    version = os.environ.get("VERSION", "1")
    return [await take(it) for it in script["steps"] if it.get("version", version) == version]


async def race(branches: list[asyncio.Task[Any]]) -> Any:
    done, losers = await asyncio.wait(branches, return_when=asyncio.FIRST_COMPLETED)
    for loser in losers:
        loser.cancel()
    return done.pop().result()


async def take_rare_step(task: Context, step: dict[str, Any]) -> Any:
    match step:
        case {"steps": _}:
            return await follow.function(task, step)
        case {"map": name, "items": items, "scripts": scripts}:

            async def follow_branch(branch: Context, item: Any) -> Any:
                return await follow.function(branch, scripts[items.index(item)])

            return await task.amap(name, items, follow_branch, limit=step.get("limit"))
        case {"now": name}:
            return round((await task.anow(name)).timestamp() * 1000)
        case {"uuid": name}:
            return str(await task.auuid(name))
        case {"start_over": script}:
            is_due = not step.get("if_advised") or task.should_start_over
            return task.start_over(script) if is_due else None
        case {"pause": _, "ms": ms}:
            return await asyncio.sleep(ms / 1000)
        case {"job": name}:
            return (await task.arun(name, lambda: echo.enqueue(name))).id
        case {"model": name}:
            # Most workers do not need this slow import.
            from pydantic import create_model

            model = create_model("Patch", size=(int, 1), email=(str, ""))
            patch = await task.options(returns=model).arun(name, lambda: model(size=2))
            return patch.model_dump(exclude_unset=True)
    return await obey.function(step["order"])


async def bulk(tasks, orders):
    report("batch", ids=[task.id for task in tasks])
    outcomes = []
    for order in (it for it in orders if it["do"] != "omit"):
        try:
            outcomes.append(await obey.function(order))
        except Exception as error:
            if order.get("raises"):
                raise
            outcomes.append(error)
    return outcomes


async def undo_runs(task: Context, script):
    await follow.function(task, {"steps": script.get("undo", [])})
    names = [it.name for it in await task.afailed_results()]
    report("undone", id=task.failure.id, runs=names)


if "SAGA" in os.environ:
    app.task(name="saga")(follow.function).undo(undo_runs)
if (side_slots := os.environ.get("SIDE_SLOTS")) or "SIDE_SHARED" in os.environ:
    app.task(name="side", queue=SIDE)(obey.function)
if wait := os.environ.get("BATCH_WAIT"):
    app.batch(size=3, wait=float(wait), queue=SIDE)(bulk)

declared = json.loads(os.environ.get("DECLARED", "{}"))
if "limit" in declared:
    app.declare_queue(app.queue, max_concurrency=declared["limit"], lease=declared["lease"])
if burst := declared.get("burst"):
    app.declare_queue(app.queue, rate=100, burst=burst, key_rate=100, key_burst=burst)
scheduled = echo.options(priority=declared.get("priority", 4))
for name, (cron, value) in declared.get("schedules", {}).items():
    app.schedule(name, cron, scheduled.step(value))

if __name__ == "__main__":
    match sys.argv[1:]:
        case ["work", slots]:
            command = [sys.executable, "-m", "ferry_queue", "jobs", "--slots", slots]
            for flag in FLAGS:
                if value := os.environ.get(flag.upper()):
                    command += [f"--{flag}", value]
            if side_slots:
                command += ["--queue-slots", f"{SIDE}={side_slots}"]
            if "PRUNE" not in os.environ:
                command.append("--no-prune-schedules")
            os.execv(sys.executable, command)
        case ["deploy"]:
            command = [sys.executable, "-m", "ferry_queue", "jobs", "--declare", "only"]
            os.execv(sys.executable, command)
        case ["enqueue", order]:
            print(obey.enqueue(json.loads(order)).id)
        case ["watch", job, after]:
            for update in app.job(job).watch(after):
                if chunk := update.chunk:
                    origin = {"step": chunk.step, "part": chunk.part, "try": chunk.try_id}
                    report("chunk", number=chunk.number, value=chunk.value, **origin)
                if step := update.step:
                    report("step", name=step.name, state=step.state)
                if status := update.status:
                    report("status", state=status.state)
        case ["workflow", order]:
            last = echo.step(json.loads(order)).then(obey).then(echo)
            print(last.enqueue(on_failure=undo.step("all")).id)
