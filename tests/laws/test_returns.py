"""Tasks that come back by a move, an import or a restore."""

import pytest

from cluster import wait_until
from subject import HOUR

CHARGE = {"records": [{"name": "charge", "value": "x" * 2000}]}


def record(ferry, queue, **end):
    [lease] = ferry.lease(queue)
    ferry.must("POST", f"leases/{lease}/extend", CHARGE)
    ferry.must("POST", f"leases/{lease}/release", end)


def test_no_key_forges_the_records_of_another_queue(ferry):
    ferry.add_key("reader", consume=["failed"])
    ferry.add_key("producer", produce=["sms"], manage=["own"])
    task = ferry.enqueue("sms")
    ferry.end("sms")
    path = f"/v1/leases/{ferry.lease('failed')[0]}/extend"
    assert ferry.send("POST", path, CHARGE, caller="reader").status == 403
    assert ferry.send("POST", path, {}, caller="reader").status == 200
    assert "records" not in ferry.task(task)

    forged, _ = ferry.enqueue("own"), ferry.enqueue("own")
    record(ferry, "own")
    moved = ferry.must("POST", "queues/own/move", {"to": "sms"}, caller="producer")
    assert (moved, ferry.task(forged)["queue"]) == ({"moved": 1, "stopped": "forbidden"}, "own")


def test_records_beyond_the_bound_of_a_queue_do_not_block_the_way_back(ferry):
    ferry.must("PUT", "queues/q", {"max_bytes": 1000})
    task = ferry.enqueue("q")
    record(ferry, "q")
    ferry.end("q")
    ferry.must("POST", f"tasks/{task}/retry")
    ferry.run("import", ferry.export_and_purge("q"))
    assert [it["records"] for it in ferry.all("tasks")] == [1]


def test_a_waiting_task_moves_with_its_wait(ferry):
    task = ferry.enqueue("q")
    record(ferry, "q", delay_ms=HOUR, wake={"signals": 1})
    ferry.must("POST", "queues/q/move", {"to": "sms", "filter": {"state": "scheduled"}})
    assert not ferry.lease("sms")
    ferry.must("POST", f"tasks/{task}/signals", {"name": "go"})
    assert ferry.lease("sms")


@pytest.mark.parametrize("action", ["delete", "cancel"])
def test_the_children_of_a_dead_letter_outlast_only_its_deletion(ferry, action):
    ferry.enqueue("sms")
    [lease] = ferry.lease("sms")
    children = {"name": "parts", "queue": "q", "tasks": [{"payload": 1}]}
    ferry.must("POST", f"leases/{lease}/children", children)
    ferry.must("POST", f"leases/{lease}/nack", {"dead": True})
    ferry.must("POST", "tasks/change", {"action": action, "filter": {"queue": "failed"}})
    assert bool(ferry.lease("q")) == (action == "delete")


def test_a_move_with_a_rate_shows_why_it_waits_and_ends_with_its_key(ferry):
    def status():
        [move] = ferry.must("GET", "queues/own/move")["moves"]
        return move["running"], move["moved"], move.get("stopped")

    ferry.add_key("mover", produce=["q"], manage=["own"])
    ferry.must("PUT", "queues/q", {"max_tasks": 1})
    ferry.must("POST", "queues/own/tasks", {"tasks": [{"payload": 1}] * 3})
    moved = ferry.must("POST", "queues/own/move", {"to": "q", "per_second": 100}, caller="mover")
    assert (moved["stopped"], status()) == ("queue_full", (True, 1, "queue_full"))
    ferry.must("DELETE", "api-keys/mover")
    wait_until(lambda: status() == (False, 1, "forbidden"), "the move ends")


def test_an_import_keeps_a_retrying_task_before_the_next_of_its_key(ferry):
    for payload in "create", "pay":
        ferry.enqueue("q", payload=payload, key="order")
    ferry.must("POST", f"leases/{ferry.lease('q')[0]}/nack", {"delay_ms": HOUR})
    ferry.run("import", ferry.export_and_purge("q"))
    tasks = ferry.must("POST", "queues/q/dequeue", {"max": 2})["tasks"]
    assert [it["payload"] for it in tasks] == ["create"]
