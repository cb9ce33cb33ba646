"""Runs one program in each language. The environment has `FERRY_SERVER` and `QUEUE`.

    PROGRAM work SLOTS      runs a registered worker until SIGTERM
    PROGRAM enqueue JSON    enqueues `echo` with this input, and prints the id
    PROGRAM workflow        submits echo([echo(echo("a")), echo("b")]), and prints the last id

A worker prints `started ID` and `ended ID` around each call. The task `echo` returns its input. The
task `obey` gets `{"do": ..., "text": ...}`: `fail`, `give up` and `crash` end with the text as
their error, and `wait` reports a progress and waits for the file with that name.
"""

import os
import subprocess
import sys
import uuid
from pathlib import Path

import httpx
import pytest

from cluster import TLS, Cluster, wait_until

HERE = Path(__file__).parent
PROGRAMS = {
    "rust": [os.environ["FERRY_TEST_WORKER"]],
    "python": [sys.executable, "worker.py"],
    "typescript": ["node", "worker.mjs"],
}


class Queue:
    """A new queue, with the workers of a test."""

    def __init__(self, cluster, language, folder):
        self.cluster = cluster
        self.language = language
        self.name = f"q-{uuid.uuid4().hex}"
        self.output = folder / "output"
        self.gate = folder / "gate"
        self.workers = []
        self.environment = {**os.environ, "FERRY_SERVER": ",".join(cluster.servers)}
        self.environment["QUEUE"] = self.name

    def request(self, method, path, body=None):
        response = httpx.request(method, self.cluster.url(1) + path, json=body, verify=TLS)
        assert response.is_success, response.text
        return response.json()

    def run(self, language, *arguments):
        command = [*PROGRAMS[language], *arguments]
        return subprocess.check_output(command, cwd=HERE, env=self.environment, text=True).strip()

    def start_worker(self, slots=4):
        command = [*PROGRAMS[self.language], "work", str(slots)]
        with self.output.open("a") as output:
            worker = subprocess.Popen(command, cwd=HERE, env=self.environment, stdout=output)
        self.workers.append(worker)
        return worker

    def enqueue(self, name, payload, **fields):
        body = {"type": name, "payload": payload, **fields}
        return self.request("POST", f"/v1/queues/{self.name}/tasks", body)["id"]

    def order(self, action, text="", **fields):
        return self.enqueue("obey", {"do": action, "text": text}, **fields)

    def order_to_wait(self, **fields):
        """Enqueues a task that runs until `gate` exists."""
        return self.order("wait", str(self.gate), **fields)

    def task(self, task):
        return self.cluster.get(f"/v1/tasks/{task}")

    def until(self, task, state):
        wait_until(lambda: self.task(task)["state"] == state, f"{task} is {state}")
        return self.task(task)

    def lines(self):
        return self.output.read_text().splitlines()

    def until_printed(self, line):
        wait_until(lambda: line in self.lines(), f"the worker prints {line}")

    def runs(self, task):
        return self.lines().count(f"started {task}")


@pytest.fixture(scope="session")
def cluster():
    with Cluster() as cluster:
        yield cluster


@pytest.fixture(params=PROGRAMS)
def language(request):
    return request.param


@pytest.fixture(params=["pull", "least_loaded"])
def policy(request):
    return request.param


@pytest.fixture
def queue(cluster, language, policy, tmp_path):
    queue = Queue(cluster, language, tmp_path)
    settings = {"assign": policy, "retry": {"initial_ms": 1}}
    queue.request("PUT", f"/v1/queues/{queue.name}", settings)
    yield queue
    for worker in queue.workers:
        worker.kill()
        worker.wait()
