"""The command `ferry-worker`."""

from __future__ import annotations

import re
import subprocess

import httpx
import pytest

from cluster import binary, create_key, wait_until
from ferry_queue import App, TaskCancelled, TaskFailed
from workers import COMMAND, MODES, Worker, counts, is_running, start_spinning, worker

DECLARING = """
from datetime import timedelta
from ferry_queue import App, Context, Retry
app = App("{name}")
app.declare_queue("{name}", rate=50, retry=Retry(attempts=3), result_retention=timedelta(days=1))

@app.cron("{cron}", timezone="Europe/Berlin")
@app.task(priority=9)
def digest() -> None: ...

@app.cron(1)
def tick(task: Context) -> None:
    print("tick for", task.scheduled_for.tzinfo)
"""


def test_it_declares_and_says_what_it_serves(cluster, name, shop, tmp_path):
    url = cluster.url(1)
    httpx.put(f"{url}/v1/queues/{name}", json={"max_concurrency": 7}).raise_for_status()
    (tmp_path / "jobs.py").write_text(DECLARING.format(name=name, cron="0 9 * * MON-FRI"))
    with worker(tmp_path, "--name", name, app="jobs:app", cwd=tmp_path) as process:
        process.wait_for("(tick) succeeded")
        listed = subprocess.check_output([binary(), "workers"], text=True)
        assert re.search(rf"^{name} .* 10 .* registered$", listed, re.MULTILINE)
        process.stop()
    assert f"queue     {name}: digest, tick\n" in process.log
    assert f"schedule  {name}.digest: 0 9 * * MON-FRI (Europe/Berlin)\n" in process.log
    assert "tick for UTC" in process.log
    settings = cluster.get(f"/v1/queues/{name}")["settings"]
    assert (settings["max_concurrency"], settings["max_attempts"]) == (7, 3)
    assert (settings["rate"]["per_second"], settings["result_retention_ms"]) == (50, 86_400_000)

    # The next version changes one schedule, which is paused, and drops the other.
    subprocess.run([binary(), "schedules", "pause", f"{name}.digest"], check=True)
    changed = DECLARING.format(name=name, cron="@daily").replace("@app.cron(1)", "@app.task")
    (tmp_path / "later.py").write_text(changed)
    with worker(tmp_path, app="later.py", cwd=tmp_path) as process:
        assert f"deleted the schedule {name}.tick" in process.log
    digest = cluster.get(f"/v1/schedules/{name}.digest")
    assert (digest["cron"], digest["paused"], digest["task"]["priority"]) == ("0 0 * * *", True, 9)


def test_a_key_that_may_only_consume_is_enough(cluster, name, shop, tmp_path, monkeypatch):
    job = shop.add.step(1, 2).then(shop.add, 3).enqueue()
    secret = create_key(cluster, name, "consume")
    monkeypatch.setenv("FERRY_API_KEY", secret)
    with worker(tmp_path, "--queue", name) as process:
        assert job.result(30) == 6
        process.stop()
    assert "Traceback" not in process.log
    assert process.log.count("cannot") == process.log.count("cannot declare the queue") == 1


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["nowhere"], "there is no module nowhere"),
        (["jobs:ap"], "jobs:ap is not a ferry_queue.App; did you mean jobs:app?"),
        (["../jobs"], "is not a module"),
        (["jobs", "--slots", "0"], "must be a number from 1 to 1000"),
        (["jobs", "--resource", "gpu"], "must be NAME=N"),
        (["jobs"], "an hour must be 0 to 23"),
    ],
)
def test_mistakes_end_it_with_one_message(name, shop, tmp_path, arguments, message):
    (tmp_path / "jobs.py").write_text(DECLARING.format(name=name, cron="0 25 * * *"))
    command = [COMMAND, *arguments]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=30)
    assert ended.returncode != 0 and message in ended.stderr, ended.stderr
    assert "Traceback" not in ended.stderr


def test_a_drain_names_the_pause_that_it_waits_for(shop, tmp_path):
    shop.add.options(key="acme").enqueue(1, 1)
    shop.app.jobs(key="acme").pause()
    with worker(tmp_path, "--drain") as process:
        process.wait_for("the key acme in")
        shop.app.jobs(key="acme").resume()
        assert process.wait(30) == 0


@pytest.mark.parametrize("mode", MODES)
def test_it_logs_one_line_for_each_task(cluster, shop, tmp_path, mode):
    jobs = [shop.add.enqueue(number, 1) for number in range(30)]
    chatty = shop.chatter.enqueue("\x1b[2J")
    forger = shop.chatter.enqueue("\u202e\u2028\u65e5\nINFO forged")
    with worker(tmp_path, "--mode", mode, "--drain") as process:
        assert process.wait(30) == 0
    logged = re.findall(r"INFO +task (\w+) \(add\) succeeded in [\d.]+ s\n", process.log)
    assert sorted(logged) == sorted(job.id for job in jobs)
    assert f"[{chatty.id}] \\x1b[2J caf\\udce9\n" in process.log
    assert f"[{forger.id}] \\u202e\\u2028\u65e5\n  INFO forged" in process.log
    assert cluster.get(f"/v1/tasks/{chatty.id}")["report"]["log"] == ["\x1b[2J caf\\udce9"]


@pytest.mark.parametrize("mode", ["threads", "processes"])
def test_a_function_reports_progress_and_sees_its_cancellation(shop, tmp_path, mode):
    file = tmp_path / "seen"
    with worker(tmp_path, "--mode", mode, "--slots", "1"):
        job = shop.cooperate.enqueue(str(file))
        wait_until(lambda: job.status().progress == "waiting", "the progress arrives")
        assert job.cancel()
        assert shop.add.enqueue(1, 2).result(30) == 3
    assert file.read_text() == "True"


@pytest.mark.parametrize("cause", ["time limit", "time limit of the queue", "cancellation"])
def test_a_process_is_really_stopped(cluster, name, shop, tmp_path, cause):
    with worker(tmp_path, "--mode", "processes", "--slots", "1"):
        if cause == "time limit of the queue":
            httpx.patch(f"{cluster.url(1)}/v1/queues/{name}", json={"time_limit_ms": 1_500})
        task = shop.spin.options(time_limit=1.5 if cause == "time limit" else None)
        job, processes = start_spinning(task, tmp_path / "ids")
        if cause == "cancellation":
            job.cancel()
        with pytest.raises(TaskFailed, match=r"time limit exceeded|was cancelled") as raised:
            job.result(30)
        assert isinstance(raised.value, TaskCancelled) == (cause == "cancellation")
        assert shop.add.enqueue(1, 2).result(30) == 3
        wait_until(lambda: not any(map(is_running, processes)), "the processes have ended")


def test_it_logs_a_time_limit_and_a_drain(name, shop, tmp_path):
    with worker(tmp_path, "--name", name, "--session", "3") as process:
        shop.cooperate.options(time_limit=0.2).enqueue(str(tmp_path / "seen"))
        process.wait_for("its function cannot be stopped")
        for action, line in (("drain", "is drained"), ("resume", "was resumed")):
            subprocess.run([binary(), "workers", action, name], check=True)
            process.wait_for(f"worker {name} {line}")
        assert shop.add.enqueue(1, 2).result(30) == 3


def test_a_crash_fails_only_its_task(shop, tmp_path):
    with worker(tmp_path, "--mode", "processes", "--slots", "2") as process:
        other = shop.cooperate.enqueue(str(tmp_path / "seen"))
        for how, reason in (("segfault", "killed by SIGSEGV"), ("exit", "exited with code 3")):
            with pytest.raises(TaskFailed, match=reason):
                shop.crash.enqueue(how).result(30)
            process.wait_for(reason)
        assert shop.add.enqueue(1, 2).result(30) == 3
        assert (other.status().state, other.status().attempt) == ("leased", 1)


def test_idle_processes_exit_normally(shop, tmp_path):
    shop.say_goodbye.enqueue()
    with worker(tmp_path, "--mode", "processes", "--drain") as process:
        assert process.wait(30) == 0
    assert "\ngoodbye\n" in process.log


@pytest.mark.parametrize("is_orderly", [True, False])
def test_processes_end_with_their_worker(cluster, name, shop, tmp_path, is_orderly):
    with worker(tmp_path, "--mode", "processes", "--grace", "0") as process:
        job, processes = start_spinning(shop.spin, tmp_path / "ids")
        if is_orderly:
            process.stop()
            assert (job.status().state, job.status().attempt) == ("ready", 1)
    wait_until(lambda: not any(map(is_running, processes)), "the processes have ended")


def test_reload_follows_changes_even_after_a_mistake(cluster, name, shop, tmp_path):
    source = (
        f'from ferry_queue import App\napp = App("{name}")\napp.task(name="version")(lambda: 1)\n'
    )
    file, version = tmp_path / "jobs.py", App(name).task(name="version")(lambda: None)
    file.write_text(source)
    with worker(tmp_path, "--reload", app="jobs", cwd=tmp_path) as process:
        assert version.enqueue().result(30) == 1
        file.write_text("def (")
        process.wait_for("it starts again when a file changes")
        file.write_text(source.replace("1)", "2)"))
        assert version.enqueue().result(30) == 2
        process.stop()
    assert counts(cluster, name)["succeeded"] == 2
    assert process.log.count("the worker has stopped") == 2


def test_it_waits_for_the_cluster_and_can_be_stopped_meanwhile(tmp_path, monkeypatch):
    monkeypatch.setenv("FERRY_SERVER", "http://127.0.0.1:9")
    with Worker(tmp_path, "shop") as process:
        process.wait_for("waiting for the cluster at http://127.0.0.1:9")
        process.stop()
