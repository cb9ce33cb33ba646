"""Many tasks with random exceptions, while workers are stopped or killed and the leader dies."""

from __future__ import annotations

import os
from collections import Counter

import pytest

from cluster import wait_until
from workers import MODES, all_tasks, counts, finished, load_shop, worker

TASKS = int(os.environ.get("FERRY_TASKS", "600" if "FERRY_TEST_ONCE" in os.environ else "2400"))
SLOTS = 4
KILLS = 2
# The calls of a task by its fate, if no worker is killed.
CALLS = {"ok": 1, "once": 2, "always": 2, "final": 1, "snooze": 2}


@pytest.mark.parametrize("mode", MODES)
def test_each_task_ends_once(own_cluster, name, monkeypatch, tmp_path, mode):
    cluster, shop, file = own_cluster, load_shop(own_cluster, name, monkeypatch), tmp_path / "calls"
    task = shop.gamble_async if mode == "asyncio" else shop.gamble
    steps = [task.step(number, str(file)) for number in range(TASKS)]
    options = ("--mode", mode, "--slots", str(SLOTS), "--log-level", "info")

    # A worker may finish all that is enqueued, so each round brings its own tasks.
    rounds = (steps[start : start + TASKS // 6] for start in range(0, TASKS, TASKS // 6))

    def work(count):
        goal = min(finished(cluster, name) + count, TASKS)
        shop.app.enqueue_many(next(rounds, []))
        wait_until(lambda: finished(cluster, name) >= goal, f"{goal} tasks have ended")

    for kills_leader in (False, True, False):
        with worker(tmp_path, *options) as process:
            work(TASKS // 50)
            if kills_leader:
                leader = cluster.kill_leader()
                work(TASKS // 50)
                cluster.start(leader)
            process.stop()
        assert counts(cluster, name)["leased"] == 0
        assert cluster.get("/v1/workers")["workers"] == []
    assert not any(task.get("lost_leases") for task in all_tasks(cluster, name))

    for _ in range(KILLS):
        with worker(tmp_path, *options, "--session", "3"):
            work(TASKS // 50)
    with worker(tmp_path, *options) as process:
        while finished(cluster, name) < TASKS:
            work(1_000)
        process.stop()

    tasks, calls = all_tasks(cluster, name), Counter(map(int, file.read_text().split()))
    assert max(task.get("lost_leases", 0) for task in tasks) <= KILLS
    for number, task in enumerate(tasks):
        fate, lost = shop.fate(number), task.get("lost_leases", 0)
        assert abs(calls[number] - CALLS[fate]) <= lost, task
        if fate == "always":
            ending = ("dead", f"NotFound: user {number} not found")
        elif fate == "final":
            ending = ("dead", f"NonRetryableError: order {number} is invalid")
        else:
            ending = ("succeeded", number * 2)
        assert (
            task["state"],
            task.get("result", task.get("last_error", "").split("\n")[0]),
        ) == ending
    assert len(tasks) == TASKS
