"""A site that enqueues an equal job for each request. `IN_MASTER` names calls before the fork."""

import asyncio
import os
import threading
from collections.abc import Callable

from ferry_queue import App, DistributedQueue

app = App(os.environ["QUEUE"])
items = DistributedQueue(app.queue)


@app.task
def refresh(user: int) -> None:
    pass


CALLS = {
    "enqueue": lambda: refresh.enqueue(7),
    "aenqueue": lambda: asyncio.run(refresh.aenqueue(7)),
    "put": lambda: items.put(7),
    "declare": app.declare,
}
for call in os.environ["IN_MASTER"].split():
    CALLS[call]()
THREADS_OF_MASTER = threading.active_count()


def application(environ: dict[str, str], start_response: Callable[..., object]) -> list[bytes]:
    CALLS[environ["QUERY_STRING"]]()
    start_response("200 OK", [])
    return [b"[%d, %d]" % (os.getpid(), THREADS_OF_MASTER)]
