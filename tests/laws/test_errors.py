"""Long errors are on disk, and every request sees them as it sees short ones."""

import json

from cluster import wait_until
from subject import HOUR


def error(word):
    return f"Error: no route\n{'    at send' * 20}\n{word}"


def fail(ferry, queue, words, **fields):
    items = [
        {"lease": lease, "action": "nack", "error": error(word), **fields}
        for lease, word in zip(ferry.lease(queue, len(words)), words, strict=True)
    ]
    ferry.must("POST", "leases/settle", {"settle": items})


def test_every_document_of_a_task_has_its_error(ferry):
    unique = {"payload": 1, "unique": {"key": "k", "on_conflict": "return"}}
    task = ferry.enqueue("sms", type="send", on_failure=True, **unique)
    fail(ferry, "sms", ["first"], delay_ms=HOUR)
    ferry.restart()
    write = {"path": "/v1/queues/sms/tasks", "body": unique, "idempotency_key": "a"}
    documents = [
        ferry.task(task),
        *ferry.all("tasks"),
        ferry.must("POST", "queues/sms/tasks", unique),
        ferry.must("POST", "writes", {"writes": [write]})["results"][0]["body"],
        ferry.must("PATCH", f"tasks/{task}", {"payload": 2}),
        ferry.must("POST", f"tasks/{task}/run-now"),
        *ferry.must("POST", "queues/sms/dequeue")["tasks"],
    ]
    assert [it["last_error"] for it in documents] == [error("first")] * 7
    ferry.must("POST", f"leases/{documents[-1]['lease']['id']}/release")
    fail(ferry, "sms", ["fatal"], dead=True)
    for _ in range(60):
        ferry.must("POST", f"leases/{ferry.lease('failed')[0]}/release")
    fail(ferry, "failed", ["later"], dead=True)
    assert ferry.must("GET", f"tasks/{task}/result")["last_error"] == error("fatal")
    assert len(ferry.must("GET", f"tasks/{task}/history")["history"]) == 100
    [handler] = ferry.must("POST", "queues/sms/dequeue")["tasks"]
    assert handler["failed"]["last_error"] == error("fatal")
    ferry.run("backup", ferry.scratch / "backup")
    exported = ferry.run("export", "--from", ferry.scratch / "backup").stdout
    assert all(json.dumps(error(it)) in exported for it in ("fatal", "later"))


def test_searches_and_changes_select_the_same_tasks(ferry):
    for _ in range(3):
        ferry.must("POST", "queues/q/tasks", {"tasks": [{"payload": 1}] * 900})
        fail(ferry, "q", ["red", "green", "blue"] * 300, dead=True)
    assert [it["id"] for it in ferry.all("tasks", "&error=red")] == [
        f"t{it}" for it in range(1, 2700, 3)
    ]
    [group] = ferry.all("failures")
    assert len(ferry.all("tasks", f"&failure={group['failure']}")) == 2700
    change = {"action": "delete", "filter": {"error": "red"}}
    assert ferry.must("POST", "tasks/change", change | {"dry_run": True})["changed"] == 900
    for _ in range(2):
        assert ferry.must("POST", "tasks/change", change, key="once")["changed"] == 900
    move = {"to": "sms", "filter": {"error": "green"}, "per_second": 2000}
    ferry.must("POST", "queues/q/move", move)
    wait_until(lambda: not ferry.must("GET", "queues/q/move")["moves"][0]["running"], "its end")
    for queue, word in ("sms", "green"), ("q", "blue"):
        found = ferry.all("tasks", f"&queue={queue}")
        assert [it["last_error"] for it in found] == [error(word)] * 900


def test_a_dead_letter_stays_in_its_group_only_while_it_fails_in_the_same_way(ferry):
    same, _ = ferry.enqueue("sms"), ferry.enqueue("sms")
    fail(ferry, "sms", "ab", dead=True)
    [group] = ferry.all("failures")
    fail(ferry, "failed", "c", dead=True)
    ferry.must("POST", f"leases/{ferry.lease('failed')[0]}/nack", {"error": "other " * 20})
    assert [it["id"] for it in ferry.all("tasks", f"&failure={group['failure']}")] == [same]


def test_a_repeated_response_has_no_later_error(ferry):
    path = f"tasks/{ferry.enqueue('q')}/retry"
    fail(ferry, "q", ["first"], dead=True)
    for _ in range(2):
        assert ferry.must("POST", path, key="once")["last_error"] == error("first")
    fail(ferry, "q", ["second"], dead=True)
    assert "last_error" not in ferry.must("POST", path, key="once")
