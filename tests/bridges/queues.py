"""Queues, seen through the HTTP API."""

import json
import uuid
from datetime import datetime

import httpx

from cluster import TIMEOUT, TLS, wait_until

MIB = 1 << 20
TRACE = f"00-{'a1' * 16}-{'b2' * 8}-01"
# Changes if anything parses and prints it.
ODD_JSON = '{"z" :  1.10,\t"a":[1E2, 12345678901234567890123],"é":"\\u00e9\\/ 日本 🚢"}'
HTTP = httpx.Client(verify=TLS, timeout=TIMEOUT, headers={"Content-Type": "application/json"})


class Queue:
    """A new queue that retries at once."""

    def __init__(self, cluster, **settings):
        self.cluster = cluster
        self.name = f"q-{uuid.uuid4().hex}"
        self.path = f"/v1/queues/{self.name}"
        self.configure(**settings)

    def request(self, method, path, body=None, headers=None):
        """A string is the text of the body."""
        content = json.dumps(body) if isinstance(body, dict) else body
        answer = HTTP.request(method, self.cluster.url(1) + path, content=content, headers=headers)
        assert answer.is_success, answer.text
        return answer

    def configure(self, **settings):
        self.request("PUT", self.path, {"retry": {"initial_ms": 0}, **settings})

    def post(self, body, headers=None):
        return self.request("POST", f"{self.path}/tasks", body, headers).json()

    def enqueue(self, payload=0, **fields):
        return self.post({"payload": payload, **fields})["id"]

    def fill(self, count, keys=None):
        """Enqueues tasks whose payloads count from 0."""
        for first in range(0, count, 1000):
            numbers = range(first, min(first + 1000, count))
            tasks = [{"payload": n} | ({"key": str(n % keys)} if keys else {}) for n in numbers]
            self.post({"tasks": tasks})

    def lease(self):
        return self.request("POST", f"{self.path}/dequeue").json()["tasks"][0]["lease"]["id"]

    def task(self, task):
        return self.cluster.get(f"/v1/tasks/{task}")

    def history(self, task, change):
        return [it for it in self.task(f"{task}/history")["history"] if it["change"] == change]

    def tasks(self):
        """Returns all tasks in the order of their enqueues."""
        path = f"/v1/tasks?queue={self.name}&limit=1000"
        pages = [self.cluster.get(path)]
        while token := pages[-1].get("next_page_token"):
            pages.append(self.cluster.get(f"{path}&page_token={token}"))
        return [task for page in pages for task in page["tasks"]]

    def payloads(self):
        return [task["payload"] for task in self.tasks()]

    def count(self, state):
        return self.cluster.get(self.path)["counts"][state]

    def until(self, task, state):
        wait_until(lambda: self.task(task)["state"] == state, f"{task} is {state}")
        return self.task(task)

    def until_count(self, state, count):
        wait_until(lambda: self.count(state) >= count, f"{count} tasks are {state}")


def seconds(time):
    return datetime.fromisoformat(time.replace("Z", "+00:00")).timestamp()


def by_key(numbers, keys):
    return [[number for number in numbers if number % keys == key] for key in range(keys)]


def until_forgotten(cluster):
    probe = Queue(cluster)
    request = ({"payload": 0}, {"Idempotency-Key": probe.name})
    first = probe.post(*request)["id"]
    wait_until(lambda: probe.post(*request)["id"] != first, "earlier keys are forgotten")
