"""Three nodes are filled until they refuse tasks. Whatever the tasks do next, the backlog drains.

FERRY_MEMORY_MIB=512 runs this at full size, with default settings and control groups (as root).
"""

import itertools
import os
import resource
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import httpx
import pytest

from cluster import TLS, wait_until
from nodes import MIB, REPOSITORY, Nodes, noise

LIMIT = int(os.environ.get("FERRY_MEMORY_MIB", "0")) * MIB
# Few tasks fill these nodes.
SMALL = {"memory_max_bytes": str(256 * MIB), "memory_reserved_percent": "1000"}
BACKUP_OF_0_2_0 = REPOSITORY / "tests/releases/6dc1b310/waiting.ferry"
DAY_MS = 86_400_000
WAIT_FOR_ROOM = {"delay_ms": 1000, "wake": {}}
UNFINISHED = ("scheduled", "ready", "leased", "retrying")


@contextmanager
def control_group(node, size=LIMIT):
    """Yields the file of the members of a new group below that of this process."""
    own = dict(it.split(":", 2)[1:] for it in Path("/proc/self/cgroup").read_text().split())
    path, limit = own.get(""), "memory.max"
    if "memory" in own:
        path, limit = f"/memory{own['memory']}", "memory.limit_in_bytes"
    group = Path(f"/sys/fs/cgroup{path}/ferry-{os.getpid()}-{node}")
    group.mkdir()
    try:
        (group / limit).write_text(str(size))
        yield group / "cgroup.procs"
    finally:
        group.rmdir()


class Full:
    def __init__(self, nodes, groups, http):
        self.nodes, self.groups, self.http = nodes, groups, http
        self.leader, self.other, self.late = nodes.roles()
        self.keys, self.accepted, self.peak, self.pids = itertools.count(), [], 0, {}
        for node in (1, 2, 3):
            self.confine(node, nodes.pid(node))

    def confine(self, node, pid):
        self.pids[node] = pid
        if self.groups:
            self.groups[node - 1].write_text(str(pid))

    def measure(self):
        """Fails if a node has exited."""
        for pid in self.pids.values():
            status = Path(f"/proc/{pid}/status").read_text()
            self.peak = max(self.peak, int(status.split("RssAnon:")[1].split()[0]) << 10)

    def send(self, path, body, method="POST"):
        """Repeats a request like a client."""
        headers = {"Idempotency-Key": f"{next(self.keys)}k", "Ferry-Timeout-Ms": "60000"}
        for _ in range(100):
            self.measure()
            url = f"{self.nodes.url(self.leader)}/v1/{path}"
            answer = self.http.request(method, url, json=body, headers=headers)
            if answer.status_code not in (429, 503, 504):
                break
            time.sleep(0.1)
        return answer

    def must(self, path, body, method="POST"):
        answer = self.send(path, body, method)
        assert answer.is_success, answer.text
        return answer.json()

    def fill(self, **fields):
        job = {"payload": 1, "type": "mail.send", "max_attempts": 5, **fields}
        batch = {"tasks": [job] * (1000 if LIMIT else 100)}

        def is_full():
            while (answer := self.send("queues/q/tasks", batch)).is_success:
                self.accepted += [it["id"] for it in answer.json()["tasks"]]
            assert answer.json()["code"] == "memory_full"
            return min(map(self.nodes.room, self.pids)) < 2000 * len(batch["tasks"])

        while not is_full():
            pass
        assert self.accepted
        self.nodes.snapshot(self.late)
        self.nodes.kill(self.late)
        del self.pids[self.late]

    def install_snapshot(self):
        """Lets the follower replace its full state with a later one."""
        nodes, before = self.nodes, set(self.nodes.directory(self.late).glob("*/state/*"))
        nodes.purge_log(self.leader)
        nodes.purge_log(self.other)
        # The new process begins in the group of its parent.
        self.confine(self.late, nodes.process.pid)
        nodes.ferry("dev", "start", self.late, "--data-dir", nodes.data)
        self.until(lambda: nodes.is_ready(self.late))
        self.confine(self.late, nodes.pid(self.late))
        assert set(nodes.directory(self.late).glob("*/state/*")) - before

    def until(self, condition):
        for _ in range(3000):
            self.measure()
            if condition():
                return
            time.sleep(0.1)
        raise AssertionError("the cluster makes no progress")

    def work(self, end):
        """Settles all ready tasks, and returns their ids, or those of their causes."""

        def worker(number):
            ids, dequeue = [], {"max": 200, "worker": f"worker-{number}", "lease_ms": 600_000}
            while tasks := self.must("queues/q/dequeue", dequeue)["tasks"]:
                items = [{"lease": it["lease"]["id"], **end()} for it in tasks]
                settled = self.must("leases/settle", {"settle": items})["settled"]
                assert {it["status"] for it in settled} == {200}
                ids += [it.get("failed", it)["id"] for it in tasks]
            return ids

        with ThreadPoolExecutor() as pool:
            return sorted(itertools.chain(*pool.map(worker, range(2))))

    def run_all(self, end=lambda: {"action": "ack"}):
        assert self.work(end) == sorted(self.accepted)

    def change_all(self, action):
        assert self.must("tasks/change", {"action": action, "filter": {"queue": "q"}})[
            "changed"
        ] == len(self.accepted)

    def counts(self):
        return self.nodes.must(self.leader, "GET", "queues/q")["counts"]


def succeed(full):
    full.fill()
    full.run_all()
    full.install_snapshot()


def fail(full):
    def nack():
        return {"action": "nack", "delay_ms": DAY_MS, "error": noise(4000)}

    full.fill()
    full.run_all(nack)
    full.install_snapshot()
    for _ in range(4):
        full.change_all("run_now")
        full.run_all(nack)
    assert full.counts()["dead"] == len(full.accepted)


def expire(full):
    full.fill(on_failure=True)
    full.must("queues/q?retroactive_ttl=true", {"ttl_ms": 1000}, "PATCH")
    last = f"/v1/tasks/{full.accepted[-1]}"
    full.until(lambda: full.nodes.send(full.leader, "GET", last).json().get("state") != "ready")
    full.install_snapshot()
    full.run_all()


def cancel(full):
    full.fill()
    full.change_all("cancel")
    full.install_snapshot()


def get_signals(full):
    def signal(ids):
        with full.nodes.connect(full.leader) as post:
            assert all(post(f"/v1/tasks/{it}/signals", b'{"name": "go"}') == 200 for it in ids)

    full.fill()
    full.run_all(lambda: {"action": "release", "delay_ms": DAY_MS, "wake": {"signals": 1}})
    full.install_snapshot()
    with ThreadPoolExecutor(32) as pool:
        list(pool.map(signal, (full.accepted[it::32] for it in range(32))))
    full.run_all()


def call_children(full):
    def run(tasks):
        with full.nodes.connect(full.leader) as post:
            return [{"lease": it["lease"]["id"], **end(it, post)} for it in tasks]

    def end(task, post):
        if "parent" in task or "records" in task:
            ended.append(task["id"])
            return {"action": "ack"}
        child = b'{"name": "c", "queue": "q", "tasks": [{"payload": 1}]}'
        status = post(f"/v1/leases/{task['lease']['id']}/children", child, key=noise(32))
        assert status in (201, 507)
        return {"action": "release"} | (
            WAIT_FOR_ROOM if status == 507 else {"wake": {"outcomes": 1}}
        )

    full.fill()
    full.must("queues/other", {}, "PUT")
    full.install_snapshot()
    ended, dequeue = [], {"max": 1000, "lease_ms": 600_000, "wait_ms": 20_000}
    with ThreadPoolExecutor(32) as pool:
        while len(ended) < 2 * len(full.accepted):
            tasks = full.must("queues/q/dequeue", dequeue)["tasks"]
            assert tasks, f"the backlog stalls: {full.counts()}"
            ends = pool.map(run, (tasks[it::32] for it in range(32)))
            full.must("leases/settle", {"settle": list(itertools.chain(*ends))})
    assert set(ended) >= set(full.accepted)


@pytest.mark.parametrize("fate", [succeed, fail, expire, cancel, get_signals, call_children])
def test_a_full_cluster_drains(fate):
    with ExitStack() as stack:
        groups = [stack.enter_context(control_group(it)) for it in (1, 2, 3) if LIMIT]
        nodes = stack.enter_context(Nodes(log_entries_kept="0", **({} if LIMIT else SMALL)))
        full = Full(nodes, groups, stack.enter_context(httpx.Client(timeout=90, verify=TLS)))
        fate(full)
        assert not any(full.counts()[it] for it in UNFINISHED)
        assert {it: nodes.pid(it) for it in (1, 2, 3)} == full.pids
        print(f"{fate.__name__}: {len(full.accepted):,} tasks, at most {full.peak // MIB} MiB")
        # Dead tasks keep their memory.
        if LIMIT and fate is not fail:
            wait_until(lambda: full.send("queues/q/tasks", {"payload": 1}).is_success, "room")


def test_an_upgraded_cluster_reserves_as_much_as_a_new_one_and_drains(tmp_path: Path) -> None:
    def reserved(nodes: Nodes) -> float:
        return nodes.metric(1, "ferry_memory_reserved_bytes")

    batch, batches = {"tasks": [{"payload": 1, "type": "t", "on_failure": True}] * 1000}, 40
    with Nodes(1) as new:
        new.must(1, "PUT", "queues/q", {})
        before = reserved(new)
        new.must(1, "POST", "queues/q/tasks", batch)
        expected = batches * (reserved(new) - before)
    with Nodes(1, backup=BACKUP_OF_0_2_0) as upgraded:
        upgraded.must(1, "PUT", "queues/q", {})
        before = reserved(upgraded)
        for _ in range(batches):
            upgraded.must(1, "POST", "queues/q/tasks", batch)
        wait_until(lambda: reserved(upgraded) - before == expected, "the same reservation")
        backup = upgraded.ferry("backup", tmp_path / "full", "--server", upgraded.url(1))
        assert backup.returncode == 0, backup.stderr

    with Nodes(1, backup=tmp_path / "full", **SMALL) as small:
        enqueue = partial(small.send, 1, "POST", "/v1/queues/q/tasks", {"payload": 1})
        assert enqueue().json()["code"] == "memory_full"
        for _ in range(batches):
            tasks = small.must(1, "POST", "queues/q/dequeue", {"max": 1000})["tasks"]
            assert len(tasks) == 1000
            acks = [{"lease": it["lease"]["id"], "action": "ack"} for it in tasks]
            small.must(1, "POST", "leases/settle", {"settle": acks})
        wait_until(lambda: enqueue().is_success, "room")


def finish(nodes, tasks):
    """Enqueues tasks into `q`, and acks them."""
    body = {"tasks": tasks}
    wait_until(lambda: nodes.send(1, "POST", "/v1/queues/q/tasks", body).is_success, "room")
    leased = nodes.must(1, "POST", "queues/q/dequeue", {"max": len(tasks)})["tasks"]
    acks = [{"lease": it["lease"]["id"], "action": "ack", "result": 1} for it in leased]
    nodes.must(1, "POST", "leases/settle", {"settle": acks})


def with_keys(numbers):
    return [{"payload": 1, "unique": {"key": str(it), "until": 7 * DAY_MS}} for it in numbers]


def test_finished_tasks_make_room_before_new_ones_are_refused():
    with Nodes(1, **SMALL) as nodes:
        for _ in range(400):
            finish(nodes, [{"payload": 1}] * 50)
        assert nodes.get("/v1/queues/q")["counts"]["succeeded"] == 20_000
        assert 5_000 < nodes.metric(1, "ferry_archived_tasks") <= 19_900


def test_a_minority_that_is_short_of_memory_pauses_enqueues_and_evicts_nothing():
    def enqueue():
        return nodes.send(1, "POST", "/v1/queues/other/tasks", {"payload": 1}).status_code

    with Nodes(memory_reserved_percent="1000") as nodes:
        for first in range(0, 12_000, 1000):
            finish(nodes, with_keys(range(first, first + 1000)))
        nodes.kill(3)
        refused = nodes.serve(3, memory_max_bytes=2048)
        assert refused.wait(30) != 0 and "memory_max_bytes is 2048 bytes" in refused.stderr.read()
        with nodes.serve(3, **SMALL) as small:
            try:
                wait_until(lambda: enqueue() == 507, "enqueues pause")
                # Even as the leader, it decides nothing alone.
                wait_until(
                    lambda: (
                        nodes.send(1, "POST", "/v1/cluster/transfer-leader", {"to": 3}).is_success
                    ),
                    "node 3 leads",
                )
                for _ in range(20):
                    nodes.must(3, "PATCH", "queues/q", {"lease_ms": 1000})
                assert enqueue() == 507
            finally:
                small.kill()
        wait_until(lambda: enqueue() == 201, "enqueues go on")
        assert nodes.get("/v1/queues/q")["counts"]["succeeded"] == 12_000
        assert nodes.metric(1, "ferry_archived_tasks") == 0


def test_a_unique_key_outlasts_all_limits_and_new_ones_are_refused_without_room():
    def enqueue(numbers):
        return nodes.send(1, "POST", "/v1/queues/q/tasks", {"tasks": with_keys(numbers)})

    with Nodes(1, finished_tasks_max="10", idempotency_keys_max="1000", **SMALL) as nodes:
        taken = 0
        while nodes.room(1) > 150_000:
            if enqueue(range(taken, taken + 100)).is_success:
                nodes.must(
                    1, "POST", "tasks/change", {"action": "cancel", "filter": {"queue": "q"}}
                )
                taken += 100
        assert taken > 2000 and enqueue(range(taken, taken + 200)).json()["code"] == "memory_full"
        assert nodes.metric(1, "ferry_held_unique_keys") == taken - 10


def test_idle_connections_leave_files_for_the_state():
    with Nodes(1) as nodes, ExitStack() as stack:
        resource.prlimit(nodes.process.pid, resource.RLIMIT_NOFILE, (200, 200))
        nodes.kill(1)
        nodes.start(1)
        post = stack.enter_context(nodes.connect(1))
        assert post("/v1/queues/q/tasks", b'{"payload": 1}') == 201
        for _ in range(250):
            stack.enter_context(socket.create_connection(("127.0.0.1", nodes.port)))
        wait_until(lambda: "raise the limit on open files" in nodes.log(1), "a warning")
        assert post("/v1/cluster/snapshot", b"{}") == 200
