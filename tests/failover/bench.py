"""The benchmarks of `scripts/bench failover`."""

import asyncio
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import defaultdict
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from http.client import HTTPConnection, HTTPException
from itertools import groupby, pairwise
from pathlib import Path
from statistics import median

import httpx

from applications import KINDS, LEASE, Application, lose_leader
from cluster import binary, wait_until
from machines import Machines
from nodes import Nodes, noise, slow_disks
from overload import Load
from restores import ferry, old_tasks, restore


def pauses(fault, failures=20):
    """One library at a time, because the programs share the cores with the nodes."""
    for _, kinds in groupby(KINDS, lambda it: (it[0], it[2])):
        with Machines() as machines:
            applications = [Application(machines, *it) for it in kinds]
            # A leader that returns sooner makes the cluster more patient.
            outages = [LEASE + 0.5] + [2] * (failures - 1)
            rounds = [lose_leader(machines, applications, fault, it) for it in outages]
        for queue, kind in rounds[0]:
            times = [it[queue, kind] for it in rounds]
            print(f"{queue:24} {kind:8} median {median(times):.2f} s, worst {max(times):.2f} s")


@contextmanager
def counting_elections(nodes):
    """Yields the leader."""
    before = nodes.must(1, "GET", "cluster")
    yield before["leader"]
    print("elections:", nodes.must(1, "GET", "cluster")["term"] - before["term"])


def write_and_read(nodes, leader, seconds):
    times, end = defaultdict(list), time.monotonic() + seconds
    while time.monotonic() < end:
        for role, node in [("leader", leader), ("follower", leader % 3 + 1)]:
            for request in [("POST", "queues/q/tasks", {"payload": 1}), ("GET", "queues/q")]:
                start = time.monotonic()
                nodes.must(node, *request)
                times[f"{request[0]} at the {role}"].append(time.monotonic() - start)
    for name, it in times.items():
        print(f"{name}: median {median(it):.3f} s, worst {max(it):.3f} s")


def distance(round_trip, seconds=600):
    with Machines(round_trip=round_trip) as nodes:
        with counting_elections(nodes) as leader:
            time.sleep(seconds / 2)
            write_and_read(nodes, leader, seconds / 2)
        with nodes.dropped(leader):
            start = time.monotonic()
            nodes.must(leader % 3 + 1, "POST", "queues/q/tasks", {"payload": 1})
            print(f"lost leader: {time.monotonic() - start:.2f} s")


def disks(seconds=600):
    with tempfile.TemporaryDirectory() as folder, Nodes(3, slow_disks(Path(folder))) as nodes:
        with counting_elections(nodes) as leader:
            Path(folder, "delay").write_text("600")
            write_and_read(nodes, leader, seconds)
        Path(folder, "delay").unlink()


@contextmanager
def busy_loops(count, seconds):
    with ExitStack() as loops:
        for _ in range(count):
            loop = subprocess.Popen(
                ["timeout", str(seconds + 60), "sh", "-c", "while :; do :; done"]
            )
            loops.callback(loops.enter_context(loop).terminate)
        yield


def busy(seconds=600):
    with Nodes() as nodes, counting_elections(nodes) as leader, busy_loops(40, seconds):
        write_and_read(nodes, leader, seconds)


def full(seconds=600):
    """64 producers and 64 workers that never pause, beside 100,000 waiting tasks."""
    with Nodes() as nodes, counting_elections(nodes) as leader:
        load = ["backlog", "--waiting=100000", "--concurrency=64", f"--seconds={seconds}"]
        subprocess.run([binary(), "bench", *load, f"--server={nodes.url(leader)}"], check=True)


def overload(seconds=600, loops=0):
    """The tasks expire, so that the memory does not end the overload."""
    with Nodes() as nodes, counting_elections(nodes) as leader, busy_loops(loops, seconds):
        load = Load(
            nodes.url(leader), json.dumps({"tasks": [{"payload": 1, "ttl_ms": 1000}] * 1000})
        )
        load.end = time.monotonic() + seconds
        asyncio.run(load.at_rate(1000))
        print(dict(load.statuses))


def idle(seconds=30):
    def usage(pid):
        threads = Path(f"/proc/{pid}/task").glob("*/schedstat")
        io = dict(it.split() for it in Path(f"/proc/{pid}/io").read_text().splitlines())
        return sum(int(it.read_text().split()[0]) for it in threads), int(io["write_bytes:"])

    with Nodes() as nodes:
        pids = [nodes.pid(it) for it in nodes.roles()]
        # `ferry dev` would keep asking the nodes for their status.
        nodes.process.send_signal(signal.SIGSTOP)
        time.sleep(15)
        before = [usage(it) for it in pids]
        time.sleep(seconds)
        for old, new in zip(before, map(usage, pids), strict=True):
            print(
                f"{(new[0] - old[0]) / seconds / 1e7:.2f} % of a core, {new[1] - old[1]} B written"
            )
        nodes.process.send_signal(signal.SIGCONT)


def returns(rounds=10):
    """Kills and starts the leader under 16 producers and 16 workers."""

    def repeat(step):
        node = 0
        while not is_over.is_set():
            node = node % 3 + 1
            with (
                suppress(OSError, HTTPException),
                closing(HTTPConnection("127.0.0.1", httpx.URL(nodes.url(node)).port)) as connection,
            ):
                while not is_over.is_set():
                    step(connection)

    def post(connection, path, body):
        connection.request(
            "POST", f"/v1/{path}", json.dumps(body), {"content-type": "application/json"}
        )
        return json.load(connection.getresponse())

    def produce(connection):
        if "tasks" in post(connection, "queues/q/tasks", batch):
            times.append(time.monotonic())

    def work(connection):
        tasks = post(connection, "queues/q/dequeue", {"max": 10, "wait_ms": 200}).get("tasks", [])
        acks = [{"lease": it["lease"]["id"], "action": "ack"} for it in tasks]
        post(connection, "leases/settle", {"settle": acks})

    def sync():
        """Shows the pauses of the disk that the nodes share."""
        with tempfile.TemporaryFile() as file:
            while not is_over.wait(0.005):
                os.pwrite(file.fileno(), b"x", 0)
                os.fdatasync(file.fileno())
                syncs.append(time.monotonic())

    def pause(action):
        starts = [(it, len(it) - 1) for it in (times, syncs)]
        action()
        time.sleep(2)
        gaps = (max(b - a for a, b in pairwise(it[first:])) * 1000 for it, first in starts)
        return "{:3.0f} ms (disk {:3.0f})".format(*gaps)

    times, syncs, is_over = [time.monotonic()], [time.monotonic()], threading.Event()
    batch = {"tasks": [{"payload": noise(1000)} for _ in range(10)]}
    threading.Thread(target=sync, daemon=True).start()
    with Nodes() as nodes:
        for step in [produce, work] * 16:
            threading.Thread(target=repeat, args=[step], daemon=True).start()
        for _ in range(rounds):
            calm, leader = pause(list), nodes.roles()[0]
            kill, start = (pause(partial(it, leader)) for it in (nodes.kill, nodes.start))
            print(f"no fault {calm}, kill {kill}, return {start}; {10 * len(times)} tasks")
        is_over.set()


def slow_restore(tasks=2_000_000, seconds=120):
    """Restores a backup over a link on which the snapshots for two nodes need that long."""
    payloads = [f"{number} {os.urandom(8).hex()}" for number in range(tasks)]
    with Machines(starts=False) as nodes:
        size = restore(nodes, payloads)
        bits, start = 2 * 8 * size // seconds, time.monotonic()
        print(f"{tasks} tasks, a snapshot of {size / 1e6:.0f} MB, {bits / 1e6:.1f} Mbit/s")
        for node in nodes.nodes:
            nodes.start(node, bits)
        wait_until(lambda: nodes.can_write(1), "writes work", 3 * seconds)
        print(f"first write after {time.monotonic() - start:.0f} s")
        wait_until(lambda: all(old_tasks(nodes, it) for it in nodes.nodes), "copies", 3 * seconds)
        print(f"three copies after {time.monotonic() - start:.0f} s")
        print("transfers:", nodes.logs().count("receiving a snapshot"))
        for node in nodes.nodes[1:]:
            nodes.processes[node].terminate()
            nodes.processes[node].wait()
            lines = ferry("export", "old", f"--from={nodes.folder}/node-{node}/data").splitlines()
            found = [it["task"]["payload"] for it in map(json.loads, lines) if "task" in it]
            print(f"node {node} has exactly the payloads: {sorted(found) == sorted(payloads)}")


BENCHMARKS = {
    **{it: partial(pauses, it) for it in ("frozen", "dropped")},
    **{f"{it}ms": partial(distance, it / 1000) for it in (40, 150)},
    **{it.__name__: it for it in (full, overload, busy, disks, idle)},
    "return": returns,
    "restore": slow_restore,
}

if __name__ == "__main__":
    match sys.argv[1:]:
        case [name, *size] if name in BENCHMARKS:
            BENCHMARKS[name](*map(int, size))
        case _:
            sys.exit(f"usage: scripts/bench failover {'|'.join(BENCHMARKS)} [NUMBER]")
