"""Rows whose unique keys have owners, which the relay reads. A batch is then accepted in part."""

import json
import time

import pytest

from cluster import wait_until
from queues import ODD_JSON, Queue, until_forgotten

RETURN = {"key": "u", "on_conflict": "return"}
TIMED = RETURN | {"until": 86_400_000}
BATCH = {"tasks": [{"payload": "free"}, {"payload": "keyed", "unique": RETURN}]}
FOREIGN_KEY = """
    ALTER TABLE ferry_outbox ADD UNIQUE (id);
    CREATE TABLE notes (outbox uuid REFERENCES ferry_outbox (id) ON DELETE CASCADE {});
    INSERT INTO notes SELECT id FROM ferry_outbox"""
TRIGGER = """
    CREATE FUNCTION act() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {}; END $$;
    CREATE TRIGGER act BEFORE UPDATE ON ferry_outbox FOR EACH {} EXECUTE FUNCTION act()"""


def add_dead_owner(queue, unique=RETURN):
    queue.enqueue("owner", unique=unique)
    queue.request("POST", f"/v1/leases/{queue.lease()}/nack", {"dead": True})


def purge_and_retry(queue, database, relay):
    queue.request("POST", f"{queue.path}/purge", {"state": "dead"})
    database.execute("UPDATE ferry_outbox SET error = NULL")
    relay("--drain", cluster=queue.cluster).succeeds()


def proxy(cluster, target, read):
    """Passes on all requests but the reads of tasks, and hides the address of the node."""

    def answer(request):
        if request.path.startswith("/v1/tasks/"):
            return read(request)
        status, body, headers = request.forward(cluster)
        node, own = (url.removeprefix("http://").encode() for url in [cluster.url(1), target.url])
        return request.reply(status, body.replace(node, own), headers)

    target.answer = answer


def test_the_retry_of_a_batch_adds_only_its_missing_tasks(database, queue, relay):
    dead, live = ({"key": key, "on_conflict": "return"} for key in ["dead", "live"])
    add_dead_owner(queue, dead)
    queue.enqueue("owner", unique=live)
    tasks = [{"payload": 1, "unique": live}, {"payload": "ODD", "unique": dead}, {"payload": 3}]
    database.insert(queue.name, json.dumps({"tasks": tasks}).replace('"ODD"', ODD_JSON))
    relay("--drain").succeeds()
    assert len(database.errors()) == 1
    purge_and_retry(queue, database, relay)
    assert (database.errors(), queue.payloads()) == ({}, ["owner", 3, json.loads(ODD_JSON)])
    assert ODD_JSON in queue.request("GET", f"/v1/tasks/{queue.tasks()[-1]['id']}").text


@pytest.mark.parametrize("is_batch", [False, True])
def test_a_row_stays_if_the_owner_of_its_key_cannot_be_read(
    is_batch, cluster, database, queue, target, relay
):
    def answer(request):
        if request.path.startswith("/v1/tasks/"):
            request.headers["Authorization"] = "Bearer revoked"
        request.reply(*request.forward(cluster))

    target.answer = answer
    task = {"payload": 1, "unique": {"key": "u", "on_conflict": "return"}}
    owner = queue.post(task)["id"]
    queue.request("POST", f"/v1/leases/{queue.lease()}/nack", {"dead": True})
    database.insert(queue.name, {"tasks": [task]} if is_batch else task)
    process = relay("--drain", FERRY_SERVER=target.url)
    wait_until(lambda: process.poll() == 0 or "held" in process.messages, "it has decided")
    assert owner in process.messages
    assert len(database.errors()) == is_batch


def test_slow_reads_do_not_hide_a_dead_task(cluster, database, queue, target, relay):
    def answer(request):
        if request.path.startswith("/v1/tasks/"):
            time.sleep(0.5)
        request.reply(*request.forward(cluster))

    target.answer = answer
    tasks = [{"unique": {"key": str(n), "on_conflict": "return"}, "payload": n} for n in range(200)]
    queue.post({"tasks": tasks})
    queue.request("POST", f"/v1/leases/{queue.lease()}/nack", {"dead": True})
    database.insert(queue.name, {"tasks": tasks[::-1]})
    relay("--drain", FERRY_SERVER=target.url).succeeds()
    [error] = database.errors().values()
    assert "may be dead" in error
    [[body]] = database.execute("SELECT body FROM ferry_outbox")
    assert body["tasks"][-1] == tasks[0]


@pytest.mark.parametrize("fault", ["hangs", "fails"])
def test_a_read_without_an_answer_copies_no_task(fault, forgetful, database, target, relay):
    queue = Queue(forgetful)
    queue.enqueue("owner", unique=RETURN)
    proxy(forgetful, target, lambda it: it.hold() if fault == "hangs" else it.reply(503))
    database.insert(queue.name, BATCH, {"payload": "single", "unique": {"key": "u"}})
    process = relay(FERRY_SERVER=target.url)
    wait_until(lambda: "held" in process.messages or len(queue.tasks()) > 2, "it has decided")
    assert (len(database.errors()), queue.payloads()) == (1, ["owner", "free"])


def test_a_replacement_is_not_missing(cluster, database, queue, target, relay):
    unique = {"key": "u", "on_conflict": "replace"}
    queue.enqueue("old", unique=unique)
    proxy(cluster, target, lambda it: it.reply(503))
    database.insert(queue.name, {"tasks": [{"payload": "new", "unique": unique}]})
    process = relay("--drain", FERRY_SERVER=target.url)
    wait_until(lambda: process.poll() == 0 or "retry" in process.messages, "it has decided")
    assert (database.errors(), database.waiting(), queue.payloads()) == ({}, 0, ["new"])


@pytest.mark.parametrize("is_batch", [False, True])
@pytest.mark.parametrize(("owner", "row"), [(TIMED, TIMED), (TIMED, RETURN), (RETURN, TIMED)])
def test_a_dead_owner_counts_only_if_its_key_has_a_time(
    owner, row, is_batch, database, queue, relay
):
    add_dead_owner(queue, owner)
    task = {"payload": "copy", "unique": row}
    database.insert(queue.name, {"tasks": [task]} if is_batch else task)
    relay("--drain").succeeds()
    assert (len(database.errors()), queue.payloads()) == (owner is RETURN, ["owner"])


def test_a_relay_remembers_a_part_through_an_outage(forgetful, postgres, database, target, relay):
    def read(request):
        if not outages:
            outages.append(postgres.stop())
        request.reply(*request.forward(forgetful))

    queue, outages = Queue(forgetful), []
    add_dead_owner(queue)
    proxy(forgetful, target, read)
    database.insert(queue.name, BATCH)
    process = relay("--drain", FERRY_SERVER=target.url)
    try:
        wait_until(lambda: outages, "the database has stopped")
        until_forgotten(forgetful)
    finally:
        postgres.start()
    process.succeeds()
    assert (len(database.errors()), queue.payloads()) == (1, ["owner", "free"])


@pytest.mark.parametrize("rows", [1, 3], ids=["alone", "combined"])
def test_a_stored_response_does_not_hide_a_purged_owner(
    rows, cluster, database, queue, target, relay
):
    add_dead_owner(queue)
    proxy(cluster, target, lambda _: killed.kill())
    database.insert(queue.name, *[{"payload": "other"}] * (rows - 1), BATCH)
    killed = relay(FERRY_SERVER=target.url)
    wait_until(lambda: killed.poll() is not None, "the relay is killed")
    purge_and_retry(queue, database, relay)
    [error] = database.errors().values()
    assert "may have died" in error
    purge_and_retry(queue, database, relay)
    assert [it for it in queue.payloads() if it != "other"] == ["free", "keyed"]


def test_an_owner_that_has_just_succeeded_causes_no_error(cluster, database, target, relay):
    def read(request):
        queue.request("POST", f"/v1/leases/{lease}/ack", {})
        wait_until(lambda: request.forward(cluster)[0] == 404, "the owner is gone")
        request.reply(*request.forward(cluster))

    queue = Queue(cluster, result_retention_ms=0)
    queue.enqueue("owner", unique=RETURN)
    lease = queue.lease()
    proxy(cluster, target, read)
    database.insert(queue.name, BATCH)
    relay("--drain", FERRY_SERVER=target.url).succeeds()
    assert (database.errors(), queue.payloads()) == ({}, ["free"])


@pytest.mark.parametrize(
    "obstacle",
    [
        FOREIGN_KEY.format(""),
        FOREIGN_KEY.format("DEFERRABLE INITIALLY DEFERRED"),
        TRIGGER.format("RETURN NULL", "ROW WHEN (NEW.id <> OLD.id)"),
    ],
    ids=["foreign key", "deferred", "trigger"],
)
def test_a_part_keeps_an_id_that_must_not_change(obstacle, forgetful, database, relay):
    queue = Queue(forgetful)
    add_dead_owner(queue)
    database.insert(queue.name, BATCH)
    database.execute(obstacle)
    process = relay("--drain", cluster=forgetful)
    wait_until(lambda: process.poll() == 0 or len(queue.tasks()) > 2, "it has decided")
    assert queue.payloads() == ["owner", "free"]
    until_forgotten(forgetful)
    purge_and_retry(queue, database, relay)
    assert (database.errors(), queue.payloads()) == ({}, ["free", "keyed"])


def test_a_trigger_that_keeps_a_part_unchanged_is_reported(forgetful, database, relay):
    queue = Queue(forgetful)
    add_dead_owner(queue)
    database.insert(queue.name, BATCH)
    database.execute(TRIGGER.format("RETURN NULL", "ROW"))
    process = relay(cluster=forgetful)
    wait_until(lambda: "trigger" in process.messages or len(queue.tasks()) > 2, "it has decided")
    assert queue.payloads() == ["owner", "free"]


def test_parts_share_their_statements(database, queue, relay):
    """With a round trip for each, a distant database would never finish in time."""
    tasks = [{"payload": n, "unique": RETURN | {"key": str(n)}} for n in range(200)]
    for task in tasks:
        add_dead_owner(queue, task["unique"])
    database.insert(queue.name, *({"tasks": [task]} for task in tasks))
    database.execute("CREATE SEQUENCE updates")
    database.execute(TRIGGER.format("PERFORM nextval('updates'); RETURN NULL", "STATEMENT"))
    relay("--drain").succeeds()
    [[updates]] = database.execute("SELECT last_value FROM updates")
    assert len(database.errors()) == len(tasks) > 2 * updates


@pytest.mark.parametrize("is_dead", [False, True])
def test_an_edit_during_an_outage_is_kept(is_dead, cluster, database, queue, target, relay):
    def read(request):
        database.execute("""
            SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity
            WHERE datname = current_database() AND pid <> pg_backend_pid()""")
        database.execute("UPDATE ferry_outbox SET body = %s", json.dumps(edited))
        request.reply(*request.forward(cluster))

    edited = {"tasks": [*BATCH["tasks"], {"payload": "added"}]}
    add_dead_owner(queue) if is_dead else queue.enqueue(unique=RETURN)
    proxy(cluster, target, read)
    database.insert(queue.name, BATCH)
    relay("--drain", FERRY_SERVER=target.url).succeeds()
    assert database.execute("SELECT body FROM ferry_outbox WHERE error NOTNULL") == [(edited,)]


def test_storing_parts_reads_no_other_rows(database, queue, relay):
    def count(columns):
        return database.execute(f"SELECT {columns} FROM pg_stat_user_tables")[0][0]

    # The statistics of an outbox mostly describe an empty table.
    database.execute("ALTER TABLE ferry_outbox SET (autovacuum_enabled = off)")
    database.fill(queue.name, 1)
    database.execute("DELETE FROM ferry_outbox")
    with database.connect() as connection:
        connection.autocommit = True
        connection.execute("VACUUM ANALYZE ferry_outbox")
    add_dead_owner(queue)
    database.insert(queue.name, BATCH)
    others = "SELECT '{}', 'old' FROM generate_series(1, 1000)"
    database.execute(f"INSERT INTO ferry_outbox (body, error) {others}")
    relay("--drain").succeeds()
    wait_until(lambda: count("n_tup_upd"), "the statistics have arrived")
    assert count("seq_tup_read + idx_tup_fetch") < 100


@pytest.mark.parametrize(("owner", "payloads"), [(RETURN, ["new"]), (TIMED, [])])
def test_a_replacement_yields_to_a_removed_owner_only_if_that_has_a_time(
    owner, payloads, cluster, database, queue, target, relay
):
    def read(request):
        while leases:
            queue.request("POST", f"/v1/leases/{leases.pop()}/nack", {"dead": True})
        queue.request("POST", f"{queue.path}/purge", {"state": "dead"})
        request.reply(*request.forward(cluster))

    queue.enqueue("owner", unique=owner)
    leases = [queue.lease()]
    proxy(cluster, target, read)
    database.insert(queue.name, {"payload": "new", "unique": TIMED | {"on_conflict": "replace"}})
    relay("--drain", FERRY_SERVER=target.url).succeeds()
    assert (database.errors(), queue.payloads()) == ({}, payloads)


def test_a_replacement_without_a_time_awaits_the_key(database, queue, relay):
    queue.enqueue("owner", unique=TIMED)
    queue.request("POST", f"/v1/leases/{queue.lease()}/ack", {})
    database.fill(queue.name, 1, unique=RETURN | {"on_conflict": "replace"})
    process = relay("--drain")
    wait_until(lambda: process.poll() == 0 or "held" in process.messages, "it has decided")
    assert database.waiting() == 1
