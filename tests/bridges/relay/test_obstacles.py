"""Rows that meet locks, triggers, ended tasks and older nodes."""

import psycopg
import pytest

from cluster import wait_until

LOCK_FIRST = "SELECT FROM ferry_outbox WHERE position = 1 FOR UPDATE NOWAIT"


def test_a_locked_row_holds_only_its_key_and_is_sent_as_edited(database, queue, relay):
    database.fill(queue.name, 2, key="k")
    database.insert(queue.name, {"payload": "free"})
    with database.connect() as editor:
        body = '{"payload": "edited", "key": "k"}'
        editor.execute("UPDATE ferry_outbox SET body = %s WHERE position = 1", [body])
        relay()
        database.until_waiting(2)
    database.until_waiting(0)
    assert queue.payloads() == ["free", "edited", 1]


def test_a_locked_row_is_named(database, queue, relay):
    database.fill(queue.name, 2)
    with database.connect() as editor:
        editor.execute(LOCK_FIRST)
        process = relay()
        database.until_waiting(1)
        assert "row 1 is held" in process.stop().messages


def test_a_row_cannot_be_edited_while_it_is_sent(cluster, database, queue, target, relay):
    target.answer = lambda it: it.hold() if it.body else it.reply(*it.forward(cluster))
    database.fill(queue.name, 1)
    relay(FERRY_SERVER=target.url)
    wait_until(lambda: any(it.body for it in target.requests), "the row is sent")
    with pytest.raises(psycopg.errors.LockNotAvailable):
        database.execute(LOCK_FIRST)


def test_a_trigger_that_keeps_rows_is_reported(database, queue, relay):
    database.execute("""
        CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
        CREATE TRIGGER keep BEFORE DELETE ON ferry_outbox FOR EACH ROW EXECUTE FUNCTION keep()""")
    database.fill(queue.name, 1)
    process = relay()
    process.until_printed("trigger")
    assert "\n1 relayed" in process.stop().messages


def test_a_field_that_an_older_node_lacks_holds_its_key(cluster, database, queue, target, relay):
    def answer(request):
        if not is_upgraded:
            request.body = request.body.replace(b"on_failure", b"on_unknown")
        request.reply(*request.forward(cluster))

    is_upgraded, target.answer = False, answer
    database.fill(queue.name, 1, key="k", on_failure=True)
    database.insert(queue.name, {"payload": 1, "key": "k"})
    process = relay(FERRY_SERVER=target.url)
    process.until_printed("row 1")
    assert "newer cluster" in process.messages
    is_upgraded = True
    database.until_waiting(0)
    assert queue.payloads() == [0, 1]


def test_a_replacement_does_not_await_a_task_that_has_ended(database, queue, relay):
    unique = {"key": "u", "on_conflict": "replace", "until": 86_400_000}
    queue.enqueue(unique=unique)
    queue.request("POST", f"/v1/leases/{queue.lease()}/ack", {})
    database.fill(queue.name, 1, key="k", unique=unique)
    database.insert(queue.name, {"payload": "later", "key": "k"})
    process = relay("--drain")
    wait_until(lambda: process.poll() == 0 or "held" in process.messages, "it has decided")
    assert queue.payloads() == [0, "later"]
