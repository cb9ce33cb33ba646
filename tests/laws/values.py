"""The values of fields. There are few names, so that requests meet each other.

Durations end at half hours, and time passes in whole hours, so a seed repeats its history.
"""

import base64
import hashlib
import itertools
import re

from subject import HOUR, created_at

QUEUES = ["a", "b", "failed"]
DURATIONS = [HOUR // 2, 3 * HOUR // 2, 11 * HOUR // 2]
# Beyond this number of dependencies, a task of a workflow stops waiting in another way.
DEPENDENCIES_MAX = 100
# The shares of objects that have a field, if it is not a rare one. Each history takes one of them.
FREQUENCIES = {
    **dict.fromkeys(["dead", "late", "settle", "to", "unique", "workflow"], (0.2, 0.6)),
    **dict.fromkeys(["dead_letter_queue", "overlap", "payload", "queue", "until"], (0.6, 0.9)),
    **dict.fromkeys(["error", "force", "max", "max_attempts", "on_conflict"], (0.1, 0.5)),
    **dict.fromkeys(["after", "decline_ms", "depends_on", "max_lost_leases"], (0.1, 0.4)),
    **dict.fromkeys(
        ["key", "key_rate", "from", "on_cancel", "on_failure", "undo", "unique_ends"], (0.05, 0.4)
    ),
    **dict.fromkeys(["on_loss", "retroactive_ttl", "stay", "yield_after"], (0.1, 0.6)),
    **dict.fromkeys(["output", "output_offset", "report"], (0.1, 0.8)),
    **dict.fromkeys(["outcomes", "records", "signals", "value", "wake"], (0.4, 0.8)),
    **dict.fromkeys(["ahead", "free_unique_keys", "running_ms", "start_over"], (0.1, 0.6)),
    **dict.fromkeys(["from_step", "set", "waiting"], (0.1, 0.4)),
    **dict.fromkeys(["keep_results", "on_dependency_failure", "wait_for_retry"], (0.5,)),
}
CHOICES = {
    "queue to moved_from /application": ["a", "a", "b", "failed"],
    "dead_letter_queue": ["failed", "failed", "failed", "b"],
    "queues consume manage produce read": [["a"], ["b", "a"], QUEUES],
    "worker process": ["w1", "w2"],
    "schedule": ["s1", "s2", "s3"],
    "overlap": ["skip", "skip", "allow"],
    "/limit api_key digest from from_step name ref spread": ["one", "two"],
    "key filter.unique ?unique signals.unique": ["x", "y"],
    "failed.id": ["t1"],
    "type": ["mail", "sms"],
    "locks": [["l"], ["l", "m"]],
    # With the second value, a row is large, and a stored response leaves out its lists.
    "labels annotations": [{"team": "x"}, {f"k{n}": "v" * 200 for n in range(6)}],
    "?labels": ["team=x"],
    "?payload": ["~p"],
    "selector {worker}.labels": [{"zone": "a"}],
    "resources": [{"cpu": 1}, {"cpu": 2}],
    "error last_error": ["boom", "HTTP 503\nsecond line", "long " * 1000],
    "filter.error ?error": ["boom", "long"],
    "log": [["line"]],
    "result progress": [1, {"done": True}],
    "traceparent": ["00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"],
    "priority": [0, 4, 9],
    "max_attempts max_lost_leases": [0, 1, 1, 1, 2],
    "attempt earlier_attempts burst key_concurrency max_concurrency slots workers": [1, 3],
    "max ?limit": [1, 3, 12, 1000],
    "max_tasks": [2, 8, 200],
    "max_bytes": [60, 5000],
    "per_second": [1 / 1800, 1_000_000],
    # A running move would change tasks during other requests. The model test has rates.
    "move.per_second": [0],
    "multiplier waiting yield_after": [1, 3],
    "?if_annotation": ["team=x", "team="],
    "?old_delay_ms ?new_delay_ms": DURATIONS,
    "jitter": [0, 0.01],
    "jitter_ms keep_secrets keep_signing_keys": [0, 1],
    "wait_ms": [0],
    "session_ms": [600_000],
    "lease_ms ttl_ms time_limit_ms max_delay_ms max_ms min_age_ms max_age_ms slo_ms": DURATIONS,
    "{queue}.declared": ["record"],
    "without": [["handlers"], ["ttl_ms", "max_attempts"]],
    "applied_at_ms": [0],
    "types": [{"mail": {"max_attempts": 1}}, {"mail": None, "sms": {"ttl_ms": DURATIONS[1]}}],
    "?age_ms": [0, HOUR],
    "?unique_for_ms": DURATIONS,
    "?after": ["k1"],
    "?count_max": [0, 1000],
    "rollback_after_ms": [0],
    "?declared": [True, False],
    "min_delay_ms running_ms": [0, *DURATIONS],
    "decline_ms delay_ms initial_ms result_retention_ms dead_retention_ms": [0, *DURATIONS],
    "until": ["done", *DURATIONS, 201 * HOUR // 2],
    "every_ms": [HOUR + 60_000],
    "cron": ["30 * * * *"],
    "timezone": ["Europe/Berlin"],
    "signing_keys.id": ["FERRYABCDEFGHIJKLMNO"],
    "secret": ["s" * 40],
    "after": [[0]],
    "taken": [[], [0]],
    "?of": ["failed"],
    "records?after": [0, 1],
    "watch?after": ["0", "0.1"],
    "output_offset": [0, 1, 3],
    "output": [["chunk"], [1, {"done": True}]],
    "output_origins": [[], [{"part": "p", "step": "a", "occurrence": 1, "failed_tries": 1}]],
    "kind": ["result", "failure", "sleep", "wait", "decision", "restart"],
    "occurrence duration_ms": [0, 2],
    "signals outcomes": [1, 1, 2],
}
EXCLUSIVE = [("payload_base64", "payload"), ("run_at", "delay_ms"), ("lost", "delay_ms")]
EXCLUSIVE += [("decline_ms", "dead"), ("late", "records"), ("late", "wake"), ("lost", "wake")]
EXCLUSIVE += [("lost", "dead"), ("lost", "decline_ms")]


class Values:
    def __init__(self, history):
        self.history, self.random, self.numbers = history, history.random, itertools.count(1)
        time = history.subject.time
        draws = {names: lambda of=of: self.random.choice(of) for names, of in CHOICES.items()} | {
            "payload": self.payload,
            "payload_json": lambda: f'"{self.payload()}"',
            "payload_base64": lambda: base64.b64encode(self.payload().encode()).decode(),
            "/task cancel.task require.task parent ancestor": lambda: self.task()["id"],
            "depends_on": lambda: [self.task()["id"]],
            "retry-children.tasks": lambda: [self.task("parent")["id"] for _ in range(3)],
            "/workflow": lambda: self.task("workflow").get("workflow", "w1"),
            "value": lambda: self.serial("~v") + "~",
            "tasks.records": self.exported_records,
            "{application}.queues": lambda: self.named("queue", "PUT /v1/queues/{queue}"),
            "schedules": lambda: self.named("schedule", "PUT /v1/schedules/{schedule}"),
            "original": self.identity,
            "job_key": lambda: self.serial("j"),
            "original_dependencies": lambda: [self.identity()],
            "lease": self.lease,
            "failure": self.failure,
            "run_at expires_at taken_at at": lambda: time(self.random.choice([-0.5, 1.5])),
            "since filter.until tasks?until keys?until": lambda: time(
                self.random.choice([-2.25, 0.25])
            ),
            "secret_sha256": lambda: [hashlib.sha256(self.serial("s").encode()).hexdigest()],
        }
        self.draws = {name: draw for names, draw in draws.items() for name in names.split()}

    def find(self, path):
        """Returns the function that draws a field, by its name with or without what precedes it."""
        parent, separator, name = re.search(r"([^./?]*)([./?])([^./?]*)$", path).groups()
        names = [parent + separator + name, separator + name, name]
        is_field = separator != "/" or " " not in path
        return next((self.draws[it] for it in names if it in self.draws and is_field), None)

    def named(self, kind, route):
        return {self.draws[kind](): self.history.generator.request(route).body}

    def serial(self, prefix):
        return f"{prefix}{next(self.numbers)}"

    def payload(self):
        """Each payload is different, so that the laws can follow it."""
        return self.serial("~p") + "~"

    def task(self, field=None):
        """Draws a queue and a state first, so that rare ones get their turn."""
        groups = {}
        for task in self.history.tasks.values():
            if field is None or field in task:
                groups.setdefault((task["queue"], task["state"]), []).append(task)
        if not groups or self.random.random() < 0.05:
            return {"id": f"t{self.random.randint(2, 99)}", "enqueued_at": "2020-01-01T00:00:00Z"}
        return self.random.choice(self.random.choice(list(groups.values()))[-4:])

    def identity(self):
        if self.random.random() < 0.7:
            return self.foreign_identity()
        task = self.task()
        return {"id": task["id"], "enqueued_at": created_at(task)}

    def foreign_identity(self):
        return {"id": self.serial("t9"), "enqueued_at": "2020-01-01T00:00:00Z"}

    def lease(self):
        """Returns a current lease, a recent one, or one whose token belongs to another task."""
        recent = self.random.choice(list(self.history.leases)[-12:] or ["l2.9999"])
        current = self.task("lease").get("lease", {}).get("id", recent)
        mixed = f"{current.split('.')[0]}.{recent.split('.')[1]}"
        return self.random.choices([current, recent, mixed], [10, 6, 1])[0]

    def failure(self):
        groups = self.history.subject.must("GET", "failures")["failures"]
        return self.random.choice([it["failure"] for it in groups] or ["f" + "0" * 16])

    def exported_records(self):
        child, value = {"child": 0, "task": "t1"}, self.draws["value"]
        records = [
            {"kind": "result", "name": "one", "occurrence": 1, "duration_ms": 2, "value": value()},
            {"kind": "signal", "name": "two", "value": value()},
            {"kind": "children", "name": "one", "count": 1, **child},
            {"kind": "outcome", "state": "dead", "error": "boom", "omitted": True, **child},
        ]
        records[0]["digest"] = "one"
        records[-1]["summed"] = 3
        return [it | {"at": self.draws["at"]()} for it in records[: self.random.choice([1, 2, 4])]]

    def complete(self, fields, known, path):
        """Adds and removes fields, so that most requests are valid."""
        if "start_over" in fields:
            return {"start_over": fields["start_over"]}
        if "locks" in known:
            fields.setdefault("payload", self.payload())
            if "schedules" not in path and self.random.random() < 0.8:
                fields["labels"] = {**fields.get("labels", {}), "n": self.serial("")}
        if "cron" in known and "cron" not in fields:
            fields["every_ms"] = self.draws["every_ms"]()
        # The defaults would end in real time.
        if "lease_ms" in known and "settle" in known:
            fields.setdefault("lease_ms", self.draws["lease_ms"]())
        if "dead" in known and "delay_ms" in known and not fields.get("dead"):
            fields.setdefault("delay_ms", self.random.choice([0, 0, *DURATIONS]))
        for name in ("session_ms", "secret_sha256"):
            if name in known:
                fields[name] = self.draws[name]()
        for first, second in [*EXCLUSIVE, ("cron", "every_ms"), ("dead", "delay_ms")]:
            if fields.get(first):
                fields.pop(second, None)
        if "unique" not in fields:
            fields.pop("unique_ends", None)
        if "on_conflict" in known and fields.get("max_delay_ms"):
            fields["on_conflict"] = "replace"
        if path.endswith("children.tasks.unique") and "on_conflict" in fields:
            fields["on_conflict"] = "reject"
        if path.endswith("{queue}/signals"):
            fields["unique"] = self.draws["key"]()
        if path == "POST /v1/tasks/change":
            self.fit_action(fields)
        if path == "POST /v1/workflows":
            self.link_workflow(fields["tasks"])
        if path == "POST /v1/tasks/import":
            self.link_import(fields)
        return fields

    def fit_action(self, change):
        if change["action"] == "set":
            change["set"] = change.get("set") or {"priority": self.draws["priority"]()}
        if change["action"] == "copy":
            change.setdefault("max", 3)
        if change["action"] == "move":
            change["filter"].setdefault("queue", self.draws["queue"]())
        for name, action in ("set", "set"), ("to", "move"), ("from_step", "retry"):
            if change["action"] != action:
                change.pop(name, None)
        if change["action"] not in ("retry", "move"):
            change.pop("records", None)
        if "from_step" not in change:
            change.pop("occurrence", None)

    def wide_start(self):
        """Returns the queues of further tasks on which the last one of a workflow depends."""
        count = self.random.choice([0] * 6 + [DEPENDENCIES_MAX, DEPENDENCIES_MAX + 1])
        return [self.random.choice(QUEUES)] * count

    def link_workflow(self, tasks):
        start = [{"queue": queue, "payload": self.payload()} for queue in self.wide_start()]
        tasks[:0] = start
        for position, task in enumerate(tasks):
            task["ref"] = f"r{position}"
            if position >= len(start) and self.random.random() < 0.7:
                task.setdefault("depends_on", []).extend(f"r{n}" for n in range(position))

    def link_import(self, request):
        tasks = request["tasks"]
        tasks[0].pop("after", None)
        # A dead task has run, so the failures of its dependencies have not stopped it.
        for task in tasks:
            if "dead" in task or "dead_letter" in task:
                task["task"]["on_dependency_failure"] = "run"
        if not (request.get("workflow") or "workflow_options" in request):
            return
        request["workflow"] = True
        for queue in self.wide_start() or self.wide_start():
            new = {"payload": self.payload()}
            tasks.insert(0, {"queue": queue, "original": self.foreign_identity(), "task": new})
        tasks[-1]["after"] = list(range(len(tasks) - 1))
        for position, task in enumerate(tasks):
            task["ref"] = f"r{position}"
            task.pop("dead_letter", None)
