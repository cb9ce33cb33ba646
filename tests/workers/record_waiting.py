"""Leaves tasks of each library waiting between durable steps, for `test_released_waits.py`.

Writes two files into the folder in its argument. `waiting.ferry` is a backup with a queue for each
language. `waiting.json` has the signals that end the waits, and what must happen then.
"""

import contextlib
import json
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from cluster import Cluster, binary, wait_until
from conftest import APPS, Queue, parse_time
from test_durable import GO, call, follow, ran, records, run, signal, stop, until_waiting

# Outlasts the recording, but not the patience of a test that follows at once.
SLEEP_MS = 20_000
SIGNAL = {"name": "go", "value": {"by": "grüße"}}


def leave_waiting(queue: Queue) -> dict[str, Any]:
    """Stops a worker while its tasks wait for a signal, for children and for the end of a sleep."""
    worker = queue.start_worker()
    expected = {}

    def begin(steps: list[Any], values: list[Any]) -> str:
        task = follow(queue, run("a", "return", "before"), *steps, run("a"), max_attempts=1)
        enqueued_at = round(parse_time(queue.task(task)["enqueued_at"]).timestamp() * 1000)
        expected[task] = {"result": ["before", *values, "a"], "key": f"{task}:{enqueued_at}:a:1"}
        return task

    early = {"name": "go", "value": 1}
    steps = [run("b", "fail", catch=True), {"wait": ["never"], "ms": 1}, GO, GO]
    listener = begin(steps, ["RunFailed", None, early, SIGNAL])
    until_waiting(queue, listener, 2)
    signal(queue, listener, **early)
    until_waiting(queue, listener, 3)

    parent = begin([call(run("c"), GO)], [[["c"], [SIGNAL]]])
    wait_until(lambda: records(queue, parent, "outcome"), "the first child has ended")
    tasks = queue.cluster.get(f"/v1/tasks?queue={queue.name}")["tasks"]
    [child] = [it["id"] for it in tasks if it["id"] not in expected and it["state"] != "succeeded"]
    until_waiting(queue, child)

    sleeper = begin([{"sleep": "nap", "ms": SLEEP_MS}], [None])
    wait_until(lambda: records(queue, sleeper, "sleep"), "the sleep has begun")
    stop(worker)
    assert sorted(ran(queue)) == ["a", "a", "a", "b", "c"]
    assert queue.counts()["scheduled"] == 4, queue.counts()
    return {"signals": dict.fromkeys([listener, child], SIGNAL), "tasks": expected}


def record(folder: Path) -> None:
    expected = {}
    with Cluster(nodes=1) as cluster:
        for language in APPS:
            with (
                tempfile.TemporaryDirectory() as scratch,
                contextlib.closing(Queue(cluster, language, Path(scratch), language)) as queue,
            ):
                queue.programs = APPS
                expected[language] = leave_waiting(queue)
        backup = ["backup", folder / "waiting.ferry", "--server", cluster.url(1)]
        subprocess.check_call([binary(), *backup])
    (folder / "waiting.json").write_text(json.dumps(expected) + "\n")


if __name__ == "__main__":
    record(Path(sys.argv[1]))
