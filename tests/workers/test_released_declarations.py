"""The libraries of 0.2.0 compare declarations themselves. The suite `upgrade` runs this."""

import json
import os
import random
import subprocess
import sys
import uuid
from pathlib import Path

import pytest

from cluster import Cluster
from conftest import only_pull
from declaring import random_change, random_code, state_of
from test_declarations import NINE, deploy, state
from test_releases import OLD

PYTHON = """
import json, os, sys
from ferry_queue import App
app, code = App(os.environ["QUEUE"]), json.loads(sys.argv[1])
app.declare_queue(app.queue, **code["settings"])
for name, it in code["schedules"].items():
    step = app.named("t").options(priority=it["priority"]).step(it["input"])
    app.schedule(name, it["cron"], step)
app.declare(always=code["force"], prune_schedules=code["prune"])
"""
TYPESCRIPT = """
const { Ferry } = await import(process.env.PACKAGE);
const [ferry, code] = [new Ferry({ queue: process.env.QUEUE }), JSON.parse(process.argv[1])];
const { max_concurrency: maxConcurrency, max_lost_leases: maxLostLeases } = code.settings;
const maxTasks = code.settings.max_tasks;
ferry.declareQueue(ferry.queue, { maxConcurrency, maxLostLeases, maxTasks });
for (const [name, { cron, priority, input }] of Object.entries(code.schedules))
  ferry.schedule(name, ferry.named("t").step(input, { priority: priority ?? undefined }), { cron });
await ferry.declare({ declare: code.force ? "always" : "changes", pruneSchedules: code.prune });
"""
NEW = {"PACKAGE": str(Path("crates/client-typescript/dist/index.js").resolve())}


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize(
    "program",
    [[sys.executable, "-c", PYTHON], ["node", "--input-type=module", "-e", TYPESCRIPT]],
    ids=["python", "typescript"],
)
def test_old_libraries_new_ones_and_a_mix_leave_the_same_state(program, seed, cluster):
    chance = random.Random(seed)
    versions = [random_code(chance) for _ in range(3)]
    queues = [f"a-{uuid.uuid4().hex}" for _ in range(3)]
    for step in range(8):
        code = chance.choice(versions) | {it: chance.random() < 0.25 for it in ("force", "prune")}
        change, environment = random_change(chance), {"FERRY_SERVER": ",".join(cluster.servers)}
        for queue, library in zip(queues, [OLD, NEW, [OLD, NEW][step % 2]], strict=True):
            variables = os.environ | environment | library | {"QUEUE": queue}
            subprocess.run([*program, json.dumps(code)], env=variables, check=True)
        first, *others = (state_of(cluster, queue) for queue in queues)
        assert others == [first] * 2, step
        record = json.loads(
            cluster.get(f"/v1/queues/{queues[2]}?declared=true")["settings"]["declared"]
        )
        assert len(record["versions"]) <= len(versions) + 1
        for queue in queues:
            change(cluster.url(1), queue)


@only_pull
@pytest.mark.usefixtures("typed_tasks")
def test_on_released_nodes_a_worker_creates_what_is_missing(queue, monkeypatch):
    monkeypatch.setenv("FERRY_BIN", f"{os.environ['FERRY_RELEASE']}/ferry")
    code = {"limit": 8, "lease": 30, "schedules": {"digest": [NINE, 1]}}
    with Cluster(nodes=1) as queue.cluster:
        queue.environment["FERRY_SERVER"] = queue.cluster.url(1)
        for changes, mode, lease in [(30, "changes", 30), (60, "changes", 30), (60, "always", 60)]:
            deploy(queue, code | {"lease": changes}, DECLARE=mode, ONCE=1, SHARE=1)
            assert state(queue) == (8, lease, {"digest": NINE})
        queue.until(queue.enqueue("echo", 1), "succeeded")
        assert queue.errors.read_text().count("the cluster is too old") == 1
        assert "shared options need format level 4" in queue.errors.read_text()
        deploy(queue, {"schedules": {"new": [NINE, 1]}}, DECLARE="never")
        assert f"{queue.name}.new: it may be missing" in queue.errors.read_text()
        assert queue.start(queue.language, ["deploy"], {"DECLARED": json.dumps(code)}).wait(60)
