"""The tasks of `test_busy_threads.py`."""

import asyncio
import os
from pathlib import Path

from ferry_queue import App

app = App(os.environ["QUEUE"])


@app.task
async def hog(folder: Path) -> None:
    loop = asyncio.get_running_loop()
    calls = [loop.run_in_executor(None, os.open, folder / "gate", os.O_RDONLY) for _ in range(64)]
    (folder / "hog").touch()
    await asyncio.gather(*calls)


@app.task
async def ping(folder: Path) -> None:
    (folder / "ping").touch()
