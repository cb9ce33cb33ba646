"""A cluster on small disks lives through many days. FERRY_DAYS=365 makes it a year."""

import os
from pathlib import Path

from chart import draw
from cluster import binary, wait_until
from nodes import MIB, Nodes, needs_mounts, noise, preload

DAYS = int(os.environ.get("FERRY_DAYS", "35" if "FERRY_TEST_ONCE" in os.environ else "42"))
DAY_MS = 86_400_000
# The manual promises a state below twice its live bytes plus this.
STATE_CONSTANT = 128 * MIB


class Year:
    def __init__(self, nodes, scratch):
        self.nodes, self.scratch = nodes, scratch
        self.up, self.calls, self.unfinished, self.dead = [1, 2, 3], 0, {}, 0

    def call(self, method, path, body=None):
        self.calls += 1
        return self.nodes.must(self.up[self.calls % len(self.up)], method, path, body)

    def begin_day(self, day):
        (self.scratch / "next").write_text(str(day * 86_400))
        (self.scratch / "next").replace(self.scratch / "shift")
        self.call("POST", "cluster/set-time", {"node": self.up[0]})

    def produce(self, queue, day, batches):
        for _ in range(batches):
            tasks = [
                {"payload": noise(1_000), "delay_ms": 30 * DAY_MS * (at % 100 == 0)}
                for at in range(500)
            ]
            added = self.call("POST", f"queues/{queue}/tasks", {"tasks": tasks})["tasks"]
            self.unfinished |= {
                it["id"]: (queue, day, task["payload"])
                for it, task in zip(added, tasks, strict=True)
            }

    def work(self, queue):
        worker = f"worker-{self.calls}"
        self.call(
            "PUT", f"workers/{worker}", {"queues": [queue], "slots": 500, "session_ms": 600_000}
        )
        while tasks := self.call("POST", f"queues/{queue}/dequeue", {"max": 500, "worker": worker})[
            "tasks"
        ]:
            assert all(self.unfinished.pop(it["id"])[2] == it["payload"] for it in tasks)
            settle = [{"lease": it["lease"]["id"], "action": "ack"} for it in tasks]
            settle[0]["result"] = noise(200_000)
            if queue == "main" and len(settle) > 1:
                settle[-1] |= {"action": "nack", "dead": True, "error": "boom"}
                self.dead += 1
            self.call("POST", "leases/settle", {"settle": settle})
        # The worker vanishes. Sessions do not follow the shifted clock.
        self.call("PUT", f"workers/{worker}", {"queues": [queue], "session_ms": 1_000})

    def live(self, day):
        self.begin_day(day)
        for queue, batches in ("main", 1), (f"day-{day}", 1), ("main", 24 if day % 7 == 0 else 6):
            self.produce(queue, day, batches)
            self.work(queue)
        self.call("DELETE", f"queues/day-{day}?force=true")
        self.unfinished = {task: it for task, it in self.unfinished.items() if it[0] == "main"}
        assert min(it[1] for it in self.unfinished.values()) >= day - 31
        # Node 1 is never restarted, so that a leak shows.
        if day % 90 == 20:
            self.nodes.kill(self.up.pop())
        elif day % 90 == 27:
            self.nodes.start(3)
            self.up.append(3)
        elif day % 15 == 0:
            self.nodes.kill(2)
            self.nodes.start(2)

    def back_up(self):
        """Returns the size of the backup, which is a lower bound for the live bytes."""
        return len(self.nodes.send(1, "GET", "/v1/cluster/backup").raise_for_status().content)

    def measure(self, node):
        nodes = self.nodes
        disk = os.statvfs(nodes.directory(node))
        return {
            "disk, MiB": (disk.f_blocks - disk.f_bfree) * disk.f_frsize / MIB,
            "state and snapshot, MiB": nodes.state_bytes(node) / MIB,
            "memory, MiB": nodes.memory(node) / MIB,
            "files": disk.f_files - disk.f_ffree,
            "descriptors": len(list(Path(f"/proc/{nodes.pid(node)}/fd").iterdir())),
        }


@needs_mounts
def test_nothing_grows_but_the_tasks_that_are_kept(tmp_path):
    clock = preload("crates/prove/src/local/clock.c", tmp_path) | {
        "CLOCK_ERROR_FILE": str(tmp_path / "shift")
    }
    samples, picture = {1: {}, 2: {}, 3: {}}, Path(binary()).with_name("year.svg")
    # A real year has enough entries to fill the table of events at its default size.
    with Nodes(3, clock, events_max="1000") as nodes, nodes.on_small_disks(768 * MIB):
        year = Year(nodes, tmp_path)
        year.call("PUT", "queues/main", {})
        for day in range(1, DAYS + 1):
            year.live(day)
            for node in year.up:
                samples[node][day] = year.measure(node)
            if day % 7 == 0:
                draw(samples, picture)
                live = year.back_up()
                print(day, live // MIB, [round(it) for it in samples[1][day].values()])
                wait_until(
                    lambda live=live: (
                        max(map(nodes.state_bytes, year.up)) < 2 * live + STATE_CONSTANT
                    ),
                    "a small state",
                )
        assert year.call("GET", "queues/main")["counts"]["dead"] == year.dead
        wait_until(
            lambda: not any(it["registered"] for it in year.call("GET", "workers")["workers"]),
            "the sessions end",
        )
    draw(samples, picture)
    print(f"{year.calls} calls; see {picture}")
    for name, slack in ("memory, MiB", 96), ("files", 120), ("descriptors", 60):
        values = [it[name] for it in samples[1].values()]
        assert max(values[DAYS // 2 :]) < max(values[: DAYS // 2]) + slack, name
