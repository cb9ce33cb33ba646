"""Finds the best rate of enqueues of three local nodes, then offers them five times as much."""

import asyncio
import json
import re
import tempfile
import time
from collections import Counter
from pathlib import Path

import httpx

from nodes import MIB, Nodes, noise, slow_disks

WARM_UP, SECONDS = 8, 15
CONNECTIONS_MAX = 4_000


class Load:
    """Sends prepared bytes, so that it needs little of the CPU time."""

    def __init__(self, url, body):
        self.port, self.idle, self.statuses = httpx.URL(url).port, [], Counter()
        self.start = time.monotonic() + WARM_UP
        self.end = self.start + SECONDS
        self.request = (
            "POST /v1/queues/q/tasks HTTP/1.1\r\nhost: 127.0.0.1\r\nprefer: return=minimal\r\n"
            f"content-type: application/json\r\ncontent-length: {len(body)}\r\n\r\n{body}"
        ).encode()

    async def send(self):
        try:
            reader, writer = (
                self.idle.pop()
                if self.idle
                else await asyncio.open_connection("127.0.0.1", self.port)
            )
            writer.write(self.request)
            head = await reader.readuntil(b"\r\n\r\n")
            await reader.readexactly(int(re.search(rb"content-length: (\d+)", head)[1]))
            self.idle.append((reader, writer))
            self.count(head.split()[1].decode())
        except (OSError, EOFError):
            self.count("closed")

    def count(self, status):
        if self.start < time.monotonic() < self.end:
            self.statuses[status] += 1

    async def callers(self, number):
        async def call():
            while time.monotonic() < self.end:
                await self.send()

        await asyncio.gather(*(call() for _ in range(number)))

    async def at_rate(self, rate):
        running, due = set(), time.monotonic()
        while (now := time.monotonic()) < self.end:
            while due < now:
                due += 1 / rate
                if len(running) == CONNECTIONS_MAX:
                    self.count("not sent")
                    continue
                running.add(task := asyncio.create_task(self.send()))
                task.add_done_callback(running.discard)
            await asyncio.sleep(0.01)


def measure(name, environment, body, how, amount):
    with Nodes(3, environment) as nodes:
        leader = nodes.roles()[0]
        load = Load(nodes.url(leader), json.dumps(body))
        asyncio.run(how(load, amount))
        rate, memory = load.statuses["201"] / SECONDS, nodes.memory(leader) // MIB
        print(f"  {name}: {rate:.0f} requests/s, {memory} MiB, {dict(load.statuses)}", flush=True)
        return rate


def compare(title, environment, body):
    print(title)
    best = max(measure(f"{it} callers", environment, body, Load.callers, it) for it in (16, 128))
    print(f"  ratio: {measure('five times', environment, body, Load.at_rate, 5 * best) / best:.2f}")


if __name__ == "__main__":
    compare("short of CPU time: 1,000 tasks per request", {}, {"tasks": [{"payload": 1}] * 1_000})
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "delay").write_text("100")
        slow = slow_disks(Path(folder))
        compare("fsyncs of 0.1 s: one task of 30 KB per request", slow, {"payload": noise(30_000)})
