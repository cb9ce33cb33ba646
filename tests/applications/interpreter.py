"""Runs the application in the variable APP, which `choices.py` describes.

    interpreter.py produce    prints the ids of new jobs, their plain calls, and a capture of them
    interpreter.py work       runs a worker, which prints each call as [[n, attempt], ...]

With OLD, the worker is from before the task was added. A job hangs only in a worker.
"""

import asyncio
import builtins
import contextlib
import contextvars
import decimal
import json
import logging
import os
import sys
import time
from types import SimpleNamespace

from ferry_queue import App, Context, NonRetryableError, RetryAfter, TaskLogHandler
from ferry_queue.testing import capture

APP = SimpleNamespace(**json.loads(os.environ["APP"]))
DIGITS = decimal.Decimal("1234.56")
IS_WORKER = __name__ != "__main__"
app = App(APP.home)
setting, tag, leak = (contextvars.ContextVar(name, default=None) for name in "abc")
log = logging.getLogger("application")
log.setLevel(logging.INFO)
log.addHandler(TaskLogHandler())
log.propagate = False


@contextlib.contextmanager
def assigning(variable, value):
    token = variable.set(value)
    try:
        yield
    finally:
        variable.reset(token)


def of_process():
    return assigning(setting, "process") if APP.context == "process" else contextlib.nullcontext()


def of_attempt(_):
    return assigning(tag, "hook") if APP.hook != "no" else contextlib.nullcontext()


def outcome_of(task, job):
    task.progress(job["n"])
    if job["n"] % 2 and hasattr(task, "emit"):
        task.emit([job["n"], task.attempt])
    # A line of a batch belongs to no single job.
    if APP.batch == "no":
        getattr(task, "log", log.info)(f"job {job['n']}")
    if job["error"] not in ("no", "once") or (job["error"], task.attempt) == ("once", 1):
        kind = {"final": NonRetryableError, "excluded": LookupError}.get(job["error"], OSError)
        error, group = kind(f"error {job['n']}"), getattr(builtins, "ExceptionGroup", None)
        member = RetryAfter(0) if job["error"] == "once" else error
        return group(str(error), [member]) if APP.grouped and group else error
    others = {"nothing": None, "unfit": object(), "huge": "x" * (1 << 20)}
    return others.get(job["result"], [job["n"], setting.get(), tag.get(), leak.get(), str(+DIGITS)])


def begin(tasks, jobs):
    """Returns the seconds for which the call works."""
    if not IS_WORKER:
        return 0
    pairs = list(zip(jobs, tasks, strict=True))
    os.write(1, f"{[[job['n'], task.attempt] for job, task in pairs]}\n".encode())
    return max(600 if job["hangs"] and it.attempt == 1 else job["ms"] / 1000 for job, it in pairs)


def end(tasks, jobs):
    outcomes = list(map(outcome_of, tasks, jobs))
    leak.set("another job")
    if APP.rounds:
        decimal.getcontext().prec = 2
    for outcome in outcomes:
        if isinstance(outcome, Exception) and APP.batch == "nothing":
            return outcome
        if isinstance(outcome, Exception) and APP.batch != "each":
            raise outcome
    others = {"no": outcomes[0], "nothing": None, "summary": {"count": len(jobs)}}
    return others.get(APP.batch, outcomes)


def listed(*arguments):
    return [[it] for it in arguments] if APP.batch == "no" else arguments


def plain(task: Context, job):
    time.sleep(begin(*listed(task, job)))
    return end(*listed(task, job))


async def coroutine(task: Context, job):
    await asyncio.sleep(begin(*listed(task, job)))
    return end(*listed(task, job))


def decorated(task: Context, job):
    return coroutine(task, job)


if APP.context == "module":
    setting.set("module")
    decimal.getcontext().prec = 5
if APP.hook != "no":
    app.around(of_attempt)
app.around_process(of_process)
app.task(name="other")(lambda: None)
app.declare_queue(APP.queue)
options = {"name": "old" if "OLD" in os.environ else "job", "queue": APP.queue, "retry_on": OSError}
options["time_limit"] = APP.time_limit or None
if APP.batch != "no":
    options |= {"size": APP.size, "wait": 0.1}
function = {"plain": plain, "async": coroutine, "decorated": decorated}[APP.function]
declared = (app.task if APP.batch == "no" else app.batch)(**options)(function)


def plain_call(job, attempt):
    report = {}
    task = SimpleNamespace(attempt=attempt, progress=lambda it: report.update(progress=it))
    task.log = lambda line: report.update(log=[line])
    with of_attempt(task):
        outcome = outcome_of(task, job)
    if isinstance(outcome, Exception):
        return {"report": report, "error": outcome.args[0]}
    return {"report": report, "result": outcome if job["result"] == "value" else None}


def captured(job):
    with capture(app) as enqueued:
        job_id = declared.enqueue(job).id
        with contextlib.suppress(Exception):
            enqueued.run()
        return enqueued._tasks[job_id]


def produce():
    with of_process():
        return {
            "ids": [declared.enqueue(job).id for job in APP.jobs],
            "plain": [[plain_call(job, 1), plain_call(job, 2)] for job in APP.jobs],
            "captured": list(map(captured, APP.jobs)),
        }


if not IS_WORKER and sys.argv[1] == "produce":
    print(json.dumps(produce()))
elif not IS_WORKER:
    from ferry_queue.command.main import main

    flags = [f"--{name}={getattr(APP, name)}" for name in ("mode", "slots", "prefetch")]
    sys.exit(main(["interpreter", *flags, f"--name={os.environ['NAME']}", "--hung-after=0"]))
