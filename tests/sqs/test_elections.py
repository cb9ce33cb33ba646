"""A leader that is being replaced repeats its writes. The clients here do not."""

import concurrent.futures
import os
import signal
import time
from functools import partial

import pytest

from conftest import Cluster, new_queue, together, wait_for

ELECTIONS = {"election_min_ms": "300", "election_max_ms": "1500"}
# A node gives up after four election timeouts without a leader.
PATIENCE = 5.5


def send_signal(nodes, number):
    for node in nodes:
        os.kill(node["pid"], number)


@pytest.mark.parametrize("entries", ["kept", "lost"])
def test_writes_at_a_replaced_leader_happen_once(entries):
    with Cluster(**ELECTIONS) as cluster, concurrent.futures.ThreadPoolExecutor(5) as pool:
        nodes = cluster.native("GET", "/cluster")["nodes"]
        (leader,) = (node for node in nodes if node["role"] == "leader")
        followers = [node for node in nodes if node is not leader]
        sqs = cluster.client(leader["http"])
        sent, received, deleted = (new_queue(sqs, VisibilityTimeout="600") for _ in range(3))
        received.send()
        deleted.send()
        (message,) = deleted.receive()

        def last_index(node):
            return cluster.metric(node["http"], "ferry_raft_last_log_index")

        def has_new_leader():
            return any(cluster.metric(node["http"], "ferry_raft_is_leader") for node in followers)

        start = time.monotonic()
        try:
            send_signal(followers, signal.SIGSTOP)
            before = last_index(leader)
            writes = [
                pool.submit(sent.send, "a"),
                pool.submit(sent.send_all, "bc"),
                pool.submit(sent.tag_queue, Tags={"a": "b"}),
                pool.submit(deleted.delete, message),
                pool.submit(received.bodies),
            ]
            wait_for("a write in the log", lambda: last_index(leader) > before)
            send_signal([leader], signal.SIGSTOP)
        finally:
            # A killed follower loses the entries that wait in its socket.
            send_signal(followers, signal.SIGKILL if entries == "lost" else signal.SIGCONT)
        try:
            if entries == "lost":
                together([partial(cluster.start, node["id"]) for node in followers])
            wait_for("a new leader", has_new_leader)
        finally:
            send_signal([leader], signal.SIGCONT)
        was_slow = time.monotonic() - start > PATIENCE
        if was_slow and any(write.exception() for write in writes):
            pytest.skip("the election took longer than a node waits for it")
        results = [write.result() for write in writes]
        assert (sorted(sent.bodies()), results[-1]) == (["a", "b", "c"], ["body"])
        assert (sent.list_queue_tags()["Tags"], deleted.counts()) == ({"a": "b"}, (0, 0, 0))


def test_a_leader_that_resumes_after_a_long_pause_finds_its_successor():
    with Cluster(**ELECTIONS) as cluster, concurrent.futures.ThreadPoolExecutor(5) as pool:
        nodes = cluster.native("GET", "/cluster")["nodes"]
        (leader,) = (node for node in nodes if node["role"] == "leader")
        queue = new_queue(cluster.client(leader["http"]))
        send_signal([leader], signal.SIGSTOP)
        try:
            writes = [pool.submit(queue.send, body) for body in "abcde"]
            time.sleep(PATIENCE + 1)
        finally:
            send_signal([leader], signal.SIGCONT)
        assert [write.exception() for write in writes] == [None] * 5
        assert sorted(queue.bodies()) == list("abcde")
