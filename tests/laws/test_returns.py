"""Tasks that come back by a move, an import or a restore."""

import pytest

from cluster import wait_until
from subject import HOUR

CHARGE = {"records": [{"name": "charge", "value": "x" * 2000}]}


def record(ferry, queue, **end):
    [lease] = ferry.lease(queue)
    ferry.must("POST", f"leases/{lease}/extend", CHARGE)
    ferry.must("POST", f"leases/{lease}/release", end)


@pytest.mark.parametrize("name", ["charge", "c" * 256], ids=len)
@pytest.mark.parametrize(("deaths", "tenants"), [(1, 0), (2, 0), (2, 40)])
def test_the_steps_of_a_dead_letter_count_everywhere_but_in_forbidden_origins(
    ferry, name, deaths, tenants
):
    def names(queue):
        [lease] = ferry.lease(queue)
        records = ferry.must("GET", f"leases/{lease}/records")["records"]
        ferry.must("POST", f"leases/{lease}/release", {})
        return [it["name"] for it in records if "name" in it]

    ferry.add_key("reader", consume=["failed", "last"], produce=["q"])
    for queue in "last", "other":
        ferry.must("PUT", f"queues/{queue}", {})
    for tenant in range(tenants):
        ferry.must("PUT", f"queues/tenant-{tenant:030}", {"dead_letter_queue": "failed"})
    ferry.must("PATCH", "queues/failed", {"dead_letter_queue": "last"})
    task = ferry.enqueue("sms")
    *origins, queue = ["sms", "failed", "last"][: deaths + 1]
    for origin in origins:
        ferry.end(origin)
    [lease] = ferry.lease(queue)
    records = [{"name": name}, {"name": "$ferry:not-in:q ok"}]
    ferry.must("POST", f"leases/{lease}/extend", {"records": records}, caller="reader")
    children = {"name": "parts", "queue": "q", "tasks": [{"payload": 1}]}
    ferry.must("POST", f"leases/{lease}/children", children, caller="reader")
    ferry.must("POST", f"leases/{lease}/release", {})
    ferry.end("q")
    assert len(ferry.must("GET", f"tasks/{task}/records")["records"][0]["name"]) < 600
    assert names(queue) == [name, "ok", "parts"]
    ferry.run("import", ferry.export_and_purge(queue))
    ferry.must("POST", f"queues/{queue}/move", {"to": "other"})
    assert names("other") == ([] if tenants else [name, "ok", "parts"])
    ferry.must("PATCH", "queues/sms", {"dead_letter_queue": "last"})
    ferry.must("POST", "queues/other/move", {"to": "sms"})
    assert names("sms") == []


def test_a_producer_brings_no_records_into_a_queue_through_dead_letters(ferry):
    ferry.add_key("app", produce=["sms", "own"], manage=["own", "new"])
    ferry.enqueue("own")
    for queue, status in ("sms", 403), ("own", 201):
        put = ferry.send("PUT", "/v1/queues/new", {"dead_letter_queue": queue}, caller="app")
        assert put.status == status


def test_a_producer_moves_no_records_into_a_queue(ferry):
    ferry.add_key("producer", produce=["sms"], manage=["own"])
    forged, _ = ferry.enqueue("own"), ferry.enqueue("own")
    record(ferry, "own")
    moved = ferry.must("POST", "queues/own/move", {"to": "sms"}, caller="producer")
    assert moved.pop("skipped")["forbidden"] == 1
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


def test_an_imported_wait_goes_on_after_a_dependency_that_was_retried(ferry):
    first = ferry.must("POST", "queues/first/tasks", {"payload": 0})["id"]
    ferry.enqueue("second", depends_on=[first], on_dependency_failure="run")
    ferry.end("first")
    ferry.must("POST", f"leases/{ferry.lease('second')[0]}/release", {"wake": {"signals": 1}})
    ferry.must("POST", "queues/first/redrive")
    ferry.run("import", ferry.export_and_purge("second"))
    ferry.end("first")
    assert ferry.lease("second")


def test_a_copy_needs_the_permissions_to_read_and_to_produce(ferry):
    ferry.enqueue("sms")
    [lease] = ferry.lease("sms")
    ferry.must("POST", f"leases/{lease}/ack", {})
    copy = {"action": "copy", "filter": {"queue": "sms"}, "max": 1}
    for extra in ["read"], ["produce"], ["read", "produce"]:
        caller = "-".join(extra)
        ferry.add_key(caller, manage=["sms"], **{it: ["sms"] for it in extra})
        for dry_run in True, False:
            answer = ferry.send("POST", "/v1/tasks/change", copy | {"dry_run": dry_run}, caller)
            assert answer.status == (200 if len(extra) == 2 else 403)
    assert ferry.must("GET", "queues/sms")["counts"]["ready"] == 1
