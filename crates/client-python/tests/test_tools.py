"""Runs workers together with the tools and the habits of real applications."""

import contextlib
import json
import subprocess
import textwrap
from pathlib import Path

import psycopg
import pytest

from cluster import TIMEOUT, wait_until
from ferry_queue import App, TaskFailed
from workers import COMMAND, MODES, TESTS, worker

both_modes = pytest.mark.parametrize("mode", ["threads", "processes"])


class Project:
    """A folder with `tasks.py`, which this process does not import."""

    def __init__(self, folder, queue):
        self.folder, self.queue = folder, queue

    def write(self, source):
        start = "import asyncio, os, time\nfrom ferry_queue import App, Context\n"
        start += f"app = App({self.queue!r})\n"
        (self.folder / "tasks.py").write_text(start + textwrap.dedent(source))

    def worker(self, *arguments):
        return worker(self.folder, "--slots=1", *arguments, app="tasks", cwd=self.folder)

    def enqueue(self, name, **options):
        return App(self.queue).named(name).options(**{"max_attempts": 1, **options}).enqueue()


@pytest.fixture
def project(cluster, name, tmp_path, monkeypatch):
    monkeypatch.setenv("FERRY_SERVER", ",".join(cluster.servers))
    return Project(tmp_path, name)


@both_modes
@pytest.mark.parametrize("age", [0, None])
def test_the_orm_of_django_survives_a_lost_connection(project, postgres, mode, age):
    project.write(f"""
        import django, django.conf, django.db
        from asgiref.sync import sync_to_async
        database = dict(ENGINE="django.db.backends.postgresql", HOST={postgres!r})
        database.update(NAME="postgres", USER="postgres", CONN_MAX_AGE={age})
        django.conf.settings.configure(DATABASES=dict(default=database))
        django.setup()
        @app.task
        def plain():
            with django.db.connection.cursor() as cursor:
                cursor.execute("select pg_backend_pid()")
                return cursor.fetchone()[0]
        @app.task
        async def coroutine():
            return await sync_to_async(plain.function)()
    """)
    with project.worker("--mode", mode), psycopg.connect(host=postgres, user="postgres") as admin:
        for name in ("plain", "coroutine"):
            first = project.enqueue(name).result(TIMEOUT)
            admin.execute("select pg_terminate_backend(%s, 5000)", [first])
            assert project.enqueue(name).result(TIMEOUT) != first


@both_modes
def test_a_pool_of_processes_ends_while_it_is_busy(project, mode):
    project.write("""
        from multiprocessing import Pool
        @app.task
        def compute():
            for _ in range(10):
                with Pool(2) as pool:
                    pool.apply_async(time.sleep, [100])
                    results = pool.map(abs, [-1, -2])
            return results
    """)
    with project.worker("--mode", mode):
        assert project.enqueue("compute").result(TIMEOUT) == [1, 2]


@pytest.mark.parametrize("mode", MODES)
def test_a_failed_attempt_frees_its_variables(project, mode):
    project.write("""
        import gc, weakref
        gc.disable()
        class Large: ...
        alive = weakref.WeakSet()
        @app.task
        def fail():
            large = Large()
            alive.add(large)
            raise ValueError
        @app.task
        async def afail():
            fail()
        @app.task
        def count():
            return len(alive)
    """)
    with project.worker("--mode", mode):
        for name in ["fail", "afail"] * 3:
            project.enqueue(name)
        # An exception lives until its nack is stored.
        wait_until(lambda: project.enqueue("count").result(TIMEOUT) == 0, "the variables are freed")


def test_a_stopped_worker_leaves_no_thread_or_program_running(project):
    project.write("""
        import atexit, subprocess
        atexit.register(print, "at exit")
        @app.task
        async def thread():
            await asyncio.to_thread(time.sleep, 100)
        @app.task
        def program():
            subprocess.run("sleep 100 & echo $! > pid; echo started; wait", shell=True)
    """)
    with project.worker("--slots=2", "--grace=0.1") as process:
        jobs = [project.enqueue("thread"), project.enqueue("program")]
        process.wait_for("started")
        process.stop()
    assert [job.status().state for job in jobs] == ["ready", "ready"]
    assert "at exit" in process.log
    command = Path("/proc", (project.folder / "pid").read_text().strip(), "cmdline")
    with contextlib.suppress(OSError):
        wait_until(lambda: not command.read_text(), "the program has ended")


def test_dict_config_does_not_silence_the_worker(project):
    project.write("""
        from logging.config import dictConfig
        handlers = {"console": {"class": "logging.StreamHandler"}}
        dictConfig({"version": 1, "handlers": handlers, "root": {"handlers": ["console"]}})
        app.task(name="fail")(lambda: 1 / 0)
    """)
    with project.worker() as process:
        project.enqueue("fail")
        process.wait_for("no attempts left")


SENTRY = """
import json, sentry_sdk.transport
class Local(sentry_sdk.transport.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            with open("events", "a") as file:
                file.write(json.dumps(event) + "\\n")
real = sentry_sdk.init
# By default, each process would import all web frameworks that other tests have installed.
sentry_sdk.init = lambda **options: real(
    **options, dsn="http://key@127.0.0.1/1", transport=Local, auto_enabling_integrations=False
)
@app.task
def fail():
    raise KeyError("no user")
@app.task
async def slow():
    await asyncio.sleep(100)
"""


@both_modes
def test_sentry_gets_first_failures_and_dead_jobs(project, mode):
    recipe = (TESTS.parent / "docs" / "worker.md").read_text().split("## Sentry")[1].split("```")[1]
    project.write(SENTRY + recipe.partition("\n")[2])
    file = project.folder / "events"
    file.touch()
    with project.worker("--mode", mode):
        with pytest.raises(KeyError):
            project.enqueue("fail", max_attempts=2).result(TIMEOUT)
        with pytest.raises(TaskFailed):
            project.enqueue("slow", time_limit=1).result(TIMEOUT)
        wait_until(lambda: file.read_text().count("\n") >= 3, "Sentry has three events")
    first, dead, overdue = map(json.loads, file.read_text().splitlines())
    for event in (first, dead):
        (exception,) = event["exception"]["values"]
        assert exception["type"] == "KeyError"
        assert exception["stacktrace"]["frames"][-1]["function"] == "fail"
    assert first["tags"]["task"] == "fail"
    assert "(fail) failed" in dead["logentry"]["message"]
    assert (overdue["level"], "(slow) is dead" in overdue["logentry"]["message"]) == ("error", True)


@both_modes
def test_sentry_gets_the_exception_of_an_item_of_a_batch(project, mode):
    recipe = (TESTS.parent / "docs" / "worker.md").read_text().split("## Sentry")[1].split("```")[1]
    batch = "app.batch(name='both', size=2, wait=30)(lambda items: [None, KeyError('item')])"
    project.write(SENTRY + recipe.partition("\n")[2] + batch)
    file = project.folder / "events"
    file.touch()
    with project.worker("--mode", mode, "--slots=2"):
        for item in range(2):
            App(project.queue).named("both").options(max_attempts=1).enqueue(item)
        wait_until(lambda: "\n" in file.read_text(), "Sentry has an event")
    assert json.loads(file.read_text())["exception"]["values"][0]["type"] == "KeyError"


@both_modes
def test_gevent_is_refused_in_one_line(project, mode):
    project.write("import gevent.monkey\ngevent.monkey.patch_all()\napp.task(name='a')(lambda: 1)")
    command = [COMMAND, "tasks", "--mode", mode]
    ended = subprocess.run(command, cwd=project.folder, capture_output=True, timeout=TIMEOUT)
    assert ended.returncode == 1
    assert ended.stderr.splitlines()[-1].startswith(b"ferry-worker: tasks calls gevent")


def test_an_idle_process_ignores_the_default_timeout_of_sockets(project):
    project.write("import socket\nsocket.setdefaulttimeout(0.1)\napp.task(os.getpid)")
    with project.worker("--mode=processes"):
        jobs = [project.enqueue("getpid", delay=delay) for delay in (0, 1)]
        assert jobs[0].result(TIMEOUT) == jobs[1].result(TIMEOUT)
