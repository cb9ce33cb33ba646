"""A cluster whose files the test changes."""

import base64
import os
import random
import signal
import subprocess
from pathlib import Path

import httpx

from cluster import TLS, Cluster, binary, wait_until


class Nodes(Cluster):
    def send(self, node, method, path, body=None):
        return httpx.request(method, self.url(node) + path, json=body, timeout=30, verify=TLS)

    def fill(self, node, megabytes):
        """Enqueues ten tasks per megabyte, which cannot be compressed."""
        noise = random.Random(1)
        for _ in range(megabytes):
            payloads = [base64.b64encode(noise.randbytes(75_000)).decode() for _ in range(10)]
            tasks = {"tasks": [{"payload": payload} for payload in payloads]}
            self.send(node, "POST", "/v1/queues/q/tasks", tasks).raise_for_status()

    def snapshot(self, node):
        # A read makes the node catch up.
        self.send(node, "GET", "/v1/queues").raise_for_status()
        self.send(node, "POST", "/v1/cluster/snapshot").raise_for_status()

    def purge_log(self, node):
        self.snapshot(node)
        whole = 'ferry_raft_purged_index{group="1"} 0\n'
        wait_until(lambda: whole not in self.send(node, "GET", "/metrics").text, "a short log")

    def roles(self):
        """Returns the leader, followed by the other nodes."""
        leader = self.get("/v1/cluster")["leader"]
        return [leader, *sorted({1, 2, 3} - {leader})]

    def directory(self, node):
        return self.data / f"node-{node}/data"

    def tables(self, node):
        return list(self.directory(node).glob("group-1/state/*/*.sst"))

    def log(self, node):
        return (self.data / f"node-{node}/node.log").read_text()

    def pid(self, node):
        return self.get("/v1/cluster")["nodes"][node - 1]["pid"]

    def kill(self, node):
        pid = self.pid(node)
        os.kill(pid, signal.SIGKILL)
        wait_for_exit(pid)

    def ferry(self, *arguments):
        command = [binary(), *map(str, arguments)]
        return subprocess.run(command, capture_output=True, text=True, timeout=60)

    def launch(self, node, line):
        """Starts a node that need not become ready, and waits until it has logged a line."""
        before = self.log(node).count(line)
        command = [binary(), "dev", "start", str(node), "--data-dir", self.data]
        with subprocess.Popen(command) as starting:
            wait_until(lambda: self.log(node).count(line) > before, f"node {node} logs {line}")
            starting.kill()


def wait_for_exit(pid):
    wait_until(lambda: not Path(f"/proc/{pid}").exists(), "the node exits")
