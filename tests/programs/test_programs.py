"""In each program that the manual names, each confirmed enqueue is exactly one job.

All enqueues are equal, so that a repeated idempotency key loses a job. After each, the program adds
the id of the job to the file in `CONFIRMED`. A command has only the options that its row is about.
"""

import os
import socket
import sys
import sysconfig
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import httpx
import pytest

from cluster import TIMEOUT, TLS, claim_ports, wait_until
from production import NODE, PYTHON, SECRET, Application

BUILD_TIMEOUT = 300


class Server(NamedTuple):
    """A web server. `/enqueue` returns the id of its process, and `/jobs` runs pushed jobs."""

    project: Path
    command: str
    # The test goes on until this many processes have enqueued for a request.
    processes: int = 1
    # The calls of `tasks.py` before a fork.
    at_import: str = ""
    # False where the manual rules out `app.wsgi()`.
    runs_jobs: bool = True
    build: str = "true"


PLUGIN = Path("/usr/lib/uwsgi/plugins/python{}{}_plugin.so".format(*sys.version_info))
# uWSGI embeds the Python of the system, which must find its own standard library.
UWSGI = (
    f"PATH={os.defpath} uwsgi --plugin {PLUGIN} --pythonpath '{sysconfig.get_path('purelib')}'"
    " --http-socket 127.0.0.1:$PORT --master --module"
)
RECYCLED = "--max-requests 20 --min-worker-lifetime 0"
GUNICORN = "gunicorn --bind 127.0.0.1:$PORT"
UVICORN = "uvicorn --port $PORT"
ALL = "declare aenqueue enqueue"

SERVERS = [
    Server(PYTHON, f"{UWSGI} with_django --processes 4", 2, runs_jobs=False),
    Server(PYTHON, f"{UWSGI} with_flask --processes 4", 2, ALL, runs_jobs=False),
    Server(PYTHON, f"{UWSGI} with_flask --processes 2 --threads 4", 2, ALL),
    Server(PYTHON, f"{UWSGI} with_flask {RECYCLED}", 2, "enqueue", runs_jobs=False),
    Server(PYTHON, f"{UWSGI} with_flask {RECYCLED} --enable-threads", 2, "enqueue"),
    Server(PYTHON, f"{UWSGI} with_flask --processes 2 --enable-threads --lazy-apps", 2, "put"),
    Server(PYTHON, f"{GUNICORN} with_flask"),
    Server(PYTHON, f"{GUNICORN} with_django --workers 2 --preload", 2, f"{ALL} put"),
    Server(PYTHON, f"{GUNICORN} with_django --worker-class gevent", 1, "declare", runs_jobs=False),
    Server(PYTHON, "flask --app with_flask run --port $PORT"),
    Server(PYTHON, f"{UVICORN} with_fastapi:api"),
    Server(PYTHON, f"{UVICORN} with_django:asgi"),
    Server(NODE, "node with-cluster.mjs", 2),
    Server(NODE, "node with-express.mjs"),
    Server(NODE, "node with-hono.mjs"),
    Server(NODE, "next start --hostname 127.0.0.1", build="next build"),
]
# Each of these enqueues jobs, and runs them in a worker.
SCRIPTS = [
    (PYTHON, "python with_multiprocessing.py && python -m ferry_queue tasks --drain"),
    (PYTHON, "python with_telemetry.py && python -m ferry_queue with_telemetry --drain"),
    (NODE, "node with-opentelemetry.js"),
    (NODE, "node with-nestjs.mjs"),
    (NODE, "tsx with-tsx.mts"),
    (NODE, "node with-webpack.mjs && node dist/main.js"),
    (NODE, "node node_modules/jest/bin/jest.js jest.test.js"),
    (NODE, "vitest run vitest.test.mjs"),
    (NODE, "node --test node.test.mjs"),
]


@pytest.fixture
def confirmed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    file = tmp_path / "confirmed"
    file.touch()
    monkeypatch.setenv("CONFIRMED", str(file))
    return file


def check_jobs(application: Application, confirmed: Path, state: str) -> None:
    lines = confirmed.read_text().split()
    # A `DistributedQueue` and Django's backend add to a second queue, whose items are only counted.
    if "item" in lines:
        assert len(application.jobs(".items")) == lines.count("item")
    ids = [line for line in lines if line != "item"]
    assert len(ids) >= 8
    jobs = sorted((job["id"], job["state"]) for job in application.jobs())
    assert jobs == [(it, state) for it in sorted(ids)]


@pytest.mark.parametrize("server", SERVERS, ids=lambda it: it.command.replace(UWSGI, "uwsgi"))
def test_server(application: Application, confirmed: Path, server: Server) -> None:
    if UWSGI in server.command and not PLUGIN.exists():
        pytest.skip(f"needs {PLUGIN}")
    reservation, port = claim_ports()
    application.stack.enter_context(reservation)
    url = f"http://127.0.0.1:{port}"
    permissions = "produce manage read" if "declare" in server.at_import else "produce"
    assert application.start(server.project, server.build, permissions).wait(BUILD_TIMEOUT) == 0
    process = application.start(
        server.project, server.command, permissions, PORT=port, AT_IMPORT=server.at_import
    )
    processes: list[str] = []

    def listens() -> bool:
        assert process.poll() is None
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    def visit(_: int) -> str:
        return httpx.post(f"{url}/enqueue", timeout=TIMEOUT, verify=TLS).raise_for_status().text

    def visit_together() -> bool:
        with ThreadPoolExecutor(8) as browsers:
            processes.extend(browsers.map(visit, range(8)))
        return len(processes) >= 16 and len(set(processes)) >= server.processes

    wait_until(listens, "the server listens")
    wait_until(visit_together, "enough processes have answered")
    check_jobs(application, confirmed, "ready")
    if server.runs_jobs:
        (application.folder / "secret").write_text(SECRET)
        push = f'"$FERRY_BIN" push $QUEUE --url {url}/jobs --secret-file secret --drain --quiet'
        assert application.start(application.folder, push, "consume").wait(TIMEOUT) == 0
        check_jobs(application, confirmed, "succeeded")


@pytest.mark.parametrize(("project", "command"), SCRIPTS, ids=[it for _, it in SCRIPTS])
def test_script(application: Application, confirmed: Path, project: Path, command: str) -> None:
    assert application.start(project, command, "produce consume read").wait(BUILD_TIMEOUT) == 0
    check_jobs(application, confirmed, "succeeded")
