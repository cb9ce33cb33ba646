"""Uses the package before and after forks that run no hooks. The argument names a scenario.

As the first process of a namespace, it gives each child a new namespace, and so the same id.
"""

import asyncio
import concurrent.futures
import ctypes
import os
import signal
import socket
import sys
import threading
from collections.abc import Callable
from pathlib import Path

from cluster import TIMEOUT, wait_until
from ferry_queue import App, DistributedQueue, shutdown
from ferry_queue.transport import cluster, lookout

CLONE_NEWPID = 0x20000000
PR_SET_PDEATHSIG = 1
libc = ctypes.PyDLL(None)
app = App(os.environ["QUEUE"])


@app.task
def refresh(user: int) -> None:
    pass


def others_wait_for_events() -> bool:
    others = set(threading.enumerate()) - {threading.current_thread()}
    files = [Path(f"/proc/self/task/{it.native_id}/wchan") for it in others]
    try:
        return all("poll" in file.read_text() for file in files)
    except OSError:
        # A thread has just ended.
        return False


def in_copy(function: Callable[[], object]) -> None:
    """Calls a function in a child, which then exits normally."""
    # Python itself hangs in the child if another thread has asked for the interpreter's lock.
    wait_until(others_wait_for_events, "the other threads are idle")
    is_first = os.getpid() == 1
    assert not is_first or libc.unshare(CLONE_NEWPID) == 0
    if child := libc.fork():
        assert not is_first or libc.setns(os.open("/proc/self/ns/pid", os.O_RDONLY), 0) == 0
        assert os.waitpid(child, 0)[1] == 0
    else:
        libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        assert is_first == (os.getpid() == 1)
        function()
        sys.exit()


def everywhere(function: Callable[[], object]) -> None:
    """Calls a function four times: here, in two copies that must connect, and here again."""
    connected: list[socket.socket] = []
    sys.addaudithook(lambda event, it: event == "socket.connect" and connected.append(it[0]))

    def with_own_connection() -> None:
        connected.clear()
        function()
        assert connected, "the child has used a connection of its parent"

    function()
    in_copy(with_own_connection)
    in_copy(with_own_connection)
    function()


def blocking() -> None:
    cluster.SEARCH_WAIT = lookout.END_WAIT = TIMEOUT
    refresh.enqueue(7)
    assert threading.active_count() == 1
    app.enqueue_many([refresh.step(7)] * 2)


async def together() -> None:
    await refresh.aenqueue(7)
    await asyncio.gather(refresh.aenqueue(7), refresh.aenqueue(7))


match sys.argv[1]:
    case "enqueue":
        everywhere(blocking)
    case "aenqueue":
        everywhere(lambda: asyncio.run(together()))
    case "put":
        items = DistributedQueue(app.queue)
        everywhere(lambda: (items.put(7), items.put_many([7, 7]), items.qsize()))
    case "exit":
        worker: concurrent.futures.Future[None] = concurrent.futures.Future()
        shutdown.stop_before_exit(worker, lambda: worker.set_result(print("stopped")))
        shutdown.Finalizer(worker, lambda: print("finished"))
        in_copy(lambda: None)
