"""Sequences in which features once failed together, on three nodes."""

import json
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from cluster import TLS
from sequences import Ferry
from subject import HOUR


def test_nodes_start_after_the_retry_of_an_imported_step(ferry):
    parts = [{"ref": f"p{n}", "queue": "parts", "payload": n} for n in range(101)]
    last = {"ref": "all", "queue": "reports", "payload": 0, "on_dependency_failure": "run"}
    last["depends_on"] = [part["ref"] for part in parts]
    ferry.must("POST", "workflows", {"tasks": [*parts, last]})
    ferry.end("parts")
    ferry.end("reports")
    ferry.must("POST", "queues/parts/redrive")
    ferry.run("import", ferry.export_and_purge("parts", "reports"))
    ferry.must("POST", "queues/reports/redrive")
    ferry.run("backup", ferry.scratch / "backup")
    assert "102 tasks" in ferry.run("export", "--from", ferry.scratch / "backup").stderr
    for server in ferry.servers:
        httpx.post(f"{server}/v1/cluster/snapshot", timeout=30, verify=TLS).raise_for_status()
    ferry.restart()
    assert len(ferry.lease("reports") + ferry.lease("parts", 200)) == 102


def test_a_dead_letter_is_dead_for_all_that_knew_it(ferry):
    ferry.add_key("app", produce=["sms"], read=["sms"])
    schedule = {"queue": "sms", "every_ms": HOUR, "overlap": "skip", "catch_up": "latest"}
    ferry.must("PUT", "schedules/s", {**schedule, "task": {"payload": 1}})
    ferry.pass_time(1)
    headers = {"Prefer": "wait=60", "Authorization": "Bearer app"}
    with ThreadPoolExecutor() as pool:
        url = f"{ferry.url(2)}/v1/tasks/t1/result"
        waiter = pool.submit(httpx.get, url, headers=headers, timeout=30, verify=TLS)
        ferry.run("queues")
        ferry.end("sms")
        death = waiter.result().json()
    assert [death[it] for it in ("state", "queue", "last_error", "attempt")] == [
        "dead",
        "sms",
        "boom",
        1,
    ]
    ferry.pass_time(1)
    runs = ferry.must("GET", "schedules/s?details=true")["runs"]
    assert [run["state"] for run in runs] == ["ready", "dead"]
    failure = ferry.all("failures")[0]["failure"]
    assert [it["id"] for it in ferry.all("tasks", f"&failure={failure}")] == ["t1"]
    assert ferry.task("t1")["failure"] == failure
    assert ferry.must("GET", "tasks/t1/result")["queue"] == "failed"

    ferry.must("PATCH", "tasks/t1", {"payload": "secret"})
    ferry.end("failed", "ack", result="secret")
    later = ferry.must("GET", "tasks/t1/result", caller="app")
    assert (later["state"], "secret" in json.dumps(later)) == ("dead", False)
    dependant = {"payload": 2, "depends_on": ["t1"]}
    assert ferry.must("POST", "queues/sms/tasks", dependant, caller="app")["state"] == "cancelled"


@pytest.mark.parametrize("read", [[], ["*"]])
def test_a_move_changes_no_other_item_and_no_repetition(ferry, read):
    ferry.add_key("app", produce=["sms"], consume=["sms"], manage=["sms"], read=read)
    *_, waiting = (ferry.enqueue("sms") for _ in range(5))
    lost, valid, nacked, moved = ferry.lease("sms", 4)
    ferry.must("POST", f"leases/{lost}/release", {"lost": True})
    acks = {"settle": [{"lease": it, "action": "ack"} for it in (lost, valid)]}
    settled = ferry.must("POST", "leases/settle", acks, caller="app")["settled"]
    assert [it["status"] for it in settled] == [409, 200]
    operations = [
        {"nack": {"lease": moved, "dead": True}},
        {"enqueue": {"queue": "sms", "payload": 2}},
    ]
    for path, body in [
        (f"tasks/{waiting}/delete", None),
        (f"leases/{nacked}/nack", {"dead": True}),
        ("transactions", {"operations": operations}),
    ]:
        first, second = (ferry.must("POST", path, body, caller="app", key=path) for _ in range(2))
        assert first == second


def test_a_late_ack_needs_a_lease_with_the_present_payload(ferry):
    unique = {"key": "k", "on_conflict": "replace"}
    ferry.enqueue("mail")
    kept, replaced = ferry.enqueue("mail"), ferry.enqueue("mail", unique=unique)
    foreign, own, outdated = ferry.lease("mail", 3)
    ferry.pass_time(2)
    ferry.enqueue("mail", unique=unique, payload="v2")
    made_up = f"{own.split('.')[0]}.{foreign.split('.')[1]}"
    ack = {"late": True, "report": {"progress": 1}}
    answers = [
        ferry.send("POST", f"/v1/leases/{it}/ack", ack) for it in (outdated, made_up, own, own)
    ]
    assert [it.status for it in answers] == [409, 409, 200, 200]
    assert (ferry.task(kept)["report"]["progress"], ferry.task(replaced)["state"]) == (1, "ready")


def test_dead_letters_return_once_after_an_import(ferry):
    ferry.enqueue("sms")
    ferry.run("export", "sms", "-o", ferry.scratch / "early")
    ferry.end("sms")
    assert "imported 0 tasks" in ferry.run("import", ferry.scratch / "early").stdout
    assert "imported 1 task" in ferry.run("import", ferry.scratch / "early", "--into", "x").stdout
    ferry.run("import", ferry.export_and_purge("failed"))
    [task] = ferry.all("tasks", "&queue=failed")
    assert (task["moved_from"], task["earlier_attempts"], task["last_error"]) == ("sms", 1, "boom")
    assert "moved 1 task" in ferry.run("queues", "move", "failed").stdout


def test_an_import_stops_at_a_queue_that_was_created_again(ferry):
    ferry.must("PUT", "queues/mail", {"max_attempts": 1})
    ferry.enqueue("mail", delay_ms=HOUR)
    ferry.enqueue("mail")
    ferry.end("mail")
    ferry.must("PATCH", "queues/mail", {"max_tasks": 1})
    ferry.must("POST", "queues/mail/pause")
    export = ferry.export_and_purge("mail")
    ferry.must("DELETE", "queues/mail")
    ferry.must("PUT", "queues/mail", {})
    stopped = ferry.ferry("import", export)
    assert "max_attempts is 25, but 1 in the file" in stopped.stderr
    assert (stopped.returncode, ferry.all("tasks")) == (1, [])
    assert ferry.run("import", export, "--settings", "keep", "--dry-run").stderr == ""
    assert "imported 2 tasks" in ferry.run("import", export, "--settings", "apply").stdout
    assert ferry.must("GET", "queues/mail")["paused"]


def test_an_import_stops_only_if_default_settings_could_do_harm(ferry):
    for settings, imported in [
        ({"max_tasks": 9, "max_attempts": 0, "fair": True, "annotations": {"a": "b"}}, 1),
        ({"max_attempts": 1}, 0),
        ({"rate": {"per_second": 1}}, 0),
    ]:
        queue = next(iter(settings))
        ferry.must("PUT", f"queues/{queue}", settings)
        ferry.enqueue(queue)
        export = ferry.export_and_purge(queue)
        ferry.must("PUT", f"queues/{queue}", {})
        done = ferry.ferry("import", export)
        assert "differs from the file" in done.stderr
        assert (done.returncode, len(ferry.lease(queue))) == (1 - imported, imported), queue


def test_an_import_refuses_a_workflow_that_is_half_done(ferry):
    steps = [{"ref": "a"}, {"ref": "b", "depends_on": ["a"]}]
    tasks = [{**step, "queue": "mail", "payload": 1} for step in steps]
    ferry.must("POST", "workflows", {"tasks": tasks, "keep_results": True})
    assert ferry.run("import", ferry.export_and_purge("mail")).stderr == ""
    ferry.end("mail", "ack")
    refused = ferry.ferry("import", ferry.export_and_purge("mail"))
    assert "only some steps of workflow w3" in refused.stderr
    assert (refused.returncode, ferry.lease("mail")) == (1, [])


def test_a_unique_key_lasts_for_its_time(ferry):
    def enqueue(key, **more):
        task = {"payload": 1, "unique": {"key": key, "until": HOUR, **more}}
        return ferry.send("POST", "/v1/queues/sms/tasks", task)

    enqueue("moved")
    ferry.end("sms")
    ferry.must("POST", f"tasks/{enqueue('deleted').body['id']}/delete")
    archived = enqueue("archived").body["id"]
    ferry.must("POST", "queues/sms/tasks", {"tasks": [{"payload": 0}] * 300})
    ferry.end("sms", "ack")
    assert ferry.task(archived)["state"] == "succeeded"
    assert enqueue("moved").status == 201
    keys = ["deleted", "archived"]
    assert [enqueue(key).status for key in keys] == [409] * 2
    owners = [enqueue(key, on_conflict="return").body["state"] for key in keys]
    assert owners == ["cancelled", "succeeded"]
    ferry.pass_time(1)
    assert [enqueue(key).status for key in keys] == [201] * 2


def test_a_deletion_frees_a_unique_key_only_on_request(ferry):
    unique = {"payload": 1, "unique": {"key": "k", "until": HOUR}}
    for queue, path, body, status in [
        ("a", "tasks/{id}/delete", None, 409),
        ("b", "tasks/change", {"action": "delete", "filter": {"queue": "b"}}, 409),
        ("c", "queues/c/purge", {"state": "all"}, 409),
        ("d", "queues/d/purge?free_unique_keys=true", {"state": "ready"}, 201),
    ]:
        ferry.must("POST", path.format(id=ferry.enqueue(queue, **unique)), body)
        assert ferry.send("POST", f"/v1/queues/{queue}/tasks", unique).status == status, path


def test_a_move_back_brings_no_foreign_payload_and_passes_a_full_queue(ferry):
    ferry.add_key("repairer", manage=["failed"])
    ferry.must("PUT", "queues/pay", {"dead_letter_queue": "failed", "max_tasks": 1})
    for queue in ("pay", "sms"):
        ferry.enqueue(queue)
        ferry.end(queue)
    ferry.enqueue("pay")
    assert ferry.send("PATCH", "/v1/tasks/t2", {"payload": 9}, "repairer").status == 403
    assert ferry.send("POST", "/v1/queues/failed/move", {}, "repairer").status == 403
    moved = ferry.must("POST", "queues/failed/move", {})
    assert moved.pop("skipped")["queue_full"] == 1
    assert moved == {"moved": 1, "stopped": "queue_full"}
    assert [ferry.task(it)["queue"] for it in ("t1", "t2")] == ["failed", "sms"]


def test_workers_evict_no_response_to_a_producer(ferry):
    write = {"path": "/v1/queues/sms/tasks", "body": {"payload": 1}}
    writes = {"writes": [{**write, "idempotency_key": f"k#{n}"} for n in range(11)]}
    transaction = {"operations": [{"enqueue": {"queue": "sms", "payload": 1}}] * 11}
    for batch in range(62):
        if batch in (0, 61):
            ferry.must("POST", "writes", writes)
            ferry.must("POST", "transactions", transaction, key="t")
        ferry.must("POST", "queues/other/tasks", {"tasks": [{"payload": 0}] * 100})
        tasks = ferry.must("POST", "queues/other/dequeue", {"max": 100}, key=f"d{batch}")["tasks"]
        acks = [{"lease": it["lease"]["id"], "action": "ack"} for it in tasks]
        ferry.must("POST", "leases/settle", {"settle": acks}, key=f"s{batch}")
    assert ferry.must("GET", "queues/sms")["counts"]["ready"] == 22


def test_a_task_keeps_its_age_when_the_time_is_set_back(ferry):
    task = ferry.task(ferry.enqueue("mail"))
    ferry.run("export", "mail", "-o", ferry.scratch / "export")
    for _ in range(3):
        ferry.pass_time(9)
        ferry.pass_time(-8)
    assert ferry.task(task["id"])["enqueued_at"] == task["enqueued_at"]
    assert [len(ferry.all("tasks", f"&min_age_ms={it * HOUR}")) for it in (2, 4)] == [1, 0]
    assert "imported 0 tasks" in ferry.run("import", ferry.scratch / "export").stdout


def test_a_paused_queue_blocks_no_free_lock(ferry):
    crowd = [{"payload": 0, "locks": ["l"], "selector": {"host": str(n)}} for n in range(1000)]
    ferry.must("POST", "queues/sms/pause")
    ferry.must("POST", "queues/sms/tasks", {"tasks": crowd})
    ferry.enqueue("mail", locks=["l"])
    assert len(ferry.lease("mail")) == 1


def test_unmet_requirements_block_no_free_lock(ferry):
    for part in range(7):
        hosts = [{"host": f"{part}-{n}"} for n in range(1000)]
        crowd = [{"payload": 0, "locks": ["l"], "selector": it} for it in hosts]
        ferry.must("POST", "queues/sms/tasks", {"tasks": crowd})
    ferry.enqueue("sms", locks=["l"])
    assert len(ferry.lease("sms")) == 1


def test_a_dry_run_names_failed_dependencies_and_new_settings(ferry):
    ferry.enqueue("mail", depends_on=[ferry.enqueue("sms")])
    file = ferry.export_and_purge("mail", "failed")
    ferry.end("sms")
    for queue in ("mail", "failed"):
        ferry.must("PATCH", f"queues/{queue}", {"max_attempts": 77})
    notes = ferry.run("import", file, "--dry-run", "--settings", "apply").stderr
    assert "t2 waits for t1, which has failed" in notes
    assert ("queue mail gets" in notes, "queue failed" in notes) == (True, False)


def test_a_step_with_many_dependencies_outside_its_workflow_is_imported(ferry):
    parts = ferry.must("POST", "queues/parts/tasks", {"tasks": [{"payload": 1}] * 101})["tasks"]
    last = {"ref": "all", "queue": "parts", "payload": 0, "depends_on": [it["id"] for it in parts]}
    ferry.must("POST", "workflows", {"tasks": [last]})
    ferry.run("import", ferry.export_and_purge("parts"))
    assert len(ferry.all("tasks", "&state=blocked")[0]["depends_on"]) == 101


def test_the_largest_combined_requests_evict_no_response(clock, tmp_path):
    def send(prefix):
        write = {"path": "/v1/queues/q/tasks", "body": {"payload": 1}}
        writes = [{**write, "idempotency_key": f"{prefix}#{n}"} for n in range(1000)]
        results = ferry.must("POST", "writes", {"writes": writes})["results"]
        return [result["body"]["id"] for result in results]

    with Ferry(clock, tmp_path, idempotency_keys_max="1000") as ferry:
        assert [send(prefix) for prefix in "abc"] == [send(prefix) for prefix in "abc"]


@pytest.mark.parametrize("queue", ["sms", "mail"])
def test_an_import_warns_of_a_skipped_dependency_that_has_failed(ferry, queue):
    ferry.enqueue("later", depends_on=[ferry.enqueue(queue)])
    ferry.run("export", "-o", ferry.scratch / "export")
    ferry.must("POST", "queues/later/purge", {"state": "all"})
    assert "warning" not in ferry.run("import", "--dry-run", ferry.scratch / "export").stderr
    ferry.end(queue)
    output = ferry.run("import", "--dry-run", ferry.scratch / "export").stderr
    assert "t2 waits for t1, which has failed" in output


def test_an_imported_task_frees_its_key_when_it_moves(ferry):
    unique = {"key": "k", "until": HOUR}
    ferry.enqueue("sms", unique=unique)
    ferry.run("export", "-o", ferry.scratch / "export")
    ferry.must("POST", "tasks/t1/delete")
    ferry.run("import", ferry.scratch / "export")
    ferry.end("sms")
    assert ferry.enqueue("sms", unique=unique) == "t3"


def test_an_import_keeps_the_claim_of_a_later_task(ferry):
    ferry.enqueue("sms", unique={"key": "k"})
    export = ferry.export_and_purge("sms")
    ferry.enqueue("sms", unique={"key": "k", "until": HOUR})
    ferry.end("sms", "ack")
    ferry.must("POST", "tasks/t2/delete")
    ferry.run("import", export)
    ferry.end("sms", "ack")
    assert ferry.enqueue("sms", unique={"key": "k", "on_conflict": "return"}) == "t2"


def test_a_task_that_is_removed_during_a_read_is_whole_or_absent(ferry):
    def read(client):
        while ferry.is_purging:
            for task in client.get("/v1/tasks?state=succeeded&limit=200").json()["tasks"]:
                assert (task.get("payload"), task.get("result")) == (1, 2)

    ferry.is_purging = True
    with httpx.Client(base_url=ferry.url(1), verify=TLS) as client, ThreadPoolExecutor() as pool:
        readers = [pool.submit(read, client) for _ in range(4)]
        try:
            for _ in range(100):
                ferry.must("POST", "queues/q/tasks", {"tasks": [{"payload": 1}] * 150})
                ferry.end("q", "ack", result=2)
                ferry.must("POST", "queues/q/purge", {"state": "all"})
        finally:
            ferry.is_purging = False
        for reader in readers:
            reader.result()
