"""However a disk fills up, deleting tasks makes room."""

import os
import re
import shutil
import time
from contextlib import suppress

import pytest

from cluster import wait_until
from nodes import MIB, Nodes, needs_mounts, noise, slow_disks, small_disk

DISK = int(os.environ.get("FERRY_DISK_MIB", "192")) * MIB
MINIMUM = {"disk_free_min_bytes": str(DISK // 4)}
SURVIVOR = {"payload": "rare", "delay_ms": 30 * 86_400_000}


def kinds(*steps):
    """The first two ways to fill a disk, and the others as repetitions."""
    return pytest.mark.parametrize("step", steps[: 2 if "FERRY_TEST_ONCE" in os.environ else None])


class Refused(Exception):
    pass


def post(nodes, path, body):
    answer = nodes.send(1, "POST", f"/v1/{path}", body)
    if answer.status_code in (429, 507):
        raise Refused(answer.text)
    return answer.raise_for_status().json()


def settle(nodes, **fields):
    tasks = post(
        nodes,
        "queues/big/dequeue",
        {"max": 50 if "result" not in fields else 5, "lease_ms": 3_600_000},
    )["tasks"]
    assert tasks
    post(
        nodes,
        "leases/settle",
        {
            "settle": [
                {"lease": it["lease"]["id"], **{name: make() for name, make in fields.items()}}
                for it in tasks
            ]
        },
    )


def payloads(nodes):
    post(nodes, "queues/big/tasks", {"tasks": [{"payload": noise(20_000)} for _ in range(50)]})
    post(nodes, "queues/later/tasks", SURVIVOR)


def results(nodes):
    settle(nodes, action=lambda: "ack", result=lambda: noise(200_000))


def reports(nodes):
    settle(nodes, action=lambda: "extend", report=lambda: {"log": [noise(500) for _ in range(16)]})


def records(nodes):
    settle(nodes, action=lambda: "extend", records=lambda: [{"name": "a", "value": noise(20_000)}])


def dead_tasks(nodes):
    payloads(nodes)
    settle(nodes, action=lambda: "nack", dead=lambda: True, error=lambda: noise(1_000))


def fill_for_good(nodes, step):
    """Writes until the nodes have freed what they can, and still refuse."""
    accepted = time.monotonic()
    while time.monotonic() < accepted + 11:
        try:
            step(nodes)
            accepted = time.monotonic()
        except Refused:
            time.sleep(0.2)


def delete_and_recover(nodes):
    start = time.monotonic()
    nodes.must(1, "DELETE", "queues/big?force=true")
    wait_until(
        lambda: nodes.send(1, "POST", "/v1/queues/new/tasks", SURVIVOR).is_success, "enqueues work"
    )
    print(f"enqueues work after {time.monotonic() - start:.1f} s")


@needs_mounts
@kinds(payloads, results, reports, records, dead_tasks)
def test_requests_fill_no_disk_and_a_deletion_ends_the_shortage(step):
    with Nodes(**MINIMUM) as nodes, nodes.on_small_disks(DISK):
        pids = [nodes.pid(node) for node in (1, 2, 3)]
        post(nodes, "queues/later/tasks", SURVIVOR)
        for _ in range(DISK // (7 * MIB) if step in (results, reports, records) else 0):
            post(nodes, "queues/big/tasks", {"tasks": [{"payload": 1}] * 1_000})
        fill_for_good(nodes, step)
        free = shutil.disk_usage(nodes.directory(1)).free
        print(f"{nodes.state_bytes(1) // MIB} MiB of state, {free // MIB} MiB free")
        assert nodes.state_bytes(1) > DISK // 4
        survivors = nodes.must(1, "GET", "tasks?queue=later&limit=1000")["tasks"]
        delete_and_recover(nodes)
        assert [nodes.pid(node) for node in (1, 2, 3)] == pids
        for node in (1, 2, 3):
            wait_until(lambda node=node: nodes.state_bytes(node) < 64 * MIB, "a small state")
        assert nodes.must(1, "GET", "tasks?queue=later&limit=1000")["tasks"] == survivors


@pytest.fixture
def node(tmp_path):
    with Nodes(1, slow_disks(tmp_path), **MINIMUM) as nodes, nodes.on_small_disks(DISK):
        yield nodes
        assert "No space left" not in nodes.log(1)


def free_bytes(nodes):
    found = re.search(
        r"has (\d+) bytes", nodes.send(1, "POST", "/v1/queues/new/tasks", SURVIVOR).text
    )
    return int(found[1]) if found else DISK


def leave_only(nodes, size):
    """Lets foreign files take the rest of the disk, also what the node frees by itself."""
    for left in DISK // 8, size:
        with (nodes.directory(1) / f"foreign-{left}").open("w") as file:
            os.posix_fallocate(file.fileno(), 0, max(1, shutil.disk_usage(file.name).free - left))
        wait_until(lambda left=left: free_bytes(nodes) < left + MIB, "the node notices")
        wait_until(
            lambda: len(list(nodes.directory(1).glob("*/log/segments/*"))) == 1, "a short log"
        )


def tiny_tasks(nodes):
    post(nodes, "queues/big/tasks", {"tasks": [{"payload": noise(300)} for _ in range(1_000)]})


def beside_a_third_that_stays(nodes):
    for queue in "big", "big", "kept":
        post(nodes, f"queues/{queue}/tasks", {"payload": noise(400_000)})


def beside_compressible_tasks(nodes):
    post(nodes, "queues/big/tasks", {"payload": noise(900_000)})
    post(nodes, "queues/kept/tasks", {"tasks": [{"payload": "text " * 9_000}] * 20})


def large_rows(nodes, **fields):
    tasks = [{"payload": 1, "labels": {it: noise(200) for it in "abcdefgh"}} for _ in range(500)]
    post(nodes, "queues/big/tasks", {"tasks": [it | fields for it in tasks]})


@needs_mounts
@kinds(beside_a_third_that_stays, beside_compressible_tasks, payloads, tiny_tasks)
def test_a_deletion_makes_room_beside_a_foreign_file(node, step):
    fill_for_good(node, step)
    leave_only(node, MIB)
    delete_and_recover(node)


@needs_mounts
def test_all_tasks_of_a_full_disk_can_expire_at_once(node):
    end = time.monotonic() + 30
    while (left := end - time.monotonic()) > 1:
        try:
            large_rows(node, ttl_ms=int(left * 1_000))
        except Refused:
            time.sleep(0.2)
    while ready := node.get("/v1/queues/big")["counts"]["ready"]:
        wait_until(
            lambda ready=ready: node.get("/v1/queues/big")["counts"]["ready"] < ready,
            "tasks expire",
        )


@needs_mounts
def test_workers_without_results_can_drain_a_full_disk(node):
    def works():
        with suppress(Refused):
            settle(node, action=lambda: "ack")
            return True

    fill_for_good(node, large_rows)
    while node.get("/v1/queues/big")["counts"]["ready"]:
        wait_until(works, "leases go on")


@needs_mounts
def test_a_full_disk_costs_no_lease(node):
    task = post(node, "queues/q/tasks", {"tasks": [{"payload": 1}] * 2})["tasks"][1]["id"]
    lease = post(node, "queues/q/dequeue", {"max": 2, "worker": "w"})["tasks"][0]["lease"]["id"]
    leave_only(node, 4 * MIB)
    post(node, f"leases/{lease}/extend", {"report": {"log": [noise(500)]}})
    before = node.get(f"/v1/tasks/{task}")["lease"]["expires_at"]
    with pytest.raises(Refused, match="almost full"):
        post(node, f"leases/{lease}/ack", {"result": noise(9_000)})
    wait_until(
        lambda: node.get(f"/v1/tasks/{task}")["lease"]["expires_at"] > before, "a longer lease"
    )


@needs_mounts
def test_small_acks_that_unblock_many_tasks_fill_no_slow_disk(node, tmp_path):
    def workflow(nodes):
        step = {"queue": "big", "payload": 1, "depends_on": ["root"]}
        steps = [
            step | {"ref": f"s{at}", "labels": {it: noise(200) for it in "abcdefgh"}}
            for at in range(400)
        ]
        post(nodes, "workflows", {"tasks": [{"ref": "root", "queue": "q", "payload": 1}, *steps]})

    fill_for_good(node, workflow)
    roots = post(node, "queues/q/dequeue", {"max": 1_000, "lease_ms": 600_000})["tasks"]
    (tmp_path / "delay").write_text("200")
    end = time.monotonic() + 60
    while roots and time.monotonic() < end:
        with suppress(Refused):
            post(node, f"leases/{roots[-1]['lease']['id']}/ack", {})
            roots.pop()
        time.sleep(0.05)
    (tmp_path / "delay").unlink()
    delete_and_recover(node)


@needs_mounts
def test_a_node_without_room_for_the_log_that_it_has_missed_waits():
    with Nodes(disk_free_min_bytes=str(64 * MIB)) as nodes:
        leader, _, small = nodes.roles()
        nodes.kill(small)
        nodes.fill(leader, 60)
        with small_disk(nodes.directory(small), 40 * MIB) as resize:
            nodes.launch(small, "no room for")
            wait_until(
                lambda: nodes.send(leader, "POST", "/v1/queues/q/tasks", SURVIVOR).is_success,
                "enqueues work",
            )
            resize(1_024 * MIB)
            wait_until(lambda: nodes.is_ready(small), "the node catches up")


def test_an_idle_node_frees_the_space_between_a_few_remaining_tasks():
    with Nodes(1) as nodes:
        for _ in range(120):
            payloads(nodes)
        nodes.snapshot(1)
        nodes.must(1, "DELETE", "queues/big?force=true")
        wait_until(lambda: nodes.state_bytes(1) < 20 * MIB, "a small state")
        nodes.kill(1)
        nodes.start(1)
        assert [it["payload"] for it in nodes.get("/v1/tasks?limit=1000")["tasks"]] == [
            "rare"
        ] * 120
