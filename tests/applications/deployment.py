"""Runs an application on real nodes, under its fault."""

import json
import os
import subprocess
import sys
import uuid
from pathlib import Path

import httpx

from cluster import TIMEOUT, TLS, wait_until

ATTEMPTS = 3
PROGRAMS = {
    "python": [sys.executable, "interpreter.py"],
    "typescript": ["node", "interpreter.mjs"],
    "rust": [os.environ.get("FERRY_TEST_WORKER"), "interpret"],
}


class Deployment:
    def __init__(self, cluster, language, app, folder):
        home = f"q-{uuid.uuid4().hex}"
        self.app = {**app, "home": home, "queue": home + "-own" * app["own_queue"]}
        self.cluster, self.language = cluster, language
        self.path = f"/v1/queues/{self.app['queue']}"
        self.output, self.errors = folder / "output", folder / "errors"
        self.processes = []
        # The last words of the workers that have ended by themselves.
        self.exits = []
        settings = {"assign": app["assign"], "retry": {"initial_ms": 1}, "max_attempts": ATTEMPTS}
        self.request("PUT", self.path, settings)

    def request(self, method, path, body=None):
        response = httpx.request(method, self.cluster.url(1) + path, json=body, verify=TLS)
        assert response.is_success, response.text

    def start(self, command, output, **variables):
        name = uuid.uuid4().hex
        variables |= {"APP": json.dumps(self.app), "QUEUE": self.app["home"], "NAME": name}
        variables |= {"FERRY_SERVER": ",".join(self.cluster.servers)}
        with self.errors.open("a") as errors:
            process = subprocess.Popen(
                [*PROGRAMS[self.language], command],
                cwd=Path(__file__).parent,
                env=os.environ | variables,
                stdout=output,
                stderr=errors,
            )
        process.name = name
        self.processes.append(process)
        return process

    def produce(self):
        return json.loads(self.start("produce", subprocess.PIPE).communicate(timeout=TIMEOUT)[0])

    def start_worker(self, **variables):
        with self.output.open("a") as output:
            return self.start("work", output, **variables)

    def calls(self):
        return [dict(json.loads(it)) for it in self.output.read_text().split("\n")[:-1]]

    def sessions(self, worker):
        workers = self.cluster.get("/v1/workers?limit=1000")["workers"]
        return [it["worker"] for it in workers if it["worker"].startswith(worker.name)]

    def work(self):
        fault = self.app["fault"]
        if fault == "deploy":
            old = self.start_worker(OLD="1")
            wait_until(lambda: self.sessions(old), "the old worker runs")
        worker = self.start_worker()
        if fault == "deploy":
            wait_until(lambda: self.sessions(worker), "the new worker runs")
            stop(old)
        elif fault in ("stop", "crash", "leader"):
            wait_until(lambda: sum(map(len, self.calls())) >= self.app["after"], "jobs run")
        if fault == "leader":
            self.cluster.start(self.cluster.kill_leader())
        elif fault == "stop":
            stop(worker)
            self.start_worker()
        elif fault == "crash":
            worker.kill()
            worker.wait()
            for name in self.sessions(worker):
                self.request("DELETE", f"/v1/workers/{name}")
            self.start_worker()
        wait_until(self.supervise, "all jobs end")
        self.processes[-1].terminate()
        # A worker that has just started does not handle the signal yet.
        if self.processes[-1].wait(TIMEOUT) > 0:
            self.exits.append(self.errors.read_text()[-1500:])

    def supervise(self):
        if self.processes[-1].poll() is not None:
            self.exits.append(self.errors.read_text()[-1500:])
            self.start_worker()
        counts = self.cluster.get(self.path)["counts"]
        return counts["succeeded"] + counts["dead"] == sum(counts.values())

    def close(self):
        for process in self.processes:
            process.kill()
            process.wait()
        print({**self.app, "jobs": "..."}, self.errors.read_text()[-4000:], sep="\n")


def stop(worker):
    worker.terminate()
    assert worker.wait(TIMEOUT) == 0
