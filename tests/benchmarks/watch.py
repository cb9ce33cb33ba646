"""Measures what watchers and the figures by type cost on three nodes.

scripts/bench watch [PARTS...]      by default, all

watchers   memory and throughput with and without 5,000 watchers of different running jobs
latency    the time from `emit` in Python to a reader at each node, beside a reader that stalls
types      the memory of a node after a million tasks of one type, and of a million types
"""

import json
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median, quantiles
from tempfile import TemporaryDirectory
from typing import Any

import httpx

from cluster import Cluster, binary
from ferry_queue import App, Context
from memory import BATCH, QUEUE, Node

WATCHERS = 5_000
ROUNDS = 5
TYPES = 1_000_000
CHUNKS = 1_000
app = App()


@app.task(name="stream")
def stream(task: Context) -> None:
    time.sleep(1)
    for _ in range(CHUNKS):
        task.emit([time.time(), "x" * 10_000])
        time.sleep(0.02)


def post(cluster: Cluster, path: str, body: object) -> Any:
    return httpx.post(cluster.url(1) + path, json=body, timeout=60).raise_for_status().json()


@contextmanager
def watching(cluster: Cluster, tasks: list[str]) -> Iterator[None]:
    """Reads only the beginning of each stream."""
    with ExitStack() as stack:
        for number, task in enumerate(tasks):
            url = httpx.URL(cluster.url(1 + number % 3))
            connection = stack.enter_context(socket.create_connection((url.host, url.port)))
            request = f"GET /v1/tasks/{task}/watch HTTP/1.1\r\nhost: localhost\r\n\r\n"
            connection.sendall(request.encode())
            assert connection.recv(4096).startswith(b"HTTP/1.1 200")
        yield


def memory_bytes(cluster: Cluster) -> int:
    texts = [Path(f"/proc/{cluster.pid(node)}/status").read_text() for node in (1, 2, 3)]
    return sum(int(it.split("RssAnon:")[1].split()[0]) * 1024 for it in texts)


def rate(cluster: Cluster, *scenario: str) -> float:
    server = f"--server={','.join(cluster.servers)}"
    command = [binary(), "bench", *scenario, "--seconds=3", "--warmup=0.5", "--json", server]
    report = subprocess.run(command, check=True, capture_output=True).stdout
    return json.loads(report)["measurements"][0]["rate"]


def watchers() -> None:
    with Cluster() as cluster:
        tasks = []
        while len(tasks) < WATCHERS:
            post(cluster, f"{QUEUE}/tasks", {"tasks": [{"payload": 1}] * BATCH})
            leased = post(cluster, f"{QUEUE}/dequeue", {"max": BATCH, "lease_ms": 3_600_000})
            tasks += [it["id"] for it in leased["tasks"]]
        before = memory_bytes(cluster)
        with watching(cluster, tasks):
            print(f"{(memory_bytes(cluster) - before) / WATCHERS / 1000:.1f} KB per watcher")
        ratios = []
        for number in range(ROUNDS):
            rates = {}
            for count in (0, WATCHERS)[:: -1 if number % 2 else 1]:
                with watching(cluster, tasks[:count]):
                    rates[count] = rate(cluster, "enqueue", "--concurrency=64")
            ratios.append(rates[WATCHERS] / rates[0])
        spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
        print(f"enqueue: {median(ratios):.2f} of the rate without watchers ({spread})")


def latency() -> None:
    def delays(url: str, job: str) -> list[float]:
        updates = App(servers=url).job(job).watch()
        return [time.time() - it.chunk.value[0] for it in updates if it.chunk]

    with Cluster() as cluster, ThreadPoolExecutor() as pool:
        job = App(servers=cluster.servers).named("stream").enqueue().id
        command = [sys.executable, "-B", "-m", "ferry_queue", "watch"]
        variables = {"FERRY_SERVER": ",".join(cluster.servers), "PYTHONPATH": ":".join(sys.path)}
        with subprocess.Popen(command, env=variables, stderr=subprocess.DEVNULL) as worker:
            try:
                with watching(cluster, [job] * 3):
                    lists = list(pool.map(delays, cluster.servers, [job] * 3))
            finally:
                worker.terminate()
    assert [len(it) for it in lists] == [CHUNKS] * 3
    cuts = quantiles([delay * 1000 for it in lists for delay in it], n=100)
    print(f"a chunk takes {cuts[49]:.0f} ms at the median, and {cuts[98]:.0f} ms at p99")


def types() -> None:
    def memory_after(different: int) -> int:
        with TemporaryDirectory() as folder, (node := Node(folder)).running():
            node.send("PUT", QUEUE, '{"result_retention_ms": 0}')
            for first in range(0, TYPES, BATCH):
                numbers = range(first, first + BATCH)
                tasks = [{"payload": 1, "type": f"type-{it % different:07}"} for it in numbers]
                node.send("POST", f"{QUEUE}/tasks", json.dumps({"tasks": tasks}))
                assert node.finish(BATCH) == BATCH
            time.sleep(12)
            return node.memory_bytes("RssAnon")

    one, many = memory_after(1), memory_after(TYPES)
    print(f"a node has {one / 1e6:.0f} MB after one type, and {many / 1e6:.0f} MB after a million")


if __name__ == "__main__":
    parts = {it.__name__: it for it in (watchers, latency, types)}
    for name in sys.argv[1:] or parts:
        parts[name]()
