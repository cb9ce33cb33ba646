"""Fills the archive of one node, and measures it at a tenth of the tasks and with all of them.

scripts/bench archive [TASKS]      by default 20000000, which need 10 GB of disk
"""

import base64
import copy
import json
import random
import signal
import sys
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from http.client import HTTPConnection
from pathlib import Path
from statistics import quantiles
from tempfile import TemporaryDirectory

from memory import BATCH, DAY_MS, IDLE_SECONDS, QUEUE, Node

CLIENTS = 3
CUSTOMERS = 100_000
ENQUEUE_SECONDS = 10


def task(number: int) -> str:
    payload = base64.b64encode(random.randbytes(192)).decode()[:254]
    kind = "mail.rare" if number % 100_003 == 0 else f"mail.kind{number % 10}"
    return f'{{"payload":"{payload}","type":"{kind}","labels":{{"to":"{number % CUSTOMERS}"}}}}'


def fill(node: Node, numbers: range, times: list[float]) -> None:
    """Appends the time at which each batch has ended."""

    def run(firsts: range) -> None:
        own = copy.copy(node)
        own.connection = HTTPConnection(node.connection.host, node.connection.port)
        for first in firsts:
            tasks = ",".join(map(task, range(first, first + BATCH)))
            own.send("POST", f"{QUEUE}/tasks", f'{{"tasks":[{tasks}]}}')
            left = BATCH
            while left:
                left -= own.finish(left)
            times.append(time.time())

    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(run, (numbers[::BATCH][it::CLIENTS] for it in range(CLIENTS))))


def read_ms(node: Node, path: str) -> float:
    """Follows empty pages, as clients do."""
    started, token = time.monotonic(), ""
    while (page := json.loads(node.send("GET", path + token))).get("tasks") == []:
        if "next_page_token" not in page:
            break
        token = f"&page_token={page['next_page_token']}"
    return (time.monotonic() - started) * 1_000


def p99(values: Iterable[float]) -> float:
    return quantiles(values, n=100)[-1]


def measure(node: Node, state: Path, times: list[float]) -> dict[str, float]:
    with node.running() as seconds:
        time.sleep(IDLE_SECONDS)
        row = {"restart, s": seconds, "memory, MiB": node.memory_bytes("RssAnon") / 2**20}
        if not times:
            return row
        count = node.count("succeeded")
        row["disk for a task, bytes"] = (
            sum(it.stat().st_size for it in state.rglob("*.sst")) / count
        )
        ids = (random.randint(1, count) for _ in range(3_000))
        row["by id, p99 ms"] = p99(read_ms(node, f"/v1/tasks/t{it}") for it in ids)
        moments = [datetime.fromtimestamp(it, UTC) for it in random.choices(times[:-9], k=20)]
        for name, queries in {
            "label": [f"labels=to={random.randrange(CUSTOMERS)}" for _ in range(20)],
            "type": ["type=mail.rare", *(f"type=mail.kind{it}" for it in range(10))],
            "time": [f"since={it:%FT%T.%f}Z" for it in moments],
        }.items():
            slowest = max(read_ms(node, f"/v1/tasks?{it}") for it in queries)
            row[f"first page by {name}, slowest ms"] = slowest
        row["memory after the reads, MiB"] = node.memory_bytes("RssAnon") / 2**20
        return row


def enqueue_p99_ms(node: Node) -> float:
    waits, end = [], time.monotonic() + ENQUEUE_SECONDS
    while (started := time.monotonic()) < end:
        node.send("POST", "/v1/queues/other/tasks", task(0))
        waits.append((time.monotonic() - started) * 1_000)
    return p99(waits)


def expire(node: Node, times: list[float]) -> str:
    """Ends the retention of a thirtieth of the tasks."""
    with node.running():
        usual, before = enqueue_p99_ms(node), node.count("succeeded")
        retention = {"result_retention_ms": int((time.time() - times[len(times) // 30]) * 1_000)}
        node.send("PUT", f"{QUEUE}?force=true", json.dumps(retention))
        busy = enqueue_p99_ms(node)
        ended = before - node.count("succeeded")
    return f"enqueue, p99: {usual:.2f} ms, and {busy:.2f} ms while {ended:,} tasks expire"


def main(tasks: str = "20000000") -> None:
    if not tasks.isdecimal() or int(tasks) == 0 or int(tasks) % 100_000:
        sys.exit("usage: scripts/bench archive [TASKS], with a multiple of 100000")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    times: list[float] = []
    with TemporaryDirectory() as folder:
        node = Node(folder)
        for count in (0, int(tasks) // 10, int(tasks)):
            with node.running():
                node.send("PUT", QUEUE, json.dumps({"result_retention_ms": 30 * DAY_MS}))
                fill(node, range(len(times) * BATCH, count), times)
            row = measure(node, Path(folder, "data/group-1/state"), times)
            print(f"{count:,} tasks", *(f"  {k}: {v:,.2f}" for k, v in row.items()), sep="\n")
            sys.stdout.flush()
        print(expire(node, times))


if __name__ == "__main__":
    main(*sys.argv[1:])
