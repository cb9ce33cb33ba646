"""Web servers for Python, each with a `ferry push`."""

import contextlib
import os
import socket
import subprocess
import sys
from pathlib import Path

from cluster import binary

FOLDER = Path(__file__).parent
SECRET = "whsec_" + "c2l0" * 8
UVICORN = "uvicorn --fd {} --timeout-graceful-shutdown 1 --factory "
GUNICORN = "gunicorn --bind fd://{} --preload --threads 8 --graceful-timeout 1 --no-control-socket "


@contextlib.contextmanager
def running(*command, **options):
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            process.terminate()


@contextlib.contextmanager
def pushed(server, queue, folder, variables, *options):
    """Pushes a queue to the path /jobs of a server, and yields the process of the server."""
    env = {**os.environ, **variables, "PUSH_SECRET": SECRET}
    (folder / "key").write_text(SECRET)
    with contextlib.ExitStack() as stack, socket.create_server(("127.0.0.1", 0)) as listener:
        url, fd = f"http://127.0.0.1:{listener.getsockname()[1]}/jobs", listener.fileno()
        push = ["push", queue, "--url", url, "--secret-file", folder / "key", "--lease", "3s"]
        stack.enter_context(running(binary(), *push, *options, env=env))
        command = [sys.executable, "-m", *server.format(fd).split()]
        with running(*command, env=env, cwd=FOLDER, pass_fds=[fd]) as process:
            listener.close()
            yield process


def relay(cluster, database, *options):
    """Moves all rows to a cluster."""
    env = {**os.environ, "FERRY_SERVER": cluster.url(1), "FERRY_DATABASE_URL": database.url}
    subprocess.run([binary(), "relay", "--drain", *options], env=env, check=True, timeout=60)
