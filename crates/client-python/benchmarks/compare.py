"""Compares Ferry with Celery, Dramatiq and Taskiq, and prints a table. See `scripts/bench python`.

In each case, one producer thread enqueues empty jobs. Then one worker runs them.
"""

import argparse
import contextlib
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from cluster import Cluster

HERE = Path(__file__).parent
REDIS_PORT = 7629
TIMEOUT = 120.0
FERRY = "ferry_queue with_ferry --log-level warning"
# The name of each case, its producer, and the arguments of `python -m` for its worker.
CASES = [
    ("Ferry, 10 threads", "with_ferry:produce", f"{FERRY} --slots 10"),
    (
        "Ferry, futures, 10 threads, time limit",
        "with_ferry:produce_with_futures",
        f"{FERRY} --slots 10",
    ),
    (
        "Ferry, bulk, 10 coroutines",
        "with_ferry:produce_async_jobs",
        f"{FERRY} --slots 10 --mode asyncio",
    ),
    (
        "Ferry, bulk, 2 processes",
        "with_ferry:produce_in_bulk",
        f"{FERRY} --slots 2 --mode processes",
    ),
    (
        "Ferry, bulk, 2 processes, prefetch 0",
        "with_ferry:produce_in_bulk",
        f"{FERRY} --slots 2 --mode processes --prefetch 0",
    ),
    ("Ferry, `DistributedQueue.put`", "with_ferry:put", ""),
    ("Ferry through `http.client`", "with_ferry:post", ""),
    ("Celery, 2 processes", "with_celery:produce", "celery -A with_celery worker -c 2"),
    (
        "Celery, 2 processes, prefetch 100",
        "with_celery:produce",
        "celery -A with_celery worker -c 2 --prefetch-multiplier 50",
    ),
    ("Dramatiq, 10 threads", "with_dramatiq:produce", "dramatiq with_dramatiq -p 1 -t 10"),
    (
        "Taskiq, 10 coroutines",
        "with_taskiq:produce",
        "taskiq worker with_taskiq:broker --workers 1 --max-async-tasks 10 --log-level WARNING",
    ),
]


@contextlib.contextmanager
def running(command: list[str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a program until the end of the block, and then kills it with its children."""
    with log.open("wb") as output:
        process = subprocess.Popen(
            command, cwd=HERE, stdout=output, stderr=output, start_new_session=True
        )
    try:
        yield process
    finally:
        process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(5)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def wait_for(file: Path, text: str, process: subprocess.Popen[bytes], log: Path) -> None:
    """Waits until a process has written a text to a file."""
    deadline = time.monotonic() + TIMEOUT
    while not (file.exists() and text in file.read_text()):
        if process.poll() is not None or time.monotonic() > deadline:
            sys.exit(f"{process.args} has failed:\n{log.read_text()}")
        time.sleep(0.05)


def measure(producer: str, worker: str, jobs: int, folder: Path) -> dict[str, float]:
    """Runs one case on a new queue."""
    folder.mkdir()
    os.environ.update(BENCH_JOBS=str(jobs), BENCH_FOLDER=str(folder), BENCH_QUEUE=folder.name)
    command = [sys.executable, "produce.py", producer]
    result: dict[str, float] = json.loads(subprocess.check_output(command, cwd=HERE))
    if worker:
        first, last, log = folder / str(jobs // 10), folder / str(jobs - 1), folder / "log"
        with running([sys.executable, "-m", *worker.split()], log) as process:
            wait_for(last, ".", process, log)
        seconds = float(last.read_text()) - float(first.read_text())
        result["jobs"] = (int(last.name) - int(first.name)) / seconds
    return result


def main() -> None:
    """Starts the servers, and runs all cases in each round."""
    parser = argparse.ArgumentParser(prog="scripts/bench python")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--jobs", type=int, default=10_000)
    parser.add_argument("--only", default="", metavar="REGEX", help="run the rows that match")
    options = parser.parse_args()
    cases = [case for case in CASES if re.search(options.only, case[0])]
    if not cases:
        parser.error(f"no row has {options.only!r} in its name")
    results: dict[tuple[str, str], list[float]] = defaultdict(list)
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        cluster = stack.enter_context(Cluster())
        redis = ["redis-server", "--bind", "127.0.0.1", "--port", str(REDIS_PORT), "--save", ""]
        log = folder / "redis.log"
        wait_for(log, "Ready to accept", stack.enter_context(running(redis, log)), log)
        os.environ.update(
            FERRY_SERVER=",".join(cluster.servers),
            BENCH_LEADER=cluster.url(cluster.get("/v1/cluster")["leader"]),
            BENCH_REDIS=f"redis://127.0.0.1:{REDIS_PORT}",
        )
        for round_number in range(options.rounds):
            for case, (name, producer, worker) in enumerate(cases):
                result = measure(producer, worker, options.jobs, folder / f"q{round_number}_{case}")
                print(name, {key: round(value) for key, value in result.items()}, file=sys.stderr)
                for key, value in result.items():
                    results[name, key].append(value)
    print("| | enqueues/s | producer CPU us per job | jobs/s |\n|---|---:|---:|---:|")
    for name, _, _ in cases:
        values = [results[name, key] for key in ("rate", "cpu", "jobs")]
        cells = [f"{statistics.median(each):,.0f}" if each else "" for each in values]
        print(f"| {name} | {' | '.join(cells)} |")


if __name__ == "__main__":
    main()
