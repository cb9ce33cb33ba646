"""Producers, workers and callers of `result()` in each library, and the pauses that they see."""

import os
import subprocess
import threading
import time
from collections import Counter
from contextlib import suppress
from itertools import pairwise

from cluster import wait_until
from conftest import HERE, PROGRAMS

LEASE = 5
INTERVAL = 0.02
# The library, the policy of its queue, and the variables of its programs.
KINDS = [(library, policy, {}) for library in PROGRAMS for policy in ("pull", "least_loaded")]
KINDS.append(("python", "pull", {"ASYNC": "1"}))


class Program:
    """A process, and its lines with their times. It makes the `repeated` call again and again."""

    def __init__(self, process, repeated=None):
        self.process, self.lines = process, []
        threading.Thread(target=self.read, args=[repeated], daemon=True).start()
        if repeated:
            self.call(repeated)

    def read(self, repeated):
        # The pipes are closed at the end.
        with suppress(OSError, ValueError):
            for line in self.process.stdout:
                self.lines.append((time.monotonic(), line.strip()))
                if repeated:
                    time.sleep(INTERVAL)
                    self.call(repeated)

    def call(self, name):
        os.write(self.process.stdin.fileno(), f"{name}\n".encode())

    def times(self, start):
        return [at for at, line in self.lines if f"{line} ".startswith(f"{start} ")]

    def until(self, start, after=0):
        wait_until(
            lambda: max(self.times(start), default=0) > after, f"{self.process.args}: {start}"
        )
        return self.times(start)

    def pause(self, word, start, end):
        gaps = pairwise(self.until(word, end))
        return max(after - before for before, after in gaps if after > start and before < end)


class Application:
    def __init__(self, machines, library, policy, variables):
        self.machines = machines
        self.queue = f"{'asyncio' if variables else library}-{policy}"
        settings = {"assign": policy, "lease_ms": LEASE * 1000}
        machines.must(1, "PUT", f"queues/{self.queue}", settings)
        names = {"QUEUE": self.queue, "NAME": self.queue}
        options = {
            "cwd": HERE,
            "stderr": subprocess.DEVNULL,
            "env": os.environ | machines.environment | variables | names,
        }
        self.worker = Program(machines.spawn([*PROGRAMS[library], "work", "8"], **options))
        self.producer = Program(
            machines.spawn([*PROGRAMS[library], "listen"], **options), "enqueue"
        )
        self.caller = Program(machines.spawn([*PROGRAMS[library], "listen"], **options))

    def start_job(self, gate):
        """Returns the id of a job that runs until a file exists."""
        job = {"type": "obey", "payload": {"do": "wait", "text": str(gate)}}
        task = self.machines.must(1, "POST", f"queues/{self.queue}/tasks", job)["id"]
        self.worker.until(f"started {task}")
        return task

    def follow_leader(self):
        """The first write finds the leader, and the second is sent to it."""
        for _ in range(2):
            now = time.monotonic()
            self.caller.call("enqueue")
            self.caller.until("done:", now)

    def check(self):
        """No call has failed, and each confirmed job has started once."""
        calls = [line.split() for _, line in self.producer.lines + self.caller.lines]
        assert not [it for it in calls if it[0] != "done:"]
        expected = {f"started {task}" for _, task in calls}
        wait_until(lambda: expected <= {it for _, it in self.worker.lines}, "all jobs start")
        assert max(Counter(it for _, it in self.worker.lines).values()) == 1, self.queue


def lose_leader(machines, applications, fault, seconds=LEASE + 0.5):
    """Loses the leader, by default for longer than a lease. Returns the pauses."""
    early, late = (machines.folder / f"{it}-{time.monotonic()}" for it in ("early", "late"))
    for it in applications:
        it.follow_leader()
    awaited = {it: it.start_job(early) for it in applications}
    for it in applications:
        it.caller.call(awaited[it])
        it.producer.until("done:")
    lasting = {it: it.start_job(late) for it in applications}
    with getattr(machines, fault)(machines.status()["leader"]):
        start = time.monotonic()
        early.touch()
        time.sleep(seconds)
    wait_until(machines.is_whole, "the node is back")
    late.touch()
    end, pauses = time.monotonic(), {}
    for it in applications:
        pauses[it.queue, "enqueue"] = it.producer.pause("done:", start, end)
        pauses[it.queue, "start"] = it.worker.pause("started", start, end)
        pauses[it.queue, "result"] = it.caller.until(f"done: {awaited[it]}")[0] - start
        it.worker.until(f"ended {lasting[it]}")
        it.check()
    return pauses
