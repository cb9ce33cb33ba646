"""A cluster whose clock the test controls."""

import hashlib
import http.client
import json
import os
import subprocess
import time
from dataclasses import dataclass
from datetime import datetime, timezone

from cluster import Cluster, binary, wait_until

HOUR = 3_600_000
UNFINISHED = ("scheduled", "blocked", "ready", "leased", "retrying")


@dataclass
class Answer:
    status: int
    body: object
    text: str = ""
    is_replayed: bool = False


def created_at(task):
    return task.get("first_enqueued_at", task["enqueued_at"])


def millis(text):
    return round(datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp() * 1000)


def number(task_id):
    return int(task_id[1:])


def without(names, records):
    return [{name: it[name] for name in it.keys() - names} for it in records or []]


def until_task(stream):
    """Returns the events of a watched task up to its document."""
    lines = [stream.readline()]
    while lines[-1] and not lines[-1].startswith(b'data: {"task"'):
        lines.append(stream.readline())
    stream.close()
    return b"".join(lines).decode()


class Subject(Cluster):
    def __init__(self, clock, scratch, nodes=1, shift=None, **settings):
        self.clock, self.scratch = clock, scratch
        self.environment = {"LD_PRELOAD": str(clock), "CLOCK_ERROR_FILE": str(scratch / "shift")}
        # Each run begins at a full hour, so that cron expressions fire in the same steps.
        self.shift = 0
        self._shift_clock(-int(time.time()) % 3600 if shift is None else shift)
        super().__init__(nodes, self.environment, **settings)
        self.connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)

    def _shift_clock(self, seconds):
        self.shift += seconds
        (self.scratch / "next").write_text(str(self.shift))
        (self.scratch / "next").replace(self.scratch / "shift")

    def time(self, hours=0):
        then = datetime.fromtimestamp(time.time() + self.shift + hours * 3600, timezone.utc)
        return then.isoformat(timespec="milliseconds").replace("+00:00", "Z")

    def send(self, method, path, body=None, caller=None, key=None, **headers):
        headers |= {"Ferry-Timeout-Ms": "30000"}
        headers |= {"Content-Type": "application/json"} if body is not None else {}
        headers |= {"Authorization": f"Bearer {caller}"} if caller else {}
        headers |= {"Idempotency-Key": key} if key else {}
        data = None if body is None else json.dumps(body).encode()
        self.connection.request(method, path, data, headers)
        response = self.connection.getresponse()
        is_stream = response.getheader("Content-Type") == "text/event-stream"
        text = until_task(response) if is_stream else response.read().decode()
        if response.status >= 400 or is_stream:
            # A node closes the connection if it has not read the body.
            self.connection.close()
        is_json = text and "json" in response.getheader("Content-Type", "")
        is_replayed = response.getheader("Ferry-Replayed") == "true"
        return Answer(response.status, json.loads(text) if is_json else {}, text, is_replayed)

    def must(self, method, path, body=None, **more):
        answer = self.send(method, f"/v1/{path}", body, **more)
        assert answer.status < 300, f"{method} {path}: {answer.text}"
        return answer.body

    def all(self, name, query=""):
        page = self.must("GET", f"{name}?limit=1000{query}")
        items = page[name]
        while token := page.get("next_page_token"):
            page = self.must("GET", f"{name}?limit=1000{query}&page_token={token}")
            items += page[name]
        return items

    def records(self, task):
        """Returns None if the task has gone."""
        if "records" not in task:
            return []
        return self.send("GET", f"/v1/tasks/{task['id']}/records").body.get("records")

    def add_key(self, name, **permissions):
        """The name is also the secret."""
        digest = hashlib.sha256(name.encode()).hexdigest()
        self.must("PUT", f"api-keys/{name}", {"secret_sha256": [digest], **permissions})

    def ferry(self, *arguments):
        variables = os.environ | self.environment | {"FERRY_SERVER": self.url(1)}
        command = [binary(), *map(str, arguments)]
        return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=120)

    def pass_time(self, hours):
        """Moves the clock, and waits until the schedules have caught up."""
        self._shift_clock(hours * 3600)
        self.must("POST", "cluster/set-time", {"node": 1})
        now = self.time()
        wait_until(
            lambda: all(it.get("next_at", "never") > now for it in self.all("schedules")),
            "the schedules fire",
        )

    def restart(self):
        self.connection.close()
        self.start(self.kill_leader())
