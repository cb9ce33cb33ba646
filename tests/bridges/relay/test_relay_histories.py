"""Many transactions, in random orders and with killed processes."""

import random
import sys
from pathlib import Path

import pytest

from cluster import Cluster, wait_until
from databases import insert
from processes import SEEDS, TASKS
from queues import HTTP, Queue, by_key

CONFLICTS = ["reject", "return", "replace"]


def test_tasks_equal_the_commits_of_many_transactions(postgres, database, relay, spawn):
    def shop():
        program = Path(__file__).with_name("shop.py")
        return spawn(sys.executable, program, database.url, queue.name, TASKS)

    def until_commits(count):
        with database.connect() as connection:
            query = "SELECT count(*) FROM orders"
            wait_until(lambda: connection.execute(query).fetchone()[0] >= count, f"{count} commits")

    database.execute("CREATE TABLE orders (number int PRIMARY KEY)")
    with Cluster() as cluster:
        queue = Queue(cluster)
        application, process = shop(), relay("--interval=10ms", cluster=cluster)
        victims = ["relay", "application", "relay", "database", "relay", "relay", "leader", "relay"]
        for number, victim in enumerate(victims, 1):
            until_commits(TASKS // 20 * number)
            if victim == "relay":
                process.kill()
                process = relay("--interval=10ms", cluster=cluster)
            elif victim == "leader":
                cluster.kill_leader()
            else:
                if victim == "database":
                    postgres.kill()
                    postgres.start()
                application.kill()
                application = shop()
        application.succeeds()
        database.until_waiting(0)
        commits = [number for [number] in database.execute("SELECT * FROM orders ORDER BY 1")]
        assert len(commits) == TASKS // 2 and not database.errors()
        assert by_key(queue.payloads(), 101) == by_key(commits, 101)


@pytest.mark.parametrize("seed", SEEDS)
def test_each_valid_commit_is_one_task_in_the_order_of_its_key(seed, cluster, database, relay):
    chance, keys = random.Random(seed), 3
    options = ["--interval=5ms", *chance.choice([[], ["--unique-for=1h"]])]
    relays = [relay(*options) for _ in range(chance.randint(1, 3))]
    queues = [Queue(cluster) for _ in range(2)]
    # Each key has its own connection, so only the transactions of different keys overlap.
    connections = [(database.connect(), []) for _ in range(keys)]
    committed = []
    for step in range(600):
        key, queue, dice = chance.randrange(keys), chance.choice(queues), chance.random()
        connection, pending = connections[key]
        if dice < 0.6:
            number, is_valid = step * keys + key, chance.random() < 0.9
            task = {"payload": number, "key": str(key), "priority": 4 if is_valid else 99}
            task["labels"] = {"padding": "x" * chance.choice([1, 100])}
            workflow = {"tasks": [task | {"ref": "a", "queue": queue.name}]}
            forms = [(queue.name, task), (queue.name, {"tasks": [task]}), (None, workflow)]
            row = insert(connection, *chance.choice(forms))
            pending.append((queue, number) if is_valid else (None, row))
        elif dice < 0.8:
            connection.commit()
            committed += pending
            pending.clear()
        elif dice < 0.88:
            connection.rollback()
            pending.clear()
        elif dice < 0.98:
            queue.configure(max_bytes=chance.randint(1, 10_000))
        else:
            process = relays.pop(0)
            chance.choice([process.kill, process.terminate])()
            relays.append(relay(*options))
    for connection, _ in connections:
        connection.close()
    for queue in queues:
        queue.configure()
    database.until_waiting(0)
    assert database.errors().keys() == {row for queue, row in committed if not queue}
    for queue in queues:
        expected = [number for it, number in committed if it is queue]
        assert by_key(queue.payloads(), keys) == by_key(expected, keys)


@pytest.mark.parametrize("seed", SEEDS)
def test_rows_with_unique_keys_equal_direct_enqueues_at_their_commits(
    seed, cluster, database, relay
):
    """The relay is late, and may be killed. Workers act only once it has caught up."""
    chance, relayed, direct = random.Random(seed), Queue(cluster), Queue(cluster)
    process = relay("--interval=5ms")
    for step in range(200):
        dice = chance.random()
        if dice < 0.8:
            unique = {"key": chance.choice("abcd"), "on_conflict": chance.choice(CONFLICTS)}
            unique |= {"until": 3_600_000} if unique["key"] == "d" else {}
            task = {"payload": step, "unique": unique, "key": "k" if dice < 0.4 else None}
            body = chance.choice([task, {"tasks": [task]}])
            with database.connect() as connection:
                # A direct enqueue would have expired long before the other one.
                if dice < 0.2 and unique["key"] != "d":
                    stale = {"payload": step, "unique": {"key": unique["key"]}, "ttl_ms": 1000}
                    insert(connection, relayed.name, stale, created_at="2020-01-01")
                insert(connection, relayed.name, body)
            answer = HTTP.post(f"{cluster.url(1)}{direct.path}/tasks", json=body)
            assert answer.is_success or answer.json()["code"] == "already_exists"
        elif dice < 0.85:
            process.kill()
            process = relay("--interval=5ms")
        else:
            database.until_waiting(0)
            wait_until(lambda: not relayed.count("blocked"), "the stale rows have expired")
            for queue in (relayed, direct):
                # Rows with different keys may overtake each other, so all tasks run.
                while leases := queue.request("POST", f"{queue.path}/dequeue", {"max": 9}).json()[
                    "tasks"
                ]:
                    for task in leases:
                        queue.request("POST", f"/v1/leases/{task['lease']['id']}/ack")
    database.until_waiting(0)
    wait_until(lambda: not relayed.count("blocked"), "the stale rows have expired")
    ends = [
        sorted((it["payload"], it["state"]) for it in queue.tasks() if "ttl_ms" not in it)
        for queue in (relayed, direct)
    ]
    assert ends[0] == ends[1] and not database.errors()
