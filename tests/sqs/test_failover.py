"""Real applications go on while the leader is killed. Their node is a follower."""

import concurrent.futures
import importlib
import os
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from conftest import Cluster, Queue, refused, wait_for


@pytest.fixture
def cluster():
    with Cluster() as cluster:
        yield cluster


def test_celery_runs_every_task(cluster, tmp_path, monkeypatch):
    notes = tmp_path / "notes"
    notes.touch()
    monkeypatch.setenv("NOTES", str(notes))
    monkeypatch.setenv(
        "BROKER_URL",
        cluster.node("follower")["http"].replace("http://", "sqs://any:any@"),
    )
    note = importlib.import_module("celery_app").note
    command = [
        sys.executable,
        "-m",
        "celery",
        "-A",
        "celery_app",
        "worker",
        "--concurrency",
        "4",
    ]
    workers = [
        subprocess.Popen(
            [*command, "--hostname", name],
            cwd=Path(__file__).parent,
            env={**os.environ, "C_FORCE_ROOT": "1"},
        )
        for name in ("one", "two")
    ]

    def done():
        return set(map(int, notes.read_text().split()))

    def kill():
        wait_for("the first tasks", lambda: len(done()) >= 200, 120)
        cluster.kill_leader()

    try:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            killing = pool.submit(kill)
            for number in range(1_000):
                if number == 800:
                    killing.result()
                note.delay(number)
        wait_for("all tasks", lambda: done() == set(range(1_000)), 180)
        assert [worker.poll() for worker in workers] == [None, None]
    finally:
        for worker in workers:
            worker.terminate()
        for worker in workers:
            worker.wait(60)


def test_without_a_majority_long_polls_are_empty_and_other_actions_fail(cluster):
    follower = cluster.node("follower")
    queue = Queue(cluster.client(follower["http"]), "mail", {})
    for node in {1, 2, 3} - {follower["id"]}:
        cluster.ferry("dev", "--data-dir", str(cluster.data), "kill", str(node))
    assert queue.receive(WaitTimeSeconds=1) == []
    with refused("ServiceUnavailable", status=503):
        queue.send()


def test_a_fifo_queue_keeps_the_order_of_each_group(cluster):
    fifo = Queue(
        cluster.client(retries=5),
        "orders.fifo",
        {"FifoQueue": "true", "ContentBasedDeduplication": "true"},
    )
    seen = {group: [] for group in "abcde"}
    stop = threading.Event()

    def produce(group):
        for number in range(100):
            if (group, number) == ("a", 50):
                cluster.kill_leader()
            fifo.send(f"{group} {number}", MessageGroupId=group)

    def consume():
        while not stop.is_set():
            for message in fifo.receive(WaitTimeSeconds=1, VisibilityTimeout=20):
                group, number = message["Body"].split()
                seen[group].append(int(number))
                fifo.delete(message)

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        consumers = [pool.submit(consume) for _ in range(3)]
        try:
            list(pool.map(produce, seen))
            wait_for("an empty queue", lambda: fifo.counts() == (0, 0, 0))
        finally:
            stop.set()
        for consumer in consumers:
            consumer.result()
    assert seen == {group: list(range(100)) for group in seen}
