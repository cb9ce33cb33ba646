"""The law about API keys."""

import base64
import json
import re
from collections import defaultdict

from history import Law

# The permissions that these routes need for the queue of the task.
RECORD_ROUTES = {
    "/signals": ["produce", "read"],
    "{task}/records": ["read"],
    "{lease}/records": ["consume"],
    "/children": ["consume"],
    "/retry-children": ["consume"],
}


def payloads_in(text):
    encoded = re.findall(r'"payload_base64": ?"([^"]*)"', text)
    return re.findall(r"~p\d+~", text) + [base64.b64decode(it).decode() for it in encoded]


def schedules_in(request, answer):
    if request.route.startswith("PUT /v1/applications"):
        refused = {it.get("schedule") for it in answer.body.get("unapplied", []) if "code" in it}
        return [it for name, it in request.body.get("schedules", {}).items() if name not in refused]
    return [request.body] if request.route.startswith("PUT /v1/schedules") else []


class Permissions(Law):
    """No key brings a payload or record into a queue, or learns of one, beyond its permissions."""

    def __init__(self, history):
        super().__init__(history)
        self.authors, self.handlers = {}, set()
        # The queues in which each payload has been.
        self.places = defaultdict(set)

    def answered(self, request, answer):
        caller, allows = request.caller, self.history.allows
        for payload in payloads_in(json.dumps(request.body)):
            self.authors[payload] = caller
        for schedule in schedules_in(request, answer) if answer.status < 300 else []:
            for payload in payloads_in(json.dumps(schedule)):
                self.arrive(payload, schedule["queue"], request)
        # The failure task of a workflow follows the failed step, wherever that was moved.
        handlers = re.findall(r'"payload_json": "\W*(~p\d+~)', json.dumps(request.body))
        for payload in handlers if answer.status < 300 else []:
            self.handlers.add(payload)
            self.places[payload] |= {task["queue"] for task in request.body["tasks"]}
        # A dequeue can kill a task, and lease it from the dead-letter queue at once.
        if request.route.endswith("dequeue") and not answer.is_replayed:
            self.follow(answer.body.get("tasks", []), request)
        for payload in payloads_in(answer.text) if caller else []:
            sees = any(
                allows(caller, ["read", "consume", "manage"], it) for it in self.places[payload]
            )
            self.require(sees or self.authors[payload] == caller, f"{request} shows {payload}")
        if answer.status < 300 and not answer.is_replayed:
            self.check_records(request, answer)

    def check_records(self, request, answer):
        needed = next((RECORD_ROUTES[it] for it in RECORD_ROUTES if request.route.endswith(it)), [])
        if "~v" in answer.text:
            self.require(request.route.endswith("/records"), f"{request} shows a record")
        if not needed:
            return
        name = answer.body.get("task") or "t" + re.search(r"/[lt](\d+)", request.path)[1]
        if task := self.history.tasks.get(name):
            # A dead letter takes its signals back to the queue in which it died.
            queue = task.get("moved_from", task["queue"]) if "produce" in needed else task["queue"]
            may = all(self.history.allows(request.caller, [it], queue) for it in needed)
            self.require(may, f"{request} has used the records of {task}")

    def changed(self, before, request):
        for task in self.history.tasks.values() if request and "/move" in request.route else []:
            if before.get(task["id"], task)["queue"] != task["queue"] and "moved_from" not in task:
                may = self.history.allows(request.caller, ["produce", "manage"], task["queue"])
                self.require(may, f"{request} has moved {task}")
                if "records" in task and before[task["id"]].get("moved_from") != task["queue"]:
                    self.require_writer(request, task["queue"], task)
        for task in self.history.tasks.values() if request else []:
            old = before.get(task["id"], {})
            # A dead letter takes its records back to the queue in which it died.
            if "moved_from" in old and task.get("records", 0) > old.get("records", 0):
                added = (self.subject.records(task) or [])[old.get("records", 0) :]
                steps = [it["name"] for it in added if it["kind"] not in ("signal", "outcome")]
                is_void = re.compile(rf"\$ferry:not-in:(\S+,)?{old['moved_from']}[, ]").match
                if not all(is_void(it) or it == "$ferry:revived" for it in steps):
                    self.require_writer(request, old["moved_from"], task)
        self.follow(
            [it for it in self.history.tasks.values() if before.get(it["id"]) != it], request
        )

    def require_writer(self, request, queue, task):
        may = self.history.allows(request.caller, ["consume", "manage"], queue)
        self.require(may, f"{request} has written records of {task} for {queue}")

    def follow(self, tasks, request):
        for task in tasks:
            payload = task.get("payload") or base64.b64decode(task["payload_base64"]).decode()
            # Whoever has named the dead-letter queue had the permission for it.
            if task.get("moved_from") in self.places[payload] or payload in self.handlers:
                self.places[payload].add(task["queue"])
            self.arrive(payload, task["queue"], request)

    def arrive(self, payload, queue, request):
        if queue in self.places[payload]:
            return
        self.places[payload].add(queue)
        is_moved = request and (request.body or {}).get("to") == queue
        who = request.caller if is_moved else self.authors[payload]
        needed = ["produce"] if is_moved else ["produce", "manage"]
        may = self.history.allows(who, needed, queue)
        self.require(may, f"{request} has brought {payload} of {who} into {queue}")
