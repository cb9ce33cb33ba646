"""Sends random requests under several API keys, and lets the laws watch and intervene."""

import random
import re
from collections import Counter

from generator import Generator
from subject import HOUR
from values import QUEUES

# The smallest tables that a node accepts.
SETTINGS = {
    "finished_tasks_max": "3",
    "idempotency_keys_max": "1000",
    "table_bytes_max": str(1 << 20),
    "events_max": "5",
    "idempotency_retention_ms": str(7 * 24 * HOUR),
}
PERMISSIONS = ("produce", "consume", "manage", "read")
# The weight of the writes whose routes end like this. Other writes have 1, and reads less.
WEIGHTS = {"/tasks": 16, "dequeue": 9, "/nack": 9, "/ack": 6, "settle": 5, "transactions": 5}
WEIGHTS |= dict.fromkeys(["writes", "import", "/move", "/retry", "/delete", "/change", "{task}"], 3)
WEIGHTS |= {"/children": 5, "/signals": 3, "/extend": 2, "/release": 3}
WEIGHTS |= {"DELETE /v1/queues/{queue}": 0.3, "/pause": 0.3, "PUT /v1/schedules/{schedule}": 3}


class Law:
    """The docstring of a subclass states its law."""

    def __init__(self, history):
        self.history, self.subject, self.random = history, history.subject, history.random

    def require(self, holds, what):
        self.history.checks[type(self).__name__] += 1
        if not holds:
            what = re.sub(r"(v|long )\1{9,}", "...", what)
            self.history.violations.append(f"{type(self).__name__}: {what}"[:2000])
            print("VIOLATION", self.history.violations[-1])
        return holds

    def prepare(self, request):
        """May change a request before it is sent."""

    def answered(self, request, answer):
        """Sees each answer, before the tasks are read again."""

    def changed(self, before, request):
        """Sees the tasks before a step. The request is None if only time has passed."""

    def intervene(self):
        """May take steps of its own."""

    def finish(self):
        """Ends the history."""


class History:
    def __init__(self, subject, seed, laws):
        self.subject, self.random = subject, random.Random(seed)
        self.tasks, self.violations, self.checks = {}, [], Counter()
        # The task that each lease has delivered.
        self.leases = {}
        self.hours, self.corrections = 0, 0
        self.callers = {
            "app": dict.fromkeys(PERMISSIONS, ("a", "b")),
            "watcher": {"produce": ["a", "b"], "consume": ["a", "b"], "read": QUEUES},
            "repairer": dict.fromkeys(PERMISSIONS, ("failed",)),
            "other": {name: self.random.sample(QUEUES, 2) for name in PERMISSIONS},
        }
        for name, permissions in self.callers.items():
            subject.add_key(name, **{it: [*queues, "probe"] for it, queues in permissions.items()})
        self.generator = Generator(self)
        self.laws = [law(self) for law in laws]

    def allows(self, caller, permissions, queue):
        return caller is None or any(
            queue in self.callers[caller].get(it, ()) for it in permissions
        )

    def send(self, request):
        answer = self.subject.send(
            request.method, request.path, request.body, request.caller, request.key
        )
        print(request.caller, request.method, request.path, request.key, f"{request.body!s:.600}")
        print(f"  -> {answer.status} {answer.text:.400}")
        assert answer.status < 500, answer.text
        if request.route.endswith("dequeue") and not answer.is_replayed:
            self.leases |= {task["lease"]["id"]: task for task in answer.body.get("tasks", [])}
        for law in self.laws:
            law.answered(request, answer)
        if request.route == "DELETE /v1/queues/{queue}":
            # Its tasks are hidden at once, but only the next entry removes them and reports that.
            self.subject.send("POST", "/v1/queues/probe/resume")
        if request.method != "GET" and answer.status < 300:
            self.look(request)
        return answer

    def look(self, request=None):
        before, tasks = self.tasks, self.subject.all("tasks")
        self.tasks = {task["id"]: task for task in tasks if task["queue"] != "probe"}
        for law in self.laws:
            law.changed(before, request)

    def pass_time(self, hours):
        print(f"the clock moves by {hours} hours")
        self.hours += max(hours, 0)
        self.corrections += hours < 0
        self.subject.pass_time(hours)
        self.look()

    def step(self, route):
        request = self.generator.request(route)
        request.caller = self.random.choice([None, None, "app", *self.callers])
        for law in self.laws:
            law.prepare(request)
        self.send(request)

    def run(self, steps):
        routes = self.generator.routes
        weights = [weight_of(route) for route in routes]
        self.subject.must("PUT", "queues/failed", {})
        for route in ["PUT /v1/queues/{queue}"] * 12 + self.random.choices(
            routes, weights, k=steps
        ):
            self.step(route)
            if self.random.random() < 0.02:
                self.pass_time(1)
                if self.random.random() < 0.2 and self.corrections < 5:
                    self.pass_time(2)
                    self.pass_time(-2)
            for law in self.laws:
                law.intervene()
        for law in self.laws:
            law.finish()


def weight_of(route):
    if route.startswith("GET"):
        return 2 if "/tasks" in route or "/records" in route else 0.1
    return next((weight for end, weight in WEIGHTS.items() if route.endswith(end)), 1)
