"""Tests of the deprecated package `ferry`, and of the stored forms of release 0da5c6b0."""

from __future__ import annotations

import dataclasses
import json
import logging
import math
import pickle
import subprocess
import sys
import warnings
from pathlib import Path

import httpx
import pytest

import ferry_queue
from cluster import Cluster
from ferry_queue.running.exceptions import decode_error

with warnings.catch_warnings():
    warnings.simplefilter("ignore", DeprecationWarning)
    import ferry

WAIT = 30


def run_script(folder: Path, text: str) -> subprocess.CompletedProcess[str]:
    script = folder / "program.py"
    script.write_text(text)
    return subprocess.run([sys.executable, script], capture_output=True, text=True, timeout=60)


@pytest.mark.parametrize(
    "line", ["import ferry", "from ferry import aio", "from ferry.errors import Refused"]
)
def test_import_warns_once_at_the_line_of_the_program(tmp_path: Path, line: str) -> None:
    ended = run_script(tmp_path, f"import os\n{line}\n")
    assert ended.returncode == 0
    assert ended.stderr.startswith(f"{tmp_path}/program.py:2: DeprecationWarning")
    assert ended.stderr.count("DeprecationWarning") == 1


def test_old_exceptions_catch_new_ones() -> None:
    assert ferry.Refused is ferry_queue.RequestRejected
    assert ferry.NotWritten is ferry_queue.ClusterUnavailable


def test_renamed_members_warn_at_the_caller(cluster: Cluster, name: str) -> None:
    with ferry.DistributedTaskScheduler(name, servers=cluster.servers) as scheduler:
        future = scheduler.schedule_task(math.sqrt, 4)
        with pytest.warns(DeprecationWarning) as caught:
            assert future._task.ended is future._task.finished
            future.started()
            future.end({"state": "succeeded", "result": 1})
            future._task.end({"state": "succeeded", "result": 1})
    assert [warning.filename for warning in caught] == [__file__] * 4
    assert future.result() == 1


def test_options_keep_their_positions() -> None:
    options = ferry.TaskOptions(9, None, None, None, 3, "k", {"a": "b"})
    fields = {"priority": 9, "max_attempts": 3, "key": "k", "labels": {"a": "b"}}
    assert options.fields() == fields
    assert dataclasses.replace(options, key="other").fields() == {**fields, "key": "other"}


def test_task_done_marks_the_oldest_item(cluster: Cluster, name: str) -> None:
    with pytest.raises(KeyError), ferry.DistributedQueue(name, servers=cluster.servers) as queue:
        for item in "ab":
            queue.put(item)
            queue.get()
        queue.task_done()
        raise KeyError
    tasks = cluster.get(f"/v1/tasks?queue={name}")["tasks"]
    assert [task["state"] for task in tasks] == ["succeeded", "ready"]


def test_old_pickle_of_a_queue_works(cluster: Cluster, name: str) -> None:
    class Stored:
        def __reduce__(self) -> tuple[object, ...]:
            state = {"name": name, "maxsize": 0, "_options": (cluster.servers, 30.0, 30.0)}
            return object.__new__, (ferry.DistributedQueue,), state

    with pickle.loads(pickle.dumps(Stored())) as queue:
        queue.put(1)
        assert queue.get() == 1


def test_new_worker_does_not_retry_a_task_of_the_old_package(cluster: Cluster, name: str) -> None:
    with (
        ferry.Executor(name, 0, servers=cluster.servers) as executor,
        ferry_queue.DistributedTaskScheduler(name, servers=cluster.servers) as scheduler,
    ):
        scheduler.start_worker()
        future = executor.submit(math.sqrt, -1)
        assert isinstance(future.exception(WAIT), ValueError)
    task = cluster.get(f"/v1/tasks/{future.task_id}")
    assert (task["attempt"], task["payload"]) == (1, {"args": [-1], "kwargs": {}})


def test_max_attempts_also_limits_lost_leases(cluster: Cluster, name: str) -> None:
    with ferry.DistributedTaskScheduler(name, servers=cluster.servers) as scheduler:
        once = scheduler.schedule_call(math.sqrt, [4], {}, ferry.TaskOptions(max_attempts=1))
        plain = scheduler.schedule_task(math.sqrt, 4)
    assert cluster.get(f"/v1/tasks/{once.task_id}")["max_lost_leases"] == 1
    assert "max_lost_leases" not in cluster.get(f"/v1/tasks/{plain.task_id}")


def test_old_worker_fails_a_task_once_and_all_releases_decode_it(
    cluster: Cluster, name: str
) -> None:
    body = {"type": "math:sqrt", "payload": {"args": [-1], "kwargs": {}}}
    task_id = httpx.post(f"{cluster.url(1)}/v1/queues/{name}/tasks", json=body).json()["id"]
    with ferry.DistributedTaskScheduler(name, servers=cluster.servers) as scheduler:
        scheduler.run_worker(until_idle=True)
    task = cluster.get(f"/v1/tasks/{task_id}")
    assert (task["state"], task["attempt"]) == ("dead", 1)
    for text in (task["last_error"], task["last_error"].partition("\n")[2]):
        assert json.loads(text)["exception"] == "builtins:ValueError"
        assert isinstance(decode_error({**task, "last_error": text}), ValueError)


def test_function_of_the_script_can_be_scheduled_first(
    cluster: Cluster, name: str, tmp_path: Path
) -> None:
    script = f"""
import ferry
def one(): return 1
with ferry.DistributedTaskScheduler({name!r}, servers={cluster.servers!r}) as scheduler:
    future = scheduler.schedule_task(one)
    scheduler.run_worker(until_idle=True)
    print(future.result())
"""
    assert run_script(tmp_path, script).stdout == "1\n"


@pytest.mark.parametrize("logger", ["ferry", "ferry.worker"])
def test_old_loggers_set_the_level(caplog: pytest.LogCaptureFixture, logger: str) -> None:
    with caplog.at_level(logging.DEBUG, logger):
        logging.getLogger("ferry_queue.worker").debug("shown")
    assert caplog.messages == ["shown"]
