"""The application of all programs in Python. `AT_IMPORT` names its calls before a fork."""

import asyncio
import os
import threading
from pathlib import Path

from ferry_queue import App, DistributedQueue
from ferry_queue.process import is_uwsgi_master

SECRET = os.environ["PUSH_SECRET"]
app = App(os.environ["QUEUE"])
items = DistributedQueue(f"{app.queue}.items")


@app.task
def refresh(user: int) -> None:
    pass


def confirm(job_id: str) -> str:
    """Records a job, and returns the id of this process."""
    with Path(os.environ["CONFIRMED"]).open("a") as file:
        file.write(f"{job_id}\n")
    return str(os.getpid())


def enqueue() -> str:
    return confirm(refresh.enqueue(7).id)


async def aenqueue() -> str:
    return confirm((await refresh.aenqueue(7)).id)


def put() -> str:
    items.put(7)
    return confirm("item")


CALLS = {
    "enqueue": enqueue,
    "aenqueue": lambda: asyncio.run(aenqueue()),
    "put": put,
    "declare": app.declare,
}
for call in os.environ.get("AT_IMPORT", "").split():
    CALLS[call]()
# Another thread could hold the interpreter's lock at a fork, and the child would hang.
assert threading.active_count() == 1 or not is_uwsgi_master()
