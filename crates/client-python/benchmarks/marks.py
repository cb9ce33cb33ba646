"""The body of the job, which is the same in all systems: it notes the time of two of the jobs."""

import os
import time
from pathlib import Path

JOBS = int(os.environ["BENCH_JOBS"])
# The earlier jobs warm the worker up.
FIRST = JOBS // 10
LAST = JOBS - 1
FOLDER = Path(os.environ["BENCH_FOLDER"])


def mark(number: int) -> None:
    """Does nothing, except for the first and the last job that count."""
    if number in (FIRST, LAST):
        unfinished = FOLDER / f"{number}.new"
        unfinished.write_text(str(time.monotonic()))
        unfinished.rename(FOLDER / str(number))
