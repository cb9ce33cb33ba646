"""Sealed values, stores and prefixes, with the application of `sealed.py` in each language."""

import base64
import hashlib
import json
import os
import socket
import subprocess
import sys
import uuid

import httpx
import pytest

from cluster import TLS, Cluster, binary, wait_until
from conftest import PROGRAMS, Queue

SEALED = {
    "rust": [*PROGRAMS["rust"], "sealed"],
    "python": [sys.executable, "sealed.py"],
    "typescript": ["node", "sealed.mjs"],
}
OLD, NEW = (base64.b64encode(bytes([it]) * 32).decode() for it in (1, 2))
SAGAS = int(os.environ.get("FERRY_SAGAS", 20))
LARGE_BYTES = int(os.environ.get("FERRY_LARGE_MIB", 5)) << 20


class Application(Queue):
    def __init__(self, cluster, language, folder):
        super().__init__(cluster, language, folder)
        self.programs, self.folder = SEALED, folder
        self.output.touch()
        self.use_keys(OLD)

    def use_keys(self, *keys):
        """Writes them as Notepad would."""
        file = self.folder / uuid.uuid4().hex
        file.write_bytes("".join(f"{it}\r\n" for it in keys).encode("utf-8-sig"))
        self.environment["FERRY_SEALING_KEYS_FILE"] = str(file)
        if not keys:
            del self.environment["FERRY_SEALING_KEYS_FILE"]

    def use_store(self):
        self.store = self.folder / "store"
        self.store.mkdir()
        self.environment["STORE"] = str(self.store)

    def work(self, **variables):
        with self.output.open("a") as out, self.errors.open("a") as errors:
            return self.start(self.language, ["work"], variables, stdout=out, stderr=errors)

    def attempt(self, *arguments, values=(), language=None, **variables):
        pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        program = self.start(language or self.language, arguments, variables, **pipes)
        out, errors = program.communicate("".join(f"{json.dumps(it)}\n" for it in values), 120)
        return program.returncode, out, errors

    def do(self, *arguments, **options):
        status, out, errors = self.attempt(*arguments, **options)
        assert status == 0, errors
        return out

    def call(self, name, value, **options):
        return self.do("call", name, values=[value], **options).strip()

    def result(self, job, **options):
        return json.loads(self.do("result", job, **options))

    def ferry(self, *arguments, has_keys=True):
        environment = dict(self.environment)
        if not has_keys:
            del environment["FERRY_SEALING_KEYS_FILE"]
        command = [binary(), *map(str, arguments)]
        return subprocess.check_output(command, env=environment, text=True, timeout=120)

    def until_waiting(self, job):
        wait_until(lambda: "signals" in self.task(job).get("wake", {}), f"{job} waits")

    def until_declined(self, job):
        wait_until(lambda: "last_error" in self.task(job), f"{job} is declined")


@pytest.fixture
def app(cluster, language, tmp_path):
    app = Application(cluster, language, tmp_path)
    yield app
    app.close()


def result_of_saga(secret, signal):
    return [secret, [f"{secret}-a", f"{secret}-b"], True, secret, signal]


def test_a_secret_is_nowhere_but_in_the_application(language, tmp_path):
    # Without repetitions, compression leaves it as it is.
    secret = "Qz7" + uuid.uuid4().hex[:20]
    with Cluster(nodes=1, log="debug") as cluster:
        app = Application(cluster, language, tmp_path)
        app.use_store()
        try:
            app.work(SCHEDULE=secret)
            jobs = [app.call("saga", secret), app.call("fail", secret)]
            jobs += [app.call("echo", f"{secret} " * 5_000), app.call("blame", secret)]
            app.until_waiting(jobs[0])
            app.do("signal", jobs[0], values=[secret])
            assert app.result(jobs[0]) == {"result": result_of_saga(secret, secret)}
            assert json.loads(app.do("watch", jobs[0])) == {"chunks": [secret], "progress": secret}
            assert secret in app.result(jobs[1])["error"]
            assert app.result(jobs[2]) == {"result": f"{secret} " * 5_000}
            (line,) = app.result(jobs[3])["result"].splitlines()
            assert secret in line
            wait_until(lambda: "handler" in app.output.read_text(), "the handler has run")
            handled = next(it["value"] for it in app.reports("effect") if it["name"] == "handler")
            assert handled[0] == secret in handled[1]
            assert app.ferry("tasks", "show", jobs[0]).count(secret) >= 3
            assert secret in app.ferry("tasks", "steps", jobs[1])
        finally:
            app.close()
        app.ferry("backup", tmp_path / "backup")
        states = ["--state=succeeded", "--state=dead"]
        texts = [app.ferry("export", it) for it in states]
        texts.append(app.ferry("export", states[0], "--from", tmp_path / "backup"))
        assert all('"$ferry:value"' in it for it in texts)
        texts += [app.ferry("tasks", "show", it, has_keys=False) for it in jobs]
        paths = ["/", "/tasks", "/failures", f"/schedules/{app.name}.yearly", "/v1/schedules"]
        for job in jobs:
            paths += [f"/tasks/{job}", f"/tasks/{job}/curl.txt"]
            paths += [f"/v1/tasks/{job}{it}" for it in ["", "/history", "/records", "/watch"]]
        pages = {it: httpx.get(cluster.url(1) + it, verify=TLS).raise_for_status() for it in paths}
        assert pages[f"/tasks/{jobs[0]}"].text.count("sealed with the key") >= 4
        assert "cannot read" in httpx.get(f"{cluster.url(1)}/tasks?payload={secret}").text
        files = [*cluster.folder.rglob("*"), *app.store.iterdir(), tmp_path / "backup"]
        contents = [it.read_bytes() for it in files if it.is_file()]
        contents += [it.encode() for it in texts] + [it.content for it in pages.values()]
        assert any(app.name.encode() in it for it in contents[: len(files)])
        # Nor may a reader confirm a guess.
        guesses = [
            f'"{secret}"',
            f'echo\n"{secret}"',
            f'echo\n{{"args":["{secret}"],"kwargs":{{}}}}',
        ]
        for text in [secret, *(hashlib.sha256(it.encode()).hexdigest()[:12] for it in guesses)]:
            assert not any(text.encode() in it for it in contents), text


def test_each_language_and_the_command_read_what_each_has_written(app):
    app.work()
    for writer in SEALED:
        value = [writer, "Grüße 🚢", {"$ferry:value": "siv1.00000000.AAAA"}]
        job = app.call("echo", value, language=writer)
        assert app.result(job, language=writer) == {"result": value}
    job = app.ferry("enqueue", app.name, '"by hand"', "--type=echo", "--json")
    assert app.result(json.loads(job)["id"]) == {"result": "by hand"}


@pytest.mark.parametrize("keys", [[], [OLD]])
def test_a_value_with_the_shape_of_an_envelope_stays_a_value(app, keys):
    app.use_keys(*keys)
    app.work()
    value = {"$ferry:value": "raw1.7"}
    assert app.result(app.call("echo", value)) == {"result": value}


def test_rotating_the_keys_repeats_no_step(app):
    stages, jobs, worker = [["plain", OLD], [OLD, "plain"], [OLD, NEW], [NEW, OLD]], {}, None
    for keys in stages:
        app.use_keys(*keys)
        earlier, worker = worker, app.work()
        if earlier:
            earlier.terminate()
            earlier.wait()
        secrets = [uuid.uuid4().hex for _ in range(SAGAS // len(stages))]
        jobs |= zip(app.do("call", "saga", values=secrets).split(), secrets, strict=True)
        app.until_waiting(next(reversed(jobs)))
    for job in jobs:
        app.request("POST", f"/v1/tasks/{job}/signals", {"name": "go"})
    wait_until(lambda: app.counts()["succeeded"] == 2 * len(jobs), "all have succeeded", 300)
    effects = [(it["id"], it["name"]) for it in app.reports("effect")]
    assert len(effects) == len(set(effects)) == 5 * len(jobs)
    for job in [next(iter(jobs)), next(reversed(jobs))]:
        assert app.result(job) == {"result": result_of_saga(jobs[job], None)}


def test_a_repeated_request_takes_effect_once(app):
    app.use_store()
    for value in ["small", "x" * 100_000]:
        key = uuid.uuid4().hex
        assert app.call("echo", value, KEY=key) == app.call("echo", value, KEY=key)
        assert app.attempt("call", "echo", values=["other"], KEY=key)[0] != 0
    app.use_keys(NEW, OLD)
    app.attempt("call", "echo", values=[value], KEY=key)
    assert app.counts()["ready"] == 2


def test_a_sealed_queue_refuses_plain_values_and_workers_without_keys(app):
    app.do("deploy", SCHEDULE="yearly")
    job, queue = app.call("saga", "secret"), f"/v1/queues/{app.name}"
    task, handler = {"queue": app.name, "payload": 1}, {"type": "t", "payload_json": "1"}
    sealed = {"ref": "a", "queue": app.name, "payload": app.task(job)["payload"]}
    for method, path, body in [
        ("POST", f"{queue}/tasks", {"payload": 1}),
        ("POST", f"{queue}/tasks", {"payload": {"$ferry:value": f"ref1.plain.{'0' * 64}.9"}}),
        ("POST", "/v1/transactions", {"operations": [{"enqueue": task}]}),
        ("POST", "/v1/workflows", {"tasks": [{"ref": "a", **task}]}),
        ("POST", "/v1/workflows", {"tasks": [sealed], "on_failure": handler}),
        (
            "PUT",
            "/v1/schedules/plain",
            {"every_ms": 9_000, "queue": app.name, "task": {"payload": 1}},
        ),
        ("PATCH", f"/v1/tasks/{job}", {"payload": 1}),
        ("POST", f"/v1/tasks/{job}/signals", {"name": "go", "value": 1}),
        ("POST", f"{queue}/dequeue", {}),
        ("PUT", "/v1/workers/plain", {"queues": [app.name], "slots": 1}),
    ]:
        response = httpx.request(method, app.cluster.url(2) + path, json=body, verify=TLS)
        assert (response.status_code, "is sealed" in response.text) == (403, True), response.text
    app.use_keys()
    app.attempt("deploy")
    assert "is sealed" in app.attempt("call", "echo", values=[1])[2]
    app.work()
    wait_until(lambda: "is sealed" in app.errors.read_text(), "the worker says why")
    assert app.task(job)["attempt"] == 0


def test_a_plain_schedule_keeps_its_queue_from_being_sealed(app):
    schedule = {"cron": "0 0 29 2 *", "queue": app.name, "task": {"payload": 1}}
    app.request("PUT", f"/v1/schedules/{app.name}", schedule)
    status, out, errors = app.attempt("deploy")
    assert status != 0
    assert f"the schedule {app.name} has a plain payload" in out + errors
    app.ferry("schedules", "put", app.name, "--cron=0 0 29 2 *", "--queue", app.name, "1")
    app.do("deploy")
    assert app.cluster.get(f"/v1/queues/{app.name}")["settings"]["sealed"]


@pytest.mark.parametrize("language", ["rust"])
def test_no_command_takes_a_sealed_task_for_a_plain_one(app):
    job = app.call("echo", "secret")
    with socket.create_server(("127.0.0.1", 0)) as target:
        url = f"--url=http://127.0.0.1:{target.getsockname()[1]}"
        app.ferry("push", app.name, "--raw", "--unsigned", "--drain", url, has_keys=False)
    assert "needs --sealed" in app.task(job)["last_error"]
    app.do("deploy")
    with pytest.raises(subprocess.CalledProcessError):
        app.ferry("tasks", "cancel", "--queue", app.name, "--error=secret", "--dry-run")


def test_an_unknown_key_declines_a_job_and_damage_ends_it(app):
    job = app.call("saga", "secret")
    text = app.task(job)["payload"]["$ferry:value"]
    damaged = app.enqueue("echo", {"$ferry:value": text[:30] + text[31:]})
    app.use_keys(NEW)
    worker = app.work()
    app.until_declined(job)
    wait_until(lambda: "needs the key" in app.errors.read_text(), "the worker says why")
    worker.terminate()
    app.use_keys(NEW, OLD)
    app.work()
    app.until_waiting(job)
    app.until(damaged, "dead")
    assert "damaged" in app.ferry("tasks", "show", damaged)


@pytest.mark.parametrize("keys", [[], [OLD]])
def test_large_values_arrive_intact(app, keys):
    app.use_keys(*keys)
    app.use_store()
    app.work()
    value = base64.b64encode(os.urandom(LARGE_BYTES // 4 * 3)).decode()
    job = app.call("echo", value)
    assert app.result(job) == {"result": value}
    assert len(json.dumps(app.task(job))) < 2_000
    assert app.result(app.call("inflate", 3 << 20)) == {"result": "x" * (3 << 20)}


def test_an_outage_of_the_store_uses_no_attempt_and_repeats_no_work(app):
    app.use_store()
    makers = [app.call(it, 100_000) for it in ["inflate", "grow"]]
    stored, lost = (app.call("echo", it * 100_000) for it in "ab")
    (app.store / app.task(lost)["payload"]["$ferry:value"].split(".")[2]).unlink()
    (app.store / "down").touch()
    assert "store" in app.attempt("call", "echo", values=["c" * 100_000])[2]
    app.work()
    for job in [stored, lost]:
        app.until_declined(job)
    wait_until(lambda: app.errors.read_text().count("has not taken") >= 4, "each has tried twice")
    (app.store / "down").unlink()
    for job in [*makers, stored]:
        assert app.until(job, "succeeded")["attempt"] == 1
    assert sorted(it["id"] for it in app.reports("effect")) == sorted(makers)
    app.until(lost, "dead")
    assert "missing from the store" in app.result(lost)["error"]


def test_a_store_that_expires_before_the_jobs_fails_the_deploy(app):
    app.use_store()
    status, out, errors = app.attempt("deploy", KEEPS=86_400)
    assert status != 0
    assert "dead_retention is unlimited" in out + errors
    app.request("PUT", f"/v1/queues/{app.name}", {"dead_retention_ms": 3_600_000})
    app.do("deploy", KEEPS=86_400)


def test_copies_share_no_job_lock_or_schedule(app):
    prefixes = [f"pr-{uuid.uuid4().hex[:6]}" for _ in "ab"]
    jobs, gate = [], str(app.gate)
    for prefix in prefixes:
        jobs.append(app.call("locked", gate, FERRY_PREFIX=prefix, KEY=app.name))
        app.work(FERRY_PREFIX=prefix, SCHEDULE="yearly")
    for prefix, job in zip(prefixes, jobs, strict=True):
        assert app.until_reported("effect", job)[0]["queue"] == app.name
        assert (app.task(job)["queue"], app.task(job)["locks"]) == (
            f"{prefix}.{app.name}",
            [f"{prefix}.printer"],
        )
    app.gate.touch()
    saga = app.call("saga", "s", FERRY_PREFIX=prefixes[0])
    app.do("signal", saga, values=[1], FERRY_PREFIX=prefixes[0])
    assert app.result(saga, FERRY_PREFIX=prefixes[0]) == {"result": result_of_saga("s", 1)}
    app.close()

    def names():
        found = [app.cluster.get(f"/v1/{it}s?limit=1000")[f"{it}s"] for it in ["queue", "schedule"]]
        every = [it.get("schedule", it["queue"]) for items in found for it in items]
        return sorted(it for it in every if app.name in it)

    own = [sorted(f"{it}.{app.name}{end}" for end in ["", ".yearly"]) for it in prefixes]
    assert names() == sorted(own[0] + own[1])
    app.ferry("queues", "delete", "--prefix", prefixes[0], "--force")
    assert names() == own[1]
