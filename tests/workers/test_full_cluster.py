"""The ordinary enqueues of jobs go on in a full cluster, and a refusal uses no attempt."""

import json
import os
import re

import httpx
import pytest

from cluster import TLS, Cluster, binary, wait_until
from conftest import APPS, Queue

# Few tasks fill these nodes. FERRY_MEMORY_MIB=512 runs this at full size.
SIZE = int(os.environ.get("FERRY_MEMORY_MIB", "0")) << 20
SETTINGS = {"memory_max_bytes": str(SIZE or 256 << 20)}
SCRIPT = f'for _ in $(seq "$(cat)"); do echo 0 | {binary()} enqueue "$FERRY_QUEUE" - || exit; done'


def order(generations, fan=1):
    successor = order(generations - 1) if generations > 2 else {"do": "", "text": ""}
    return {"do": "enqueue", "text": json.dumps([successor] * fan)}


def fill(queue, name, task):
    url, accepted = f"{queue.cluster.url(1)}/v1/queues/{name}/tasks", 0
    with httpx.Client(verify=TLS, timeout=30) as http:
        while (answer := http.post(url, json={"tasks": [task] * 100})).is_success:
            accepted += 100
    assert answer.json()["code"] == "memory_full"
    return accepted


def drain(queue):
    def has_drained():
        counts = queue.counts()
        assert not counts["dead"]
        return not any(counts[it] for it in ("scheduled", "ready", "leased", "retrying"))

    wait_until(has_drained, "the queue is empty", 3600 if SIZE else 120)
    assert not queue.cluster.get("/v1/failures")["failures"]


@pytest.fixture
def percent():
    return 1000


@pytest.fixture
def queue(language, percent, tmp_path):
    smaller = {} if SIZE else {"memory_reserved_percent": str(percent)}
    with Cluster(3 if SIZE else 1, **SETTINGS, **smaller) as cluster:
        queue = Queue(cluster, language, tmp_path)
        queue.programs = APPS | {"command": [binary()]}
        yield queue
        queue.close()


# The room that an attempt is promised does not shrink with the quota. In a tenth of the smallest
# one, it and the rows that are never evicted would take all the headroom of the first generation.
@pytest.mark.parametrize("percent", [400])
@pytest.mark.parametrize("fan", [1] if SIZE else [10])
def test_jobs_enqueue_successors(queue, fan):
    """With a fan, the successors of the first jobs fill the headroom."""
    job = {"type": "obey", "payload": order(3, fan), "max_attempts": 1, "on_failure": bool(SIZE)}
    if not SIZE:
        queue.request("POST", f"/v1/queues/{queue.name}/tasks", {"tasks": [job] * 100})
    accepted = fill(queue, queue.name if SIZE else "other", job)
    queue.start_worker(64 if SIZE else 8)
    drain(queue)
    metrics = httpx.get(f"{queue.cluster.url(1)}/metrics", verify=TLS).text
    assert 'status="507"' in metrics
    if not SIZE:
        added = re.search(f'(?m)^ferry_queue_enqueued_total{{queue="{queue.name}"}} (.+)', metrics)
        # Only the few successors that fitted as those of a producer can be added twice.
        assert float(added[1]) < 1.5 * 100 * (1 + 2 * fan)
    print(f"{accepted:,} jobs")


@pytest.mark.skipif(SIZE, reason="needs a small quota")
def test_a_job_whose_batches_do_not_fit_waits_in_place(queue):
    def metrics():
        return httpx.get(f"{queue.cluster.url(1)}/metrics", verify=TLS).text

    queue.enqueue("obey", {"do": "enqueue many", "text": "6000"})
    queue.start_worker(1)
    wait_until(lambda: re.search('status="(429|507)"} [1-9]', metrics()), "a batch is refused")
    assert not re.search('status="507"} [1-9]', metrics())


@pytest.mark.parametrize("language", ["python"])
def test_the_threads_of_a_job_enqueue_successors(queue):
    payload = order(2) | {"do": "enqueue in threads"}
    job = {"type": "obey", "payload": payload, "max_attempts": 1}
    queue.request("POST", f"/v1/queues/{queue.name}/tasks", {"tasks": [job] * 500})
    fill(queue, "other", {"payload": 1})
    queue.start_worker(8)
    drain(queue)


@pytest.mark.parametrize("language", ["command"])
def test_a_program_of_ferry_work_enqueues_successors(queue):
    queue.enqueue("any", 3, max_attempts=1)
    fill(queue, "other", {"payload": 1})
    queue.start("command", ["work", queue.name, "--", "bash", "-c", SCRIPT], {})
    drain(queue)
    assert queue.counts()["succeeded"] == 4
