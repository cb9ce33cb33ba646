"""Nodes neither waste disk space nor hide that they lack it."""

import re

from cluster import wait_until
from nodes import MIB, Nodes, needs_mounts, small_disk


@needs_mounts
def test_a_node_without_room_for_a_snapshot_says_so_and_blocks_nothing():
    with Nodes(log_entries_kept="0", disk_free_min_bytes=str(8 * MIB)) as nodes:
        leader, other, small = nodes.roles()
        nodes.kill(small)
        nodes.fill(leader, 30)
        nodes.purge_log(leader)
        nodes.purge_log(other)
        with small_disk(nodes.directory(small), 24 * MIB) as resize:
            nodes.launch(small, "no room for the snapshot")
            wait_until(lambda: "lacks" in nodes.send(small, "GET", "/readyz").text, "a reason")
            missing = re.search(r"lacks (\d+) bytes", nodes.send(small, "GET", "/readyz").text)

            def enqueue_until(condition):
                def step():
                    answer = nodes.send(leader, "POST", "/v1/queues/q/tasks", {"payload": 1})
                    assert answer.status_code == 201, answer.text
                    return condition()

                wait_until(step, "the node notices the new size")

            removal = nodes.send(leader, "DELETE", f"/v1/cluster/nodes/{other}")
            assert removal.status_code == 409 and "caught up" in removal.text
            resize(7 * MIB)
            enqueue_until(lambda: "too little free space" in nodes.log(small))
            enqueue_until(lambda: missing[0] not in nodes.send(small, "GET", "/readyz").text)
            resize(24 * MIB + int(missing[1]))
            enqueue_until(lambda: nodes.is_ready(small))


def test_no_file_is_rewritten_because_of_its_age():
    with Nodes(1) as nodes:
        # RocksDB replaces some defaults when it opens a database, and stores the result.
        options = max(nodes.directory(1).glob("group-1/state/*/OPTIONS-*")).read_text().split()
        assert {"periodic_compaction_seconds=0", "ttl=0"} <= set(options)


def test_metrics_show_the_state_and_the_writes_that_a_full_disk_rejects():
    with Nodes(1, disk_free_min_bytes=str(1 << 50)) as nodes:
        write = {"path": "/v1/queues/q/tasks", "body": {"payload": 1}}
        writes = [{**write, "idempotency_key": key} for key in "abc"]
        nodes.send(1, "POST", "/v1/writes", {"writes": writes}).raise_for_status()
        nodes.send(1, "GET", "/?Action=ListQueues").raise_for_status()
        metrics = nodes.send(1, "GET", "/metrics").text.splitlines()
        assert 'ferry_http_combined_writes_total{status="507"} 3' in metrics
        assert 'ferry_http_requests_total{route="sqs",status="200"} 1' in metrics
    with Nodes(1) as nodes:
        nodes.fill(1, 2)
        nodes.snapshot(1)
        line = f"ferry_disk_state_bytes {sum(it.stat().st_size for it in nodes.tables(1))}\n"
        wait_until(lambda: line in nodes.send(1, "GET", "/metrics").text, line)
