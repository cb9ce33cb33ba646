"""Programs of release 0.1.0 work, with `legacy_rules` where later releases contradict it."""

from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from cluster import TLS
from sequences import Ferry
from subject import HOUR

UNIQUE = {"payload": 1, "unique": {"key": "k", "until": HOUR}}


@pytest.fixture(scope="module")
def plain(clock, tmp_path_factory):
    with Ferry(clock, tmp_path_factory.mktemp("plain")) as ferry:
        yield ferry


@pytest.fixture(scope="module")
def legacy(clock, tmp_path_factory):
    rules = "dead_letter_results, move_back, unique_keys"
    with Ferry(clock, tmp_path_factory.mktemp("legacy"), legacy_rules=rules) as ferry:
        yield ferry


def dead_letter(ferry, queue):
    ferry.must("PUT", f"queues/{queue}-failed", {})
    ferry.must("PUT", f"queues/{queue}", {"dead_letter_queue": f"{queue}-failed"})
    task = ferry.enqueue(queue)
    ferry.end(queue)
    return task


def test_the_result_of_a_dead_letter_comes_from_its_new_queue(legacy):
    legacy.add_key("app", read=["sms"])
    path = f"/v1/tasks/{dead_letter(legacy, 'sms')}/result"
    assert legacy.send("GET", path).status == 202
    with ThreadPoolExecutor() as pool:
        options = {"headers": {"Prefer": "wait=60"}, "timeout": 30, "verify": TLS}
        waiter = pool.submit(httpx.get, legacy.url(1) + path, **options)
        legacy.run("queues")
        legacy.end("sms-failed", "ack", result="secret")
        assert waiter.result().json()["result"] == "secret"
    limited = legacy.send("GET", path, caller="app")
    assert (limited.body["state"], "secret" in limited.text) == ("dead", False)


def test_a_move_back_needs_no_permission_but_brings_no_foreign_payload(legacy):
    legacy.add_key("repairer", manage=["pay-failed"])
    task, move = dead_letter(legacy, "pay"), "/v1/queues/pay-failed/move"
    assert legacy.send("PATCH", f"/v1/tasks/{task}", {"payload": 9}, "repairer").status == 403
    assert legacy.send("POST", move, {"to": "pay"}, "repairer").status == 403
    assert legacy.send("POST", move, {}, "repairer").body == {"moved": 1}


@pytest.mark.parametrize(
    ("queue", "path", "body", "statuses"),
    [
        ("a", "tasks/{id}/delete", None, [409, 201]),
        ("b", "tasks/change", {"action": "delete", "filter": {"queue": "b"}}, [409, 201]),
        ("c", "queues/c/purge", {"state": "all"}, [409, 201]),
        ("d", "queues/d/purge?free_unique_keys=true", {"state": "ready"}, [201, 201]),
        ("e", "queues/e/purge?free_unique_keys=false", {"state": "all"}, [409, 409]),
        ("f", "tasks/change", {"action": "cancel", "filter": {"queue": "f"}}, [409, 409]),
    ],
)
def test_a_deletion_frees_a_unique_key_on_request(plain, legacy, queue, path, body, statuses):
    for ferry, status in zip((plain, legacy), statuses, strict=True):
        ferry.must("POST", path.format(id=ferry.enqueue(queue, **UNIQUE)), body)
        assert ferry.send("POST", f"/v1/queues/{queue}/tasks", UNIQUE).status == status


@pytest.mark.parametrize(
    ("settings", "imported"),
    [
        ({"max_tasks": 9, "max_attempts": 0, "fair": True, "annotations": {"a": "b"}}, 1),
        ({"max_attempts": 1}, 0),
        ({"rate": {"per_second": 1}}, 0),
    ],
)
def test_an_import_stops_only_if_default_settings_could_do_harm(plain, settings, imported):
    queue = next(iter(settings))
    plain.must("PUT", f"queues/{queue}", settings)
    plain.enqueue(queue)
    export = plain.export_and_purge(queue)
    plain.must("PUT", f"queues/{queue}", {})
    done = plain.ferry("import", export)
    assert "differs from the file" in done.stderr
    assert (done.returncode, len(plain.lease(queue))) == (1 - imported, imported)
