"""Debian's uWSGI, which forks in C and skips the hooks of Python."""

import contextlib
import itertools
import os
import signal
import socket
import subprocess
import sys
import sysconfig
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import pytest

from cluster import TIMEOUT, TLS, Cluster

PLUGIN = Path("/usr/lib/uwsgi/plugins/python{}{}_plugin.so".format(*sys.version_info))
pytestmark = pytest.mark.skipif(not PLUGIN.exists(), reason=f"needs {PLUGIN}")


@contextlib.contextmanager
def uwsgi(options: str, **variables: str) -> Iterator[str]:
    """Serves `uwsgi_site.py`, and yields its URL."""
    # uWSGI embeds the Python of the system, which has its own standard library.
    paths = [it for it in sys.path if not it.startswith(sysconfig.get_path("stdlib"))]
    env = {**variables, "PATH": os.defpath, "PYTHONPATH": os.pathsep.join(paths)}
    env["PYTHONDONTWRITEBYTECODE"] = "1"
    with socket.create_server(("127.0.0.1", 0)) as listener:
        fd = listener.fileno()
        command = f"uwsgi --plugin {PLUGIN} --master --need-app --module uwsgi_site {options}"
        command += f" --http-socket fd://{fd} --disable-logging"
        with subprocess.Popen(
            command.split(), env=env, pass_fds=[fd], start_new_session=True
        ) as master:
            try:
                yield f"http://127.0.0.1:{listener.getsockname()[1]}"
            finally:
                os.killpg(master.pid, signal.SIGKILL)


@pytest.mark.parametrize(
    ("options", "in_master"),
    [
        ("--processes 4", ""),
        ("--processes 4", "declare aenqueue enqueue"),
        ("--processes 2 --threads 4", "declare aenqueue enqueue"),
        ("--max-requests 20 --min-worker-lifetime 0", "enqueue"),
        ("--max-requests 20 --min-worker-lifetime 0 --enable-threads", "enqueue"),
    ],
)
def test_each_request_makes_a_job(
    cluster: Cluster, name: str, options: str, in_master: str
) -> None:
    calls = itertools.cycle(["enqueue", "aenqueue", "put"])
    answers: list[list[int]] = []
    servers = ",".join(cluster.servers)

    def get(call: str) -> list[int]:
        return httpx.get(f"{url}/?{call}", timeout=TIMEOUT, verify=TLS).json()

    with (
        uwsgi(options, FERRY_SERVER=servers, QUEUE=name, IN_MASTER=in_master) as url,
        ThreadPoolExecutor(8) as browsers,
    ):
        while len(answers) < 32 or len({process for process, _ in answers}) < 2:
            answers += browsers.map(get, itertools.islice(calls, 8))
    jobs = cluster.get(f"/v1/queues/{name}")["counts"]["ready"]
    assert jobs == len(answers) + in_master.count("enqueue")
    # Another thread could hold the interpreter's lock at a fork, and the child would hang.
    assert {threads for _, threads in answers} == {1}
