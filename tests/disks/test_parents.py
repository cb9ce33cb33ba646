"""Children in a shortage of memory: they go on, and take a bounded amount."""

import json
import os
import time
from contextlib import contextmanager

import httpx
import pytest

from cluster import TLS, wait_until
from nodes import MIB, Nodes
from test_memory import DAY_MS, SMALL, UNFINISHED, WAIT_FOR_ROOM

# The children of each generation, and their queue.
TREES = [([300], "q"), ([40, 5], "low")]
if not os.environ.get("FERRY_TEST_ONCE"):
    TREES += [([300], "low"), ([6, 6, 6], "q")]


@contextmanager
def all_reserved():
    """Yields a node with 12 parents, whose children can borrow room for 2,000."""
    sizes = {"memory_max_bytes": str(200 * MIB), "memory_free_min_bytes": str(16 * MIB)}
    with Nodes(1, **SMALL | sizes) as nodes:
        nodes.must(1, "POST", "queues/q/tasks", {"tasks": [{"payload": 0, "priority": 9}] * 12})
        later = {"queue": "later", "payload": 0, "locks": list("abcdefgh"), "delay_ms": DAY_MS}
        nodes.must(
            1, "POST", "workflows", {"tasks": [later | {"ref": f"r{it}"} for it in range(8000)]}
        )
        wait_until(lambda: nodes.metric(1, "ferry_memory_free_bytes") == 0, "all is reserved")
        wait_until(
            lambda: (
                nodes.send(1, "POST", "/v1/queues/later/tasks", {"payload": 0}).status_code == 507
            ),
            "507",
        )
        yield nodes


@pytest.mark.parametrize(("fans", "queue"), TREES, ids=str)
def test_trees_of_children_end_although_all_memory_is_reserved(fans, queue):
    """A refused parent tries again at once, before its children. No reserved memory returns."""

    def post(path, body):
        return http.post(f"{nodes.url(1)}/v1/{path}", json=body)

    def run(task):
        depth = task["payload"]
        if depth == len(fans) or "records" in task:
            return {"action": "ack"}
        child = {"payload": depth + 1, "priority": 8 - depth}
        children = {"name": "c", "queue": queue, "tasks": [child] * fans[depth]}
        is_started = post(f"leases/{task['lease']['id']}/children", children).is_success
        wake = {"outcomes": fans[depth]} if is_started else {}
        return {"action": "release", "delay_ms": DAY_MS * is_started, "wake": wake}

    with all_reserved() as nodes, httpx.Client(timeout=30, verify=TLS) as http:
        for _ in range(2000):
            dequeue = {"queues": sorted({"q", queue}, reverse=True), "max": 8, "wait_ms": 50}
            if tasks := post("dequeue", dequeue).json()["tasks"]:
                settle = [{"lease": it["lease"]["id"], **run(it)} for it in tasks]
                post("leases/settle", {"settle": settle})
            elif not any(nodes.get("/v1/queues/q")["counts"][it] for it in UNFINISHED):
                return
        raise AssertionError("the parents starve their children")


def hand_over(nodes, lease):
    successor = {"enqueue": {"queue": "q", "payload": 1}}
    nodes.must(1, "POST", "transactions", {"operations": [{"ack": {"lease": lease}}, successor]})


def test_dead_children_that_have_taken_all_room_can_be_redriven():
    def fills():
        children = {"name": "c", "queue": "parts", "tasks": [{"payload": 1}] * 250}
        is_started = nodes.send(1, "POST", f"/v1/leases/{lease}/children", children).is_success
        if is_started:
            tasks = nodes.must(1, "POST", "queues/parts/dequeue", {"max": 250})["tasks"]
            settle = [{"lease": it["lease"]["id"], "action": "nack", "dead": True} for it in tasks]
            nodes.must(1, "POST", "leases/settle", {"settle": settle})
        return is_started and nodes.get("/v1/queues/parts")["counts"]["dead"] > 2048

    with all_reserved() as nodes:
        # A late generation can borrow more than a redrive.
        lease = nodes.must(1, "POST", "queues/q/dequeue", {})["tasks"][0]["lease"]["id"]
        for _ in range(4):
            child = {"name": "c", "queue": "parts", "tasks": [{"payload": 1}]}
            path = f"/v1/leases/{lease}/children"
            wait_until(
                lambda path=path, child=child: nodes.send(1, "POST", path, child).is_success, "room"
            )
            lease = nodes.must(1, "POST", "queues/parts/dequeue", {})["tasks"][0]["lease"]["id"]
        wait_until(fills, "the children have died")
        wait_until(
            lambda: nodes.send(1, "POST", "/v1/queues/parts/redrive", {}).is_success, "a redrive"
        )


@pytest.mark.parametrize("fate", ["wait", "retry", "die", "letter"])
def test_children_borrow_a_bounded_amount_whatever_becomes_of_them(fate):
    def start(lease):
        for _ in range(20):
            if nodes.send(1, "POST", f"/v1/leases/{lease}/children", children).is_success:
                return True
            time.sleep(0.05)
        return False

    def start_after_restart(lease):
        nodes.kill(1)
        nodes.start(1)
        return start(lease)

    child = {
        "payload": 1,
        "type": "t",
        "on_failure": fate != "letter",
        "delay_ms": DAY_MS * (fate == "wait"),
    }
    children = {"name": "c", "queue": "parts", "tasks": [child] * 400}
    nack = {"dead": True} if fate in ("die", "letter") else {"delay_ms": DAY_MS}
    with all_reserved() as nodes:
        if fate == "letter":
            nodes.must(1, "PUT", "queues/parts", {"dead_letter_queue": "later"})
        for started, task in enumerate(
            nodes.must(1, "POST", "queues/q/dequeue", {"max": 12, "lease_ms": 600_000})["tasks"]
        ):
            if not start(task["lease"]["id"]):
                assert started
                # The first new leader can admit a request before it has applied the last one.
                assert not all(start_after_restart(task["lease"]["id"]) for _ in range(3))
                if fate == "die":
                    nodes.must(1, "DELETE", "queues/parts?force=true")
                    assert start(task["lease"]["id"])
                hand_over(nodes, task["lease"]["id"])
                return
            if tasks := nodes.must(1, "POST", "queues/parts/dequeue", {"max": 1000})["tasks"]:
                settle = [{"lease": it["lease"]["id"], "action": "nack", **nack} for it in tasks]
                nodes.must(1, "POST", "leases/settle", {"settle": settle})
        raise AssertionError("all children were accepted")


def test_parents_that_wait_for_room_outlast_a_restart_and_wake_when_it_returns():
    def count(state):
        return nodes.get("/v1/queues/q")["counts"][state]

    def all_wait():
        """Room is lent in parts, so parents can be woken and accepted after a refusal."""
        for task in nodes.must(1, "POST", "queues/q/dequeue", dequeue)["tasks"]:
            lease = f"/v1/leases/{task['lease']['id']}"
            release = WAIT_FOR_ROOM if post(f"{lease}/children", children) == 507 else {}
            assert post(f"{lease}/release", json.dumps(release)) == 200
        reason = nodes.get("/v1/tasks/t300").get("waits_for", {}).get("message", "")
        return count("scheduled") == 300 and "free memory" in reason

    dequeue = {"max": 300, "lease_ms": 600_000}
    # Small calls use up the room. A rest for 250 children would wake the parents.
    children = json.dumps({"name": "c", "queue": "parts", "tasks": [{"payload": 1}] * 200})
    with Nodes(1, **SMALL) as nodes, nodes.connect(1) as post:
        nodes.must(1, "POST", "queues/q/tasks", {"tasks": [{"payload": 0}] * 300})
        wait_until(all_wait, "all wait for room")
        nodes.kill(1)
        nodes.start(1)
        nodes.must(1, "DELETE", "queues/parts?force=true")
        wait_until(lambda: count("ready") == 300, "all wake")


@pytest.mark.parametrize("other", ["setting", "successors"])
def test_no_other_work_takes_the_room_of_children(other):
    def succeeds(path, body):
        return nodes.send(1, "POST", f"/v1/{path}", body).is_success

    def is_full():
        successors = [{"enqueue": {"queue": "next", "payload": 1}}] * 99
        queue = "next" if nodes.send(1, "GET", "/v1/queues/next").is_success else "q"
        task = nodes.must(1, "POST", f"queues/{queue}/dequeue", {})["tasks"][0]
        body = {"operations": [{"ack": {"lease": task["lease"]["id"]}}, *successors]}
        return not succeeds("transactions", body) and queue == "next"

    with all_reserved() as nodes:
        if other == "setting":
            nodes.must(
                1,
                "PATCH",
                "queues/later",
                {"dead_letter_queue": "q", "key_rate": {"per_second": 1}},
            )
        else:
            wait_until(is_full, "the successors have borrowed")
        lease = nodes.must(1, "POST", "queues/q/dequeue", {})["tasks"][0]["lease"]["id"]
        children = {"name": "c", "queue": "parts", "tasks": [{"payload": 1}] * 300}
        # The first ones may start before the leader has measured again.
        for _ in range(3):
            wait_until(lambda: succeeds(f"leases/{lease}/children", children), "children start")
            nodes.must(
                1, "POST", "tasks/change", {"action": "cancel", "filter": {"queue": "parts"}}
            )

        hand_over(nodes, lease)


def test_each_stage_of_transactions_leaves_room_to_the_next():
    """Each stage runs until it is refused, and the next one must then still be accepted."""

    def fan_out(stage):
        [task] = nodes.must(1, "POST", f"queues/{stage}/dequeue", {})["tasks"]
        successors = [{"enqueue": {"queue": f"{stage}q", "payload": 1}}] * 60
        body = {"operations": [{"ack": {"lease": task["lease"]["id"]}}, *successors]}
        for _ in range(30):
            if nodes.send(1, "POST", "/v1/transactions", body).is_success:
                return True
            time.sleep(0.05)
        return False

    with all_reserved() as nodes:
        assert fan_out("q")
        while fan_out("qq"):
            pass
        nodes.kill(1)
        nodes.start(1)
        assert fan_out("qqq") and fan_out("qqq")


def test_a_refused_task_waits_for_room_and_without_a_delay_keeps_its_place():
    def refuse_and_release(delay_ms):
        [task] = nodes.must(1, "POST", "queues/next/dequeue", {})["tasks"]
        assert transact(task, [heavy] * 99) == 507
        nodes.must(1, "POST", f"leases/{task['lease']['id']}/release", {"delay_ms": delay_ms})
        task = nodes.get(f"/v1/tasks/{task['id']}")
        assert "successors wait" in task["waits_for"]["message"] and "failure" not in task
        nodes.must(1, "PATCH", f"tasks/{task['id']}", {"delay_ms": DAY_MS})
        assert "successors" not in nodes.get(f"/v1/tasks/{task['id']}")["waits_for"]["message"]
        return task["state"]

    def transact(task, successors):
        operations = [{"ack": {"lease": task["lease"]["id"]}}]
        operations += [{"enqueue": it} for it in successors]
        return nodes.send(1, "POST", "/v1/transactions", {"operations": operations}).status_code

    with all_reserved() as nodes:
        plain = {"queue": "next", "payload": 1}
        heavy = {"queue": "last", "payload": 1, "on_failure": True}
        # The first successor takes the place of the acked task, so that the others have one depth.
        first = [{"queue": "later", "payload": 1}, plain, plain, plain | {"key": "k"}]
        for queue, new in [("q", first), ("next", [heavy] * 99)]:
            [task] = nodes.must(1, "POST", f"queues/{queue}/dequeue", {})["tasks"]
            wait_until(lambda task=task, new=new: transact(task, new) == 200, "it borrows")
        assert [refuse_and_release(it) for it in (1, 0)] == ["scheduled", "retrying"]
