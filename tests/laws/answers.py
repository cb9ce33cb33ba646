"""The laws about the answers to writes."""

import re
from collections import Counter, deque

from generator import Request
from history import Law
from subject import HOUR, UNFINISHED, Answer, number, without

ARCHIVED = ("succeeded", "cancelled", "expired")
# A stored response lacks these fields of a task. A repetition takes them from the present task.
READ_AGAIN = {"payload", "payload_base64", "result", "report"}
READ_AGAIN |= {"labels", "locks", "depends_on", "resources", "selector", "traceparent"}
# The same holds for these fields of an API key.
READ_AGAIN |= {"secrets", "signing_key_ids"}


def writes_of(request, answer):
    """Returns each write of a request with its answer, as if it had been sent alone."""
    if not request.route.endswith("/writes") or answer.status != 200:
        return [(request, answer)]
    return [
        (
            Request(
                f"POST {it['path']}", it["path"], it["body"], request.caller, it["idempotency_key"]
            ),
            Answer(result["status"], result["body"], is_replayed=result.get("replayed", False)),
        )
        for it, result in zip(request.body["writes"], answer.body["results"], strict=True)
    ]


def payload_of(task):
    return task.get("payload", task.get("payload_base64"))


def probe_lease(subject):
    """Returns a valid lease that no random request knows."""
    subject.must("POST", "queues/probe/tasks", {"payload": 0, "max_lost_leases": 1})
    tasks = subject.must("POST", "queues/probe/dequeue", {"lease_ms": HOUR})["tasks"]
    return tasks[0]["lease"]["id"] if tasks else None


class Repetitions(Law):
    """A repeated write gets its first answer, whatever happened in between."""

    def __init__(self, history):
        super().__init__(history)
        self.recent, self.is_repeating, self.corrections = deque(maxlen=40), False, 0

    def answered(self, request, answer):
        for write, first in [] if self.is_repeating else writes_of(request, answer):
            if first.status < 300 and is_stored(write, first.body, self.history.tasks):
                self.recent.append((write, first))

    def intervene(self):
        # The times in all documents change when the clock is set back.
        if self.corrections != self.history.corrections:
            self.corrections = self.history.corrections
            self.recent.clear()
        if self.random.random() < 0.004:
            self.flood()
        if self.recent and self.random.random() < 0.4:
            self.is_repeating = True
            self.repeat(*self.random.choice([self.recent[-1], self.random.choice(self.recent)]))
            self.is_repeating = False

    def repeat(self, request, first):
        if not request.key and first.body["task"] not in self.history.tasks:
            return
        again = self.history.send(request)
        what = f"{request} got {first.status} {first.body}, and then {again.status} {again.body}"
        if not self.require(again.status == first.status, what):
            return
        self.require(again.is_replayed or not request.key, f"not replayed: {what}")
        if re.fullmatch(r"/v1/queues/[^/]+/tasks", request.path) and "id" in first.body:
            parts = request.path, request.body, request.caller, request.key
            short = self.subject.send("POST", *parts, Prefer="id-only")
            same = {it: first.body[it] for it in ("id", "existed") if it in first.body}
            self.require((short.status, short.body) == (first.status, same), f"{short}: {what}")
        if not request.route.endswith("dequeue"):
            self.require(stored_part(again.body) == stored_part(first.body), what)
            return
        # A dequeue leaves out the tasks that have gone, or got another payload.
        old, new = ([delivery(it) for it in answer.body["tasks"]] for answer in (first, again))
        held = {name: it for name, it in self.history.tasks.items() if it["state"] not in ARCHIVED}
        kept = [it for it in old if delivery(held.get(it[0], {}))[:3] == it[:3]]
        self.require(all(it[:2] + it[3:] in [o[:2] + o[3:] for o in old] for it in new), what)
        self.require(all(it in new for it in kept), what)
        self.require(again.body.get("settled") == first.body.get("settled"), what)

    def flood(self):
        """Lets a worker store more responses than the table takes. Only workers may lose theirs."""
        extend = {"lease": probe_lease(self.subject) or "l1.1", "action": "extend"}
        count, items = self.random.choice([(1000, 1), (120, 100)])
        write = {"path": "/v1/leases/settle", "body": {"settle": [extend] * items}}
        serial = self.history.generator.values.serial
        writes = [{**write, "idempotency_key": serial("k")} for _ in range(count)]
        caller = self.random.choice([None, "app"])
        print(caller, "floods the stored responses")
        self.subject.must("POST", "writes", {"writes": writes}, caller=caller)
        kept = [
            it for it in self.recent if "/leases/" not in it[0].path and "dequeue" not in it[0].path
        ]
        self.recent = deque(kept, maxlen=self.recent.maxlen)


def is_stored(request, body, tasks_before):
    """Returns False for writes that have changed nothing. An ack needs no key."""
    if request.route.endswith("heartbeat") or (request.body or {}).get("dry_run"):
        return False
    if request.route.endswith("dequeue") and not (body["tasks"] or body.get("settled")):
        return False
    if request.route.endswith("settle") and all(it["status"] != 200 for it in body["settled"]):
        return False
    if request.route == "DELETE /v1/workflows/{workflow}":
        states = {it["state"] for it in tasks_before.values() if it.get("workflow") == body["id"]}
        if states.issubset(ARCHIVED):
            return False
    return bool(request.key) or request.route.endswith("/ack")


def stored_part(body):
    # A long error is read again too.
    if len(body.get("last_error", "")) > 32:
        body = {name: value for name, value in body.items() if name != "last_error"}
    if "failed" in body:
        body = body | {"failed": stored_part(body["failed"])}
    return {name: value for name, value in body.items() if name not in {*READ_AGAIN, "replayed"}}


def delivery(task):
    return task.get("id"), payload_of(task), task.get("queue"), task.get("lease")


class Independence(Law):
    """One item of a combined request never changes the outcome of an unrelated one."""

    probed = None

    def prepare(self, request):
        name = next((it for it in ("settle", "writes") if it in (request.body or {})), None)
        if not name or self.random.random() < 0.3 or not (lease := probe_lease(self.subject)):
            return
        # A made-up id can happen to be that of the probe.
        if re.search(rf"\b[lt]{lease[1:].partition('.')[0]}\b", str(request.body)):
            return
        probe = {"lease": lease, "action": "ack"}
        if name == "writes":
            probe = {"path": f"/v1/leases/{lease}/ack", "idempotency_key": lease, "body": {}}
        self.probed, self.position = request, self.random.randint(0, len(request.body[name]))
        request.body[name].insert(self.position, probe)

    def answered(self, request, answer):
        if request is not self.probed:
            return
        self.probed = None
        # A malformed request, or a dequeue from the wrong queues, fails as a whole.
        if answer.status == 400 or answer.body.get("code") == "queue_not_found":
            return
        if request.route.endswith("dequeue"):
            queues = request.body.get("queues") or [request.path.split("/")[3]]
            if not all(self.history.allows(request.caller, ["consume"], it) for it in queues):
                return
        items = answer.body.get("settled") or answer.body.get("results")
        is_acked = items and items[self.position]["status"] == 200
        self.require(is_acked, f"a valid ack in {request} got {answer.text}")


class Acks(Law):
    """A task succeeds only with a lease that has delivered its present payload."""

    def answered(self, request, answer):
        if request.route.endswith("/ack") and answer.status == 200 and not answer.is_replayed:
            task = self.history.tasks.get(answer.body["task"])
            delivered = self.history.leases.get(request.path.split("/")[3], {})
            if task:
                self.require(payload_of(task) == payload_of(delivered), f"{request} ended {task}")


class Deliveries(Law):
    """A new lease is the same in its dequeue and in its task, which a stream also delivers."""

    def changed(self, before, request):
        for name, task in self.history.tasks.items():
            lease, old = task.get("lease"), before.get(name, {}).get("lease", {})
            if lease and lease["id"] != old.get("id") and lease["id"] in self.history.leases:
                delivered = self.history.leases[lease["id"]]["lease"]
                # A dequeue names the time limit, even if the lease outlasts it.
                end = min(lease["expires_at"], delivered["expires_at"])
                is_same = delivered == lease | {"expires_at": end}
                self.require(is_same, f"{request} got {delivered}, but read {lease}")


class Groups(Law):
    """Deleting or cancelling by a group of failures reaches no task that it has ceased to count."""

    steps = 0

    def intervene(self):
        self.steps += 1
        if self.steps % 20:
            return
        for group in self.subject.must("GET", "failures?limit=3")["failures"]:
            for action in "delete", "cancel":
                body = {"action": action, "filter": {"failure": group["failure"]}, "dry_run": True}
                for name in self.subject.must("POST", "tasks/change", body).get("examples", []):
                    task = self.subject.send("GET", f"/v1/tasks/{name}").body
                    is_letter = "moved_from" in task and "finished_at" not in task
                    is_counted = task.get("state", "dead") in ("dead", "retrying") or is_letter
                    # A backoff can end at any time.
                    is_due = task.get("state") == "ready" and task["attempt"] > 0
                    self.require(is_counted or is_due, f"{body} would reach {task}")


def step_name(record):
    """Leaves out the queues in which the record of a dead letter does not count."""
    return re.sub(r"^\$ferry:not-in:\S+ ", "", record.get("name", ""))


class Records(Law):
    """Confirmed records stay for a life, each run of a child reports once, and totals wake."""

    def __init__(self, history):
        super().__init__(history)
        self.known, self.confirmed = {}, []

    def answered(self, request, answer):
        for write, it in writes_of(request, answer):
            is_new = it.status == 200 and not it.is_replayed
            if is_new and "start_over" in (write.body or {}):
                self.known.pop(it.body["task"], None)
                self.confirmed = [old for old in self.confirmed if old[0] != it.body["task"]]
            if is_new and write.route.endswith("/signals"):
                self.confirmed.append((it.body["task"], write.body))
            if is_new and write.route.endswith("/extend") and not it.body["cancelled"]:
                self.confirmed += [(it.body["task"], new) for new in write.body.get("records", [])]

    def changed(self, before, request):
        tasks = self.history.tasks
        touched = [it for at, it in (before | tasks).items() if tasks.get(at) != before.get(at)]
        names = {it.get(field) for it in touched for field in ("id", "parent")}
        for name in sorted(names & tasks.keys()):
            has_new_key = tasks[name]["job_key"] != before.get(name, {}).get("job_key")
            if has_new_key and "discard" in str(request):
                self.known.pop(name, None)
            if (records := self.subject.records(tasks[name])) is not None:
                # Times change when the clock is set back.
                self.check(tasks[name], without({"at"}, records[: tasks[name].get("records")]))
        for name, sent in self.confirmed:
            stored = [(step_name(it), it.get("value")) for it in self.known.get(name, [])]
            is_there = (sent["name"], sent.get("value")) in stored
            self.require(is_there or name not in tasks, f"{name} lacks {sent}, and has {stored}")
        self.confirmed = []

    def check(self, task, records):
        old, self.known[task["id"]] = self.known.get(task["id"], []), records
        if not (old or records):
            return
        what = f"{task} has {records}"
        self.require(records[: len(old)] == old, f"{what} after {old}")
        values = re.findall(r"~v\d+~", str(records))
        self.require(len(values) == len(set(values)), f"a record is stored twice: {what}")
        totals = Counter(f"{it['kind']}s" for it in records)
        is_due = any(totals[name] >= goal for name, goal in task.get("wake", {}).items())
        self.require(not is_due, f"a wait has not ended: {what}")
        outcomes = Counter(it.get("task") for it in records if it["kind"] == "outcome")
        calls = [it for it in records if it["kind"] == "children" and "task" in it]
        starts = Counter(f"t{number(it['task']) + n}" for it in calls for n in range(it["count"]))
        for child, count in starts.items():
            found = self.history.tasks.get(child, {})
            runs = found.get("state") in UNFINISHED and "moved_from" not in found
            missing = [runs] if task["state"] in (*UNFINISHED, "dead") else [0, 1]
            self.require(count - outcomes[child] in missing, f"outcomes of {child}: {what}")
