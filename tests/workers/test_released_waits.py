"""Each library finishes the tasks that its releases have left waiting; see `record_waiting.py`."""

import contextlib
import json
from pathlib import Path

import pytest

from cluster import Cluster
from conftest import APPS, HERE, Queue
from test_durable import records, result, signal

BACKUPS = sorted(HERE.parent.glob("releases/*/waiting.ferry"))
assert BACKUPS


@pytest.mark.parametrize("backup", BACKUPS, ids=lambda it: it.parent.name)
def test_waiting_tasks_finish_and_repeat_no_step(
    backup: Path, language: str, tmp_path: Path
) -> None:
    expected = json.loads(backup.with_suffix(".json").read_text())[language]
    with (
        Cluster(nodes=1, backup=backup) as cluster,
        contextlib.closing(Queue(cluster, language, tmp_path, language)) as queue,
    ):

        def begun() -> list[object]:
            kinds = ("sleep", "wait", "children")
            return [records(queue, task, kind) for task in expected["tasks"] for kind in kinds]

        recorded = begun()
        queue.programs = APPS
        queue.start_worker()
        for task, sent in expected["signals"].items():
            signal(queue, task, **sent)
        for task, ending in expected["tasks"].items():
            assert result(queue, task) == ending["result"]
        # Only the last step of each task is left to run.
        keys = [ending["key"] for ending in expected["tasks"].values()]
        assert sorted(it["key"] for it in queue.reports("ran")) == sorted(keys)
        assert begun() == recorded
