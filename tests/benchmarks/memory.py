"""Fills one node with tasks, and prints their memory and the time of a restart.

For jobs, also compares the dequeue rate with that of a short queue.

scripts/bench memory [TASKS [SHAPES...]]      by default, 500000 tasks of each shape

plain, job, customer   as in `ferry bench --shape`
delayed, succeeded     jobs in these states
retrying, dead         jobs that have failed once, with an error of 3.9 KB
distinct               jobs that each have another retry policy
"""

import json
import os
import signal
import socket
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from tempfile import TemporaryDirectory

SHAPES = ["plain", "job", "delayed", "succeeded", "retrying", "dead", "customer", "distinct"]
SETTLED = ("succeeded", "retrying", "dead")
QUEUE = "/v1/queues/mail"
BATCH = 1_000
DAY_MS = 86_400_000
TIMEOUT_SECONDS = 3_600
DEQUEUE_SECONDS = 5
# Time for a started node to return the memory that it has freed.
IDLE_SECONDS = 3
JOB = (
    '"payload":1,"type":"mail.send_welcome","max_attempts":5,'
    '"retry":{"initial_ms":2000,"max_ms":%d}'
)


def task(shape: str, number: int) -> str:
    if shape == "plain":
        return '{"payload":1}'
    fields = JOB % (600_000 + (number if shape == "distinct" else 0))
    if shape == "delayed":
        fields += f',"delay_ms":{DAY_MS}'
    if shape == "customer":
        fields += f',"key":"customer-{number}","unique":{{"key":"{uuid.uuid4()}"}}'
        fields += f',"labels":{{"customer":"{number}","region":"eu"}}'
    return f"{{{fields}}}"


def ending(shape: str) -> dict[str, object]:
    if shape == "succeeded":
        return {"action": "ack"}
    nack = {"action": "nack", "error": f"no route to {uuid.uuid4()}\n" * 80}
    return nack | ({"dead": True} if shape == "dead" else {"delay_ms": DAY_MS})


class Node:
    """A cluster of one node, which can be started several times."""

    def __init__(self, folder: str, executable: str = "") -> None:
        with (
            socket.create_server(("127.0.0.1", 0)) as first,
            socket.create_server(("127.0.0.1", 0)) as second,
        ):
            http, peer = (f"127.0.0.1:{listener.getsockname()[1]}" for listener in (first, second))
        self.connection = HTTPConnection(http, timeout=TIMEOUT_SECONDS)
        self.command = [
            executable or os.environ["FERRY_BIN"],
            "serve",
            "--cluster=bench",
            "--node=1",
            f"--data-dir={folder}/data",
            f"--http-listen={http}",
            f"--peer-listen={peer}",
            f"--members=1@http://{http}@{peer}",
            "--finished-tasks-max=100000000",
            "--log=error",
        ]

    @contextmanager
    def running(self) -> Iterator[float]:
        """Yields the seconds until the node answered a read, which needs its whole log."""
        environment = {
            name: value for name, value in os.environ.items() if not name.startswith("FERRY_")
        }
        started = time.monotonic()
        with subprocess.Popen(self.command, env=environment) as process:
            self.status = Path(f"/proc/{process.pid}/status")
            try:
                while not self.is_ready():
                    if process.poll() is not None or time.monotonic() - started > TIMEOUT_SECONDS:
                        sys.exit("the node did not start")
                    time.sleep(0.02)
                yield time.monotonic() - started
            finally:
                self.connection.close()
                process.terminate()

    def is_ready(self) -> bool:
        try:
            with closing(self.connection):
                self.send("GET", "/readyz")
                self.send("GET", "/v1/queues")
        except OSError:
            return False
        return True

    def memory_bytes(self, name: str) -> int:
        return int(self.status.read_text().split(f"{name}:")[1].split()[0]) * 1_024

    def send(self, method: str, path: str, body: str = "") -> bytes:
        self.connection.request(method, path, body.encode(), {"Content-Type": "application/json"})
        response = self.connection.getresponse()
        content = response.read()
        if response.status >= 300:
            raise RefusedError(response.status, f"{method} {path}: {content.decode()}")
        return content

    def enqueue(self, shape: str, numbers: range) -> None:
        if shape in ("customer", "distinct"):
            tasks = [task(shape, number) for number in numbers]
        else:
            tasks = [task(shape, 0)] * len(numbers)
        self.send("POST", f"{QUEUE}/tasks", '{"tasks":[' + ",".join(tasks) + "]}")

    def finish(self, count: int, shape: str = "succeeded") -> int:
        """Leases and settles up to `count` tasks, and returns their number."""
        tasks = json.loads(self.send("POST", f"{QUEUE}/dequeue", json.dumps({"max": count})))[
            "tasks"
        ]
        acks = [{"lease": leased["lease"]["id"], **ending(shape)} for leased in tasks]
        if acks:
            self.send("POST", "/v1/leases/settle", json.dumps({"settle": acks}))
        return len(tasks)

    def fill(self, shape: str, tasks: int) -> None:
        self.send(
            "PUT", QUEUE, json.dumps({"result_retention_ms": DAY_MS if shape == "succeeded" else 0})
        )
        for first in range(0, tasks, BATCH):
            try:
                self.enqueue(shape, range(first, min(first + BATCH, tasks)))
            except RefusedError as error:
                if error.errno not in (429, 503, 504):
                    raise
                # A busy moment must not end a long run. The result counts only the stored tasks.
                print(error, file=sys.stderr)
                time.sleep(1)
                continue
            if shape in SETTLED:
                for _ in range(4):
                    self.finish(BATCH // 4, shape)

    def count(self, shape: str) -> int:
        state = shape if shape in SETTLED else {"delayed": "scheduled"}.get(shape, "ready")
        return int(json.loads(self.send("GET", QUEUE))["counts"][state])

    def dequeue_rate(self) -> float:
        """Returns the jobs leased and acked per second. The time to replace them does not count."""
        seconds = 0.0
        jobs = 0
        while seconds < DEQUEUE_SECONDS:
            self.enqueue("job", range(100))
            started = time.monotonic()
            jobs += self.finish(100)
            seconds += time.monotonic() - started
        return jobs / seconds


class RefusedError(OSError):
    """An error response, whose status is in `errno`."""


def measure(node: Node, shape: str, tasks: int) -> float | None:
    """Prints a row of the table. Returns the dequeue rate if the tasks are waiting jobs."""
    # The reserve for the later life of 50 million jobs would not fit into most machines.
    node.command.append("--memory-reserved-percent=0")
    with node.running():
        time.sleep(IDLE_SECONDS)
        empty = node.memory_bytes("RssAnon")
        node.fill(shape, tasks)
        filling = node.memory_bytes("VmHWM")
    with node.running() as seconds:
        time.sleep(IDLE_SECONDS)
        full = node.memory_bytes("RssAnon")
        sizes = " | ".join(
            f"{size >> 20:,}" for size in (full, filling, node.memory_bytes("VmHWM"))
        )
        stored = node.count(shape)
        print(
            f"| {shape} | {stored:,} | {(full - empty) / stored:,.0f} | {seconds:.2f} | {sizes} |",
            flush=True,
        )
        return node.dequeue_rate() if shape == "job" else None


def main(tasks: str = "500000", *shapes: str) -> None:
    if not tasks.isdecimal() or int(tasks) == 0 or set(shapes) - set(SHAPES):
        sys.exit(f"usage: scripts/bench memory [TASKS [{'|'.join(SHAPES)}...]]")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(
        "| shape | tasks | bytes each | restart, s | RssAnon, MiB "
        "| peak of filling, MiB | peak of restart, MiB |"
    )
    print("|---|" + "---:|" * 6)
    rates = ""
    for shape in shapes or SHAPES:
        with TemporaryDirectory() as folder:
            many = measure(Node(folder), shape, int(tasks))
        if many:
            with TemporaryDirectory() as folder, (node := Node(folder)).running():
                node.fill(shape, BATCH)
                few = node.dequeue_rate()
            rates += f"\ndequeue by 100: {many:,.0f} jobs/s, "
            rates += f"against {few:,.0f} with {BATCH:,} waiting: {many / few:.2f}"
    print(rates)


if __name__ == "__main__":
    main(*sys.argv[1:])
