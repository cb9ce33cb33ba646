"""Fills a cluster with a million tasks in 1,000 queues, and prints how long its pages take.

scripts/bench dashboard [FINISHED]      by default 20000000 archived tasks, which need 10 GB of disk
"""

import http.client
import json
import statistics
import string
import sys
import time
from datetime import UTC, datetime
from typing import Any
from urllib.parse import quote

import archive
from cluster import Cluster

QUEUES = 1_000
ROUNDS = 21
HOUR_MS = 3_600_000
node = http.client.HTTPConnection("127.0.0.1")


def send(method: str, path: str, body: object = None) -> bytes:
    headers = {"Content-Type": "application/json", "Ferry-Timeout-Ms": "60000"}
    node.request(method, path, None if body is None else json.dumps(body), headers)
    response = node.getresponse()
    text = response.read()
    if response.status >= 300:
        sys.exit(f"{method} {path}: {response.status} {text[:300]!r}")
    return text


def api(method: str, path: str, body: object = None) -> Any:
    return json.loads(send(method, "/v1" + path, body))


def fill_queue(number: int) -> None:
    """Leaves 820 tasks ready, 80 succeeded, 90 dead of 50 different errors, and 10 leased."""
    queue = f"/queues/queue-{number}"
    tasks = [
        {
            "type": f"type-{index % 10}",
            "labels": {"tenant": f"tenant-{index % 100}"},
            "payload": {"to": f"user-{index}@example.org", "text": "x" * 100},
        }
        for index in range(1_000)
    ]
    send("POST", f"/v1{queue}/tasks", {"tasks": tasks})
    lease = {"max": 180, "worker": f"worker-{number}", "lease_ms": HOUR_MS}
    leases = [task["lease"]["id"] for task in api("POST", f"{queue}/dequeue", lease)["tasks"]]
    settle: list[object] = [{"action": "ack", "lease": lease} for lease in leases[:80]]
    for index, lease_id in enumerate(leases[80:170]):
        frames = '  File "shop.py", line 3, in charge\n' * 10
        error = f"{string.ascii_letters[index % 50]}Error: timeout for user {index}"
        error = f"Traceback (most recent call last):\n{frames}{error}"
        settle.append({"action": "nack", "lease": lease_id, "dead": True, "error": error})
    send("POST", "/v1/leases/settle", {"settle": settle})


def fill() -> dict[str, str]:
    """Returns the pages to measure, by name."""
    for number in range(QUEUES):
        fill_queue(number)
    for number in range(200):
        task = {"queue": "queue-0", "payload": number}
        api(
            "PUT",
            f"/schedules/s{number}",
            {"cron": "0 9 * * 1-5", "queue": "queue-0", "task": {"payload": 1}},
        )
        api(
            "PUT",
            f"/limits/l{number}",
            {"match": {"type": f"t{number}"}, "max_concurrency": 5},
        )
        steps = [{**task, "ref": f"step-{index}", "depends_on": ["first"]} for index in range(20)]
        workflow = api("POST", "/workflows", {"tasks": [{**task, "ref": "first"}, *steps]})
    failure = api("GET", "/failures?limit=1")["failures"][0]
    paths = [
        "/",
        "/queues",
        "/queues/queue-0",
        "/tasks",
        "/tasks?state=dead",
        "/failures",
        "/workers",
    ]
    paths += [
        "/workers/worker-0",
        "/schedules",
        "/schedules/s0",
        "/workflows",
        "/limits",
        "/cluster",
        "/types",
        "/queues/queue-0/keys",
    ]
    pages = {path: path for path in [*paths, "/search/terms.txt"]}
    pages["a dead task"] = f"/tasks/{failure['last_task']}"
    pages["a workflow"] = f"/workflows/{workflow['id']}"
    pages["a group of failures"] = f"/tasks?queue={failure['queue']}&failure={failure['failure']}"
    for terms in [
        "queue:queue-7",
        "type:type-3 label:tenant=tenant-3",
        "error:timeout",
        "error:none",
    ]:
        pages[terms] = f"/tasks?text={quote(terms)}"
    pages["payload:none"] = "/tasks?payload=none"
    return pages


def fill_archive(count: int) -> dict[str, str]:
    """Runs tasks in a queue that keeps them, and returns the pages that read them."""
    api("PUT", "/queues/mail", {"result_retention_ms": 720 * HOUR_MS})
    owner = archive.Node("", "unused")
    times: list[float] = []
    owner.connection = node
    archive.fill(owner, range(count), times)
    node.close()
    middle = f"{datetime.fromtimestamp(times[len(times) // 2], UTC):%FT%T}Z"
    pages = {"an archived task": f"/tasks/t{count // 2}"}
    pages |= {path: path for path in ["/queues/mail", "/types/mail?type=mail.rare"]}
    for terms in ["state:succeeded", "label:to=77", "type:mail.rare", "type:mail.kind3"]:
        pages[terms] = f"/tasks?text={quote(terms)}"
    return pages | {f"{it}:TIME": f"/tasks?{it}={middle}" for it in ["since", "until"]}


def milliseconds(path: str) -> float:
    start = time.perf_counter()
    send("GET", path)
    return (time.perf_counter() - start) * 1_000


def main(finished: int) -> None:
    archived = fill_archive(finished) if finished else {}
    pages = fill() | archived
    print(f"{'page':36} median ms  slowest ms")
    for name, path in pages.items():
        times = [milliseconds(path) for _ in range(ROUNDS)]
        print(f"{name:36} {statistics.median(times):9.1f} {max(times):11.1f}", flush=True)


if __name__ == "__main__":
    with Cluster(1) as cluster:
        node.port = cluster.port
        main(int(sys.argv[1]) if sys.argv[1:] else 20_000_000)
