"""Options, messages and signals."""

import base64
import json
import signal

import pytest

from cluster import TIMEOUT, wait_until
from processes import PRIVATE
from queues import Queue
from targets import Request, Target


def test_new_secrets_differ(cli):
    first, second = (cli("push", "--new-secret").succeeds().output for _ in range(2))
    assert first != second and first.startswith("whsec_")
    assert len(base64.b64decode(first[6:].strip(), validate=True)) >= 24


def test_without_a_secret_it_needs_unsigned(cli, queue, target):
    queue.enqueue()
    refused = cli("push", queue.name, FERRY_PUSH_URL=target.url)
    assert refused.wait(TIMEOUT) != 0 and "--unsigned" in refused.messages
    cli("push", queue.name, "--unsigned", "--drain", FERRY_PUSH_URL=target.url).succeeds()
    [request] = target.requests
    assert "webhook-id" in request.headers and "webhook-signature" not in request.headers


def test_the_help_shows_no_url_of_the_environment(cli):
    for command in ("push", "relay"):
        cli(command, "--help", FERRY_PUSH_URL=PRIVATE, FERRY_DATABASE_URL=PRIVATE).succeeds()


@pytest.mark.parametrize(
    "url", ["HOST", "ftp://HOST", "http://HOST99", "http://HOST{type}", "http://{type}"]
)
def test_a_wrong_url_gives_one_line(url, target, push):
    url = url.replace("HOST", f"127.0.0.1:{target.port}")
    assert "url" in push(url=f"{url}/?token={PRIVATE}").refusal().lower()


@pytest.mark.parametrize("text", ["", PRIVATE, f"whsec_{PRIVATE}", f"whsec_{PRIVATE * 5}!"])
def test_a_wrong_secret_gives_one_line(text, push, secret_file):
    secret_file.write_text(text)
    assert secret_file.name in push().refusal()


@pytest.mark.parametrize("option", ["--headers-file", "--target-authority"])
@pytest.mark.parametrize("text", [None, f"Bearer {PRIVATE}", f"Bearer {PRIVATE}: 1"])
def test_a_wrong_file_gives_one_line(option, text, push, tmp_path):
    path = tmp_path / "wrong"
    if text:
        path.write_text(text)
    assert str(path) in push(option, path).refusal()


def test_a_wrong_api_key_gives_one_line(push):
    assert "API key" in push(FERRY_API_KEY=PRIVATE).refusal()


def test_messages_and_errors_show_only_the_host_and_port(queue, push):
    target, task = Target(), queue.enqueue(max_attempts=3)
    answers = [lambda it: None, Request.hold, lambda it: it.reply(500)]
    target.answer = lambda request: answers[len(target.requests) % 3](request)
    url = f"{target.url}/{PRIVATE}?token={PRIVATE}"
    pusher = push("--drain", "--timeout=300ms", "--max-pause=100ms", url=url)
    wait_until(lambda: "last_error" in queue.task(task), "a connection is refused")
    with target:
        assert f"127.0.0.1:{target.port}" in pusher.succeeds().messages
    assert PRIVATE not in f"{queue.task(task)}{queue.task(f'{task}/history')}"


def test_it_reports_like_ferry_work(cluster, queue, push):
    other = Queue(cluster)
    task, _ = queue.enqueue(), other.enqueue(delay_ms=200)
    pusher = push(other.name, "--drain").succeeds()
    assert f"ferry: {task} done" in pusher.messages
    assert "2 done, 0 failed" in pusher.output + pusher.messages
    queue.enqueue()
    pusher = push("--drain", "--quiet").succeeds()
    assert pusher.output + pusher.messages == "1 done, 0 failed\n"
    queue.enqueue()
    attempt, settled, *_ = map(json.loads, push("--drain", "--json").succeeds().output.splitlines())
    assert "outcome" in attempt and settled["state"] == "succeeded"


def test_a_schedule_and_the_end_of_a_task_can_call_a_url(cluster, queue, target, push):
    other = Queue(cluster)
    queue.enqueue("ended", depends_on=[other.enqueue()], on_dependency_failure="run")
    other.request("POST", f"/v1/leases/{other.lease()}/nack", {"dead": True})
    path = f"/v1/schedules/{queue.name}"
    queue.request("PUT", path, {"queue": queue.name, "every_ms": 1000, "task": {"payload": "due"}})
    push("--raw")
    assert [it.body for it in target.until_requests(2)] == [b'"ended"', b'"due"']
    queue.request("DELETE", path)


def test_after_sigterm_a_running_request_finishes(queue, target, push):
    target.answer = Request.hold
    queue.fill(2)
    pusher = push("--concurrency=1")
    [request] = target.until_requests(1)
    before = pusher.messages
    pusher.terminate()
    wait_until(lambda: pusher.messages != before, "it has got the signal")
    request.reply()
    pusher.succeeds()
    assert [task["state"] for task in queue.tasks()] == ["succeeded", "ready"]


def test_a_second_interrupt_ends_running_requests(queue, target, push):
    target.answer = Request.hold
    task = queue.enqueue(max_attempts=1)
    pusher = push("--lease=10s")
    target.until_requests(1)
    before = pusher.messages
    pusher.send_signal(signal.SIGINT)
    wait_until(lambda: pusher.messages != before, "it has got the signal")
    pusher.send_signal(signal.SIGINT)
    assert pusher.wait(TIMEOUT) == 130
    queue.until(task, "ready")


def test_an_error_hides_the_secrets_that_a_response_quotes(queue, target, push, tmp_path):
    (tmp_path / "headers").write_text(f"Cookie: session=c{PRIVATE}; a=b\n")
    target.answer = lambda it: it.reply(
        404, [it.path, it.headers["Cookie"], it.headers["Authorization"]]
    )
    task = queue.enqueue(max_attempts=1)
    url = target.url.replace("//", "//user:letmein@") + f"/hook/token{PRIVATE}"
    push("--drain", "--headers-file", tmp_path / "headers", url=url).succeeds()
    assert '["/hook/***", "***=***; a=b", "Basic ***"]' in queue.task(task)["last_error"]
