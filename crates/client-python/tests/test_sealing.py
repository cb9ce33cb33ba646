"""The shared vectors, and the parts of sealing that only Python has."""

import asyncio
import base64
import contextlib
import json
from datetime import datetime, timedelta
from pathlib import Path

import httpx
import pytest

from ferry_queue import (
    App,
    Context,
    DistributedQueue,
    NonRetryableError,
    Retry,
    RetryAfter,
    Snooze,
    ValueDamaged,
    ValueUnavailable,
)
from ferry_queue.testing import capture
from ferry_queue.transport.attempt import Request
from ferry_queue.transport.codec import Codec, nonces_for
from ferry_queue.transport.envelopes import Envelopes

FOLDER = Path(__file__).parents[3] / "tests/vectors"
VECTORS = json.loads((FOLDER / "envelopes.json").read_text())
CASES = json.loads((FOLDER / "retries.json").read_text())["cases"]
each_case = pytest.mark.parametrize("case", CASES, ids=lambda it: it["name"])


class Store(dict):
    keeps = None
    put = dict.__setitem__


def test_the_vectors():
    store = {name: base64.urlsafe_b64decode(it + "==") for name, it in VECTORS["store"].items()}
    envelopes = Envelopes(VECTORS["keys"], Store(store))
    assert list(envelopes.keys) == VECTORS["ids"]
    for value, nonce in zip(VECTORS["values"], nonces_for(VECTORS["seed"]), strict=False):
        writer = Envelopes([VECTORS["keys"][value["key"]]], None)
        assert writer.seal(value["json"].encode(), nonce) == value["text"]
    for value in VECTORS["values"] + VECTORS["opens"]:
        assert envelopes.open(value["text"]).decode() == value["json"]
    for kind, error in [("damaged", ValueDamaged), ("unavailable", ValueUnavailable)]:
        for text in VECTORS[kind].values():
            with pytest.raises(error):
                envelopes.open(text)
    assert {it: envelopes.key.blind(it) for it in VECTORS["blinded"]} == VECTORS["blinded"]
    for it in VECTORS["requests"]:
        request = Request(
            "POST", it["path"], json.dumps(it["body"]).encode() if "body" in it else b""
        )
        Codec("plain", None, VECTORS["prefix"]).encode(request)
        assert request.path == it["sent_path"]
        assert json.loads(request.content or "null") == it.get("sent_body")


def test_a_prefix_leaves_the_name_of_a_worker_valid():
    name, codec = "w" * 80, Codec("plain", None, "pr-42")
    request = Request.write("POST", "workers", name, "heartbeat", body={"worker": name})
    codec.encode(request)
    sent = json.loads(request.content)["worker"]
    assert (len(sent), request.path) == (80, f"/v1/workers/{sent}/heartbeat")


@pytest.mark.parametrize("text", ["", "hunter2", VECTORS["keys"][0][:-4], "é" * 43])
def test_a_wrong_file_of_keys_is_an_error_that_shows_no_key(text, tmp_path, monkeypatch):
    (tmp_path / "keys").write_text(text)
    monkeypatch.setenv("FERRY_SEALING_KEYS_FILE", str(tmp_path / "keys"))
    with pytest.raises(ValueError, match=r"no sealing key|key 1 of") as error:
        Codec()
    assert not text or text not in str(error.value)


def test_mistakes_that_would_leak_lose_or_miss_values_are_errors():
    class Awaited(Store):
        async def put(self, name, data):
            pass

    with pytest.raises(ValueError, match="no sealing key"):
        Codec([])
    for store in [Awaited(), "/folder"]:
        with pytest.raises(TypeError, match="must not be async"):
            Codec(store=store)
    with pytest.raises(ValueError, match="cannot be searched"):
        App(sealing_keys=[VECTORS["keys"][0] + "\n"]).jobs(error="secret")


def test_all_ways_to_enqueue_seal_and_use_the_store(cluster, name):
    store, values = Store(), ["secret", "secret" * 200_000]
    app = App(name, servers=cluster.servers, sealing_keys=VECTORS["keys"], store=store, prefix="p")
    echo = app.named("echo")
    for value in values:
        app.enqueue_many([echo.step(value)] * 2)
        asyncio.run(echo.aenqueue(value))
        echo.step(value).then(echo).enqueue(on_failure=echo.step(value))
        row = echo.step(value).row()
        assert (row["queue"], "secret" in row["body"]) == (f"p.{name}", False)
    stored = cluster.get(f"/v1/tasks?queue=p.{name}")["tasks"]
    assert (len(stored), "secret" in str(stored)) == (10, False)
    assert len({str(it["payload"]) for it in stored}) == 10
    assert [it.args for it in app.jobs(state="ready").list()] == [
        (it,) for it in values for _ in range(4)
    ]


def test_queues_follow_the_environment(cluster, name, tmp_path, monkeypatch):
    (tmp_path / "keys").write_text(VECTORS["keys"][0])
    monkeypatch.setenv("FERRY_SEALING_KEYS_FILE", str(tmp_path / "keys"))
    monkeypatch.setenv("FERRY_PREFIX", "p")
    with DistributedQueue(name, servers=cluster.servers) as queue:
        queue.put("secret")
        assert "secret" not in str(cluster.get(f"/v1/tasks?queue=p.{name}")["tasks"][0])
        with pytest.raises(ValueError, match="bytes cannot be sealed"):
            queue.put(b"secret")
        assert queue.get(timeout=30) == "secret"
        queue.task_done()


@each_case
def test_a_node_retries_as_the_case_says(case, cluster, name):
    def send(method, path, body=None):
        return (
            httpx.request(method, f"{cluster.url(1)}/v1/{path}", json=body)
            .raise_for_status()
            .json()
        )

    def exact(fields):
        return {**fields, "retry": {**fields.get("retry", {}), "jitter": 0}}

    send("PUT", f"queues/{name}", exact(case["queue"]))
    fields = exact(case["task"]) if "retry" in case["task"] else case["task"]
    job = send(
        "POST", f"queues/{name}/tasks", {"payload": 1, "on_failure": True, "type": "t", **fields}
    )["id"]
    ends = {
        "fail": ("nack", {}),
        "give up": ("nack", {"dead": True}),
        "retry after 90 s": ("nack", {"delay_ms": 90_000}),
        "snooze 90 s": ("release", {"delay_ms": 90_000}),
        "succeed": ("ack", {}),
    }
    delays = []
    for action, number in zip(case["attempts"], case["numbers"], strict=True):
        (task,) = send("POST", f"queues/{name}/dequeue", {"wait_ms": 30_000})["tasks"]
        assert (task["attempt"], task.get("last_attempt", False)) == (
            number,
            number == case["last_attempt"],
        )
        send("POST", f"leases/{task['lease']['id']}/{ends[action][0]}", ends[action][1])
        if (task := send("GET", f"tasks/{job}"))["state"] != case["end"]:
            history = send("GET", f"tasks/{job}/history")["history"]
            ended = [it["at"] for it in history if it["change"] in ("nacked", "released")][-1]
            due, ended = (datetime.fromisoformat(it[:-1]) for it in (task["run_at"], ended))
            delays.append((due - ended) // timedelta(milliseconds=1))
            with contextlib.suppress(httpx.HTTPStatusError):
                send("POST", f"tasks/{job}/run-now")
    assert (delays, task["state"]) == (case["delays_ms"], case["end"])
    assert len(send("GET", f"tasks?queue={name}&type=t:failed")["tasks"]) == (case["end"] == "dead")


@each_case
def test_a_capture_retries_as_the_case_says(case):
    def retry(fields):
        backoff = {name: it / 1000 for name, it in fields.get("retry", {}).items()}
        multiplier = fields.get("retry", {}).get("multiplier")
        return Retry(
            fields.get("max_attempts"), backoff.get("initial_ms"), multiplier, backoff.get("max_ms")
        )

    app, seen, handled = App(), [], []
    app.declare_queue("default", retry=retry(case["queue"]))
    errors = {
        "fail": OSError(),
        "give up": NonRetryableError(),
        "retry after 90 s": RetryAfter(90),
        "snooze 90 s": Snooze(90),
    }

    @app.task(retry=retry(case["task"]))
    async def obey(task: Context):
        seen.append((task.attempt, task.is_last_attempt, captured.elapsed.total_seconds() * 1000))
        if error := errors.get(case["attempts"][len(seen) - 1]):
            raise error

    @app.task
    @obey.on_failure
    def handle(task: Context):
        handled.append(task.failure.attempt)

    with capture(app, retries=True) as captured:
        job = obey.enqueue()
        if case["end"] == "dead":
            with pytest.raises(type(errors[case["attempts"][-1]])):
                captured.run()
        captured.run()
        assert job.status().state == case["end"]
    times = [sum(case["delays_ms"][:at]) for at in range(len(seen))]
    assert seen == [
        (n, n == case["last_attempt"], at) for n, at in zip(case["numbers"], times, strict=True)
    ]
    assert handled == case["numbers"][-1:] * (case["end"] == "dead")
