"""An application whose jobs end when a test opens their gates. SHOP_QUEUE is its queue."""

import asyncio
import contextlib
import os
import signal
import time
from pathlib import Path

from ferry_queue import App, Context

app = App(
    os.environ.get("SHOP_QUEUE", "gated"), timeout=float(os.environ.get("GATED_TIMEOUT", "30"))
)


def pass_gate(gate: str) -> str:
    """Ignores the interruption of its process, like a thread."""
    with contextlib.suppress(ValueError):
        signal.signal(signal.SIGINT, signal.SIG_IGN)
    Path(f"{gate}.reached").touch()
    while not Path(gate).exists():
        time.sleep(0.01)
    return "passed"


@app.around_worker
@contextlib.contextmanager
def clean_up(_):
    yield
    if gate := os.environ.get("GATED_CLEANUP"):
        Path(f"{gate}.reached").touch()
        time.sleep(600)


@app.task
def hold(gate: str) -> str:
    return pass_gate(gate)


@app.task
async def ahold(gate: str) -> str:
    try:
        await asyncio.to_thread(Path(f"{gate}.reached").touch)
        return await asyncio.Future()
    finally:
        await asyncio.to_thread(pass_gate, gate)


@app.batch(size=1)
def bhold(gates: list[str]) -> list[str]:
    return list(map(pass_gate, gates))


@app.task
def book(task: Context, gate: str) -> None:
    task.run("book", pass_gate, gate)
    task.run("mail", str)


@app.task
async def abook(task: Context, gate: str) -> None:
    await task.arun("book", pass_gate, gate)
    await task.arun("mail", str)


@book.undo
@abook.undo
def unbook(task: Context, gate: str) -> None:
    Path(f"{gate}.tmp").write_text(" ".join(it.name for it in task.failed_results()))
    Path(f"{gate}.tmp").rename(f"{gate}.undone")
