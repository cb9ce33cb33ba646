"""Output, open steps and `watch` in each language."""

import asyncio
import contextlib
import os
import time
from signal import SIGKILL

import pytest

from cluster import Cluster, wait_until
from conftest import only_pull
from ferry_queue import App
from test_durable import GO, call, follow, result, run, signal, until_waiting

pytestmark = [pytest.mark.usefixtures("typed_tasks"), only_pull]


def open_steps(queue, task):
    steps = queue.cluster.get(f"/v1/tasks/{task}/records").get("open_steps", [])
    return [(it["name"], it["state"]) for it in steps]


def start_watching(queue, task, after=0):
    with queue.output.open("a") as out:
        return queue.start(queue.language, ["watch", task, after], {}, stdout=out)


def test_a_replay_repeats_no_chunk_and_a_wait_loses_none(queue):
    queue.start_worker()
    steps = [run("a", emit=[1, 2]), {"emit": [3]}, GO, {"emit": [4]}, call(run("b", emit=[0]))]
    task = follow(queue, *steps, {"emit": [5]}, {"sleep": "nap", "ms": 300}, {"emit": [{"n": 6}]})
    assert until_waiting(queue, task)["last_chunk"] == 3
    signal(queue, task)
    result(queue, task)
    assert start_watching(queue, task).wait(30) == 0
    assert [it["value"] for it in queue.reports("chunk")] == [1, 2, 3, 4, 5, {"n": 6}]
    assert {"name": "a", "state": "succeeded"} in queue.reports("step")
    assert queue.reports("status") == [{"state": "succeeded"}]
    assert start_watching(queue, task, 5).wait(30) == 0
    assert [it["number"] for it in queue.reports("chunk")[6:]] == [6]


def test_the_step_that_runs_or_has_failed_is_known(queue):
    queue.start_worker()
    steps = run("a"), run("slow", "wait", queue.gate), run("charge", "fail", "no funds", emit=["x"])
    task = follow(queue, *steps, max_attempts=2)
    wait_until(lambda: open_steps(queue, task) == [("slow", "running")], "the step is reported")
    queue.gate.touch()
    queue.until(task, "dead")
    assert open_steps(queue, task) == [("charge", "failed")]
    step = queue.cluster.events(task, "step")[-1]
    assert (step["tries"], "no funds" in step["error"]) == (2, True)
    assert [(it["attempt"], it["value"]) for it in queue.cluster.events(task, "chunk")] == [
        (1, "x"),
        (2, "x"),
    ]


def test_a_flood_loses_only_old_chunks_and_the_job_goes_on(queue):
    queue.start_worker()
    task = follow(queue, {"emit": ["x" * 60_000], "times": 200}, {"emit": ["last"]})
    result(queue, task)
    chunks, gaps = queue.cluster.events(task, "chunk"), queue.cluster.events(task, "gap")
    lost = [number for it in gaps for number in range(it["first"], it["last"] + 1)]
    assert sorted(lost + [it["number"] for it in chunks]) == list(range(1, 202))
    assert chunks[-1]["value"] == "last"


@pytest.mark.parametrize("language", ["python"])
def test_a_timeout_does_not_end_the_updates_in_asyncio(queue):
    async def chunks(updates):
        values, timeouts = [], 0
        with contextlib.suppress(StopAsyncIteration):
            while True:
                try:
                    update = await asyncio.wait_for(anext(updates), 0.2 * (1 + timeouts))
                    values += [update.chunk.value] if update.chunk else []
                except asyncio.TimeoutError:
                    timeouts += 1
                    if values:
                        queue.gate.touch()
        return values

    queue.start_worker()
    task = follow(queue, {"emit": [1]}, run("a", "wait", queue.gate), {"emit": [2]})
    assert asyncio.run(chunks(App(servers=queue.cluster.servers).job(task).awatch())) == [1, 2]


class TestWithKills:
    @pytest.fixture
    def cluster(self):
        with Cluster() as cluster:
            yield cluster

    def test_output_before_a_release_outlasts_an_outage(self, queue):
        queue.start_worker()
        steps = {"order": {"do": "wait", "text": str(queue.gate)}}, {"emit": ["last"]}
        task = follow(queue, *steps, {"order": {"do": "snooze", "text": ""}}, lease_ms=600_000)
        queue.until(task, "leased")
        queue.until_reported("before", task)
        pids = [queue.cluster.pid(node) for node in (1, 2, 3)]
        for pid in pids:
            os.kill(pid, SIGKILL)
        queue.gate.touch()
        # The outage must be longer than one try of a request.
        time.sleep(12)
        for node in (1, 2, 3):
            queue.cluster.start(node, waits=node > 1)
        assert queue.until(task, "scheduled")["last_chunk"] == 1

    def test_a_watcher_goes_on_at_another_node(self, queue):
        queue.start_worker()
        task = follow(queue, *[it for n in range(3) for it in (run("a", emit=[n]), GO)])
        watcher = start_watching(queue, task)
        for count in (1, 2, 3):
            queue.until_reported("chunk", None, count)
            # The watcher begins at the first node, and must move at least once.
            queue.cluster.kill(count)
            queue.cluster.start(count)
            signal(queue, task)
        assert watcher.wait(60) == 0
        assert [it["value"] for it in queue.reports("chunk")] == [0, 1, 2]
        assert queue.reports("status")[-1] == {"state": "succeeded"}
