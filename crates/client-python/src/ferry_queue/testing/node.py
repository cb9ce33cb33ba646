"""Starts a real node for a test, and a worker for its application."""

from __future__ import annotations

import concurrent.futures
import contextlib
import importlib.metadata
import json
import math
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from ferry_queue.aio.keeper import give_up_leases
from ferry_queue.app import App
from ferry_queue.app.producer import Producer
from ferry_queue.command.service import Service
from ferry_queue.command.settings import Settings
from ferry_queue.transport.cluster import Cluster

TIMEOUT = 30.0


def _find_program() -> str:
    name = os.environ.get("FERRY_BIN") or _packaged_program() or "ferry"
    if program := shutil.which(name):
        return program
    raise FileNotFoundError(
        f"cannot find `{name}`: install ferry-queue[server], add it to the PATH, or set FERRY_BIN"
    )


def _packaged_program() -> str | None:
    """An environment is not on the PATH unless it is activated, as in many editors."""
    try:
        package = importlib.metadata.distribution("ferry-queue-server")
    except importlib.metadata.PackageNotFoundError:
        return None
    # `pip install --target` puts the program into bin, but records another path.
    paths = ["bin/ferry", *(str(file) for file in package.files or [] if file.name == "ferry")]
    programs = (shutil.which(str(package.locate_file(path))) for path in paths)
    return next(filter(None, programs), None)


class Node:
    """A cluster of one node with a temporary data directory, until the end of its `with` block.

    The program is `FERRY_BIN`, or that of `ferry-queue[server]`, or else `ferry` on the PATH.
    """

    def __init__(self) -> None:
        binary = _find_program()
        self._cleanup = contextlib.ExitStack()
        try:
            folder = Path(self._cleanup.enter_context(tempfile.TemporaryDirectory(prefix="ferry-")))
            self.url = self._start(binary, folder)
        except BaseException:
            self.close()
            raise

    def connect(self, app: App) -> None:
        """Makes an application use this node until it is closed."""
        self._cleanup.callback(setattr, app, "_producer", app._producer)
        cluster = Cluster(self.url, codec=app._codec())
        # The node would reject a key in the environment, which belongs to another cluster.
        cluster.api_key.secret = ""
        app._producer = Producer(app.tasks, lambda: cluster)

    def serve(self, app: App, *, slots: int = 10) -> None:
        """Connects an application, and runs its tasks and schedules in threads of this process."""
        self.connect(app)
        app._load()
        # A test has no newer worker, no operator and no supervisor.
        settings = Settings(slots=slots, deploy_wait=0, declare="always", hung_after=math.inf)
        service = Service(app, settings)
        self._cleanup.callback(give_up_leases, app._producer.cluster)
        self._cleanup.enter_context(service.hooks)
        self._cleanup.callback(concurrent.futures.wait, [service.ended], TIMEOUT)
        self._cleanup.callback(service.stop, 0)
        events = [service.started, service.ended]
        concurrent.futures.wait(events, TIMEOUT, concurrent.futures.FIRST_COMPLETED)
        (service.ended if service.ended.done() else service.started).result(0)

    def close(self) -> None:
        """Stops the workers and the node, and deletes its data."""
        self._cleanup.close()

    def __enter__(self) -> Node:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _start(self, binary: str, folder: Path) -> str:
        """Starts `ferry dev`, and returns the URL of its node."""
        options = ["--nodes=1", "--http-port=0", "--print-urls", f"--data-dir={folder / 'node'}"]
        command, log = [binary, "dev", *options], folder / "node.log"
        # Variables such as FERRY_API_KEY are meant for another cluster.
        environment = {key: it for key, it in os.environ.items() if not key.startswith("FERRY_")}
        with log.open("wb") as output:
            process = subprocess.Popen(command, stdout=output, stderr=output, env=environment)
        self._cleanup.callback(stop, process)
        deadline = time.monotonic() + TIMEOUT
        while not (line := re.search('.*"urls".*\n', read_log(log))):
            if process.poll() is not None:
                raise RuntimeError(f"the node does not start:\n{read_log(log)}")
            if time.monotonic() > deadline:
                raise TimeoutError(f"the node does not start:\n{read_log(log)}")
            time.sleep(0.005)
        return str(json.loads(line[0])["urls"][0])


def read_log(file: Path) -> str:
    """Returns the output of `ferry dev`, which may end within a character."""
    return file.read_text(encoding="utf-8", errors="replace")


def stop(process: subprocess.Popen[bytes]) -> None:
    """Stops `ferry dev` and its node."""
    process.send_signal(signal.SIGINT)
    try:
        process.wait(TIMEOUT)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
