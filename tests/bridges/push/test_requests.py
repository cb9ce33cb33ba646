"""Tests the requests that `ferry push` sends."""

import base64
import json
import ssl
import subprocess
from urllib.parse import unquote

import pytest
from standardwebhooks import Webhook

from cluster import create_key, wait_until
from processes import PRIVATE
from queues import MIB, ODD_JSON, TRACE, Queue
from targets import FRAMEWORKS, SECRET, Application, Target


def verify(request, secret=SECRET):
    return Webhook(secret).verify(request.body, dict(request.headers))


def test_the_body_is_the_signed_document_of_the_leased_task(queue, target, push):
    task = queue.post(f'{{"type": "mail", "payload": {ODD_JSON}}}', {"traceparent": TRACE})
    queue.enqueue("x" * (MIB - 2))
    push("--drain", "--worker=pusher", "--concurrency=1").succeeds()
    request, large = target.requests
    document = verify(request)
    assert (request.command, request.headers["Content-Type"]) == ("POST", "application/json")
    assert (document["id"], document["type"], document["state"]) == (task["id"], "mail", "leased")
    assert document["lease"]["worker"] == "pusher" and document["lease"]["token"]
    assert ODD_JSON.encode() in request.body
    assert (request.headers["traceparent"], large.headers["traceparent"]) == (TRACE, None)
    assert len(verify(large)["payload"]) == MIB - 2


def test_raw_sends_only_the_payload(queue, target, push):
    queue.post(f'{{"payload": {ODD_JSON}}}')
    queue.enqueue("text")
    queue.post({"payload_base64": base64.b64encode(b"\0\xff").decode()})
    push("--drain", "--raw", "--concurrency=1").succeeds()
    assert [(it.body, it.headers["Content-Type"]) for it in target.requests] == [
        (ODD_JSON.encode(), "application/json"),
        (b'"text"', "application/json"),
        (b"\0\xff", "application/octet-stream"),
    ]
    verify(target.requests[0])


def test_a_retry_has_the_same_id_and_a_new_timestamp(queue, target, push):
    task = queue.enqueue(max_attempts=2, retry={"initial_ms": 1200})
    target.always(500)
    push("--drain").succeeds()
    first, second = (request.headers for request in target.requests)
    assert task in first["webhook-id"] and task != first["webhook-id"] == second["webhook-id"]
    assert int(first["webhook-timestamp"]) < int(second["webhook-timestamp"])


@pytest.mark.parametrize("framework", FRAMEWORKS)
def test_frameworks_verify_odd_text(framework, queue, push, cli, spawn, secret_file, tmp_path):
    application = Application(spawn, tmp_path / "log")
    application.start(framework)
    queue.post(f'{{"payload": {ODD_JSON}}}')
    push("--drain", url=application.url).succeeds()
    secret_file.write_text(cli("push", "--new-secret").succeeds().output)
    rejected = queue.enqueue(max_attempts=1)
    push("--drain", url=application.url).succeeds()
    assert [it["é"] for it in application.payloads()] == [json.loads(ODD_JSON)["é"]]
    assert queue.task(rejected)["state"] == "dead"


def test_a_type_is_one_part_of_the_path_and_no_header(queue, target, push):
    types = ["a/b", "a?b#c", "%2e%2e", "é 🚢", "a\r\nExtra: 1", "{queue}", "a\\b", "a.b", "@:\0"]
    for name in types:
        queue.enqueue(type=name, key=name, labels={"extra": name})
    push("--drain", url=target.url + "/{queue}/{type}/run?a=1").succeeds()
    assert len(target.requests) == len(types)
    for request in target.requests:
        parts = [unquote(part) for part in request.path.split("/")]
        assert parts == ["", queue.name, request.task["type"], "run?a=1"]
        assert "Extra" not in request.headers


def test_a_task_without_a_usable_type_is_dead(queue, target, push):
    queue.enqueue()
    for name in (".", "..", "../a", "a/./b"):
        queue.enqueue(type=name)
    push("--drain", url=target.url + "/jobs/{type}").succeeds()
    assert not target.requests
    for task in queue.tasks():
        assert (task["state"], task["attempt"]) == ("dead", 1) and "type" in task["last_error"]


def test_consume_suffices_and_the_target_never_gets_the_api_key(cluster, queue, target, push):
    key, task = create_key(cluster, queue.name, "consume"), queue.enqueue()
    push(FERRY_API_KEY=key)
    queue.until(task, "succeeded")
    [request] = target.requests
    assert "Authorization" not in request.headers
    assert key not in f"{request.headers}{request.body}"


def test_no_proxy_is_used(cluster, queue, target, push):
    task = queue.enqueue()
    with Target() as proxy:
        # Only the nodes are exempt.
        variables = dict.fromkeys(["no_proxy", "NO_PROXY"], "127.0.0.1")
        variables |= dict.fromkeys(["http_proxy", "HTTP_PROXY", "ALL_PROXY"], proxy.url)
        push(url=f"http://localhost:{target.port}", **variables)
        queue.until(task, "succeeded")
    assert not proxy.requests


def test_a_self_signed_certificate_can_be_its_own_authority(queue, push, tmp_path):
    command = "openssl req -x509 -nodes -subj /CN=own -addext subjectAltName=IP:127.0.0.1"
    command += " -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout own.key -out own.crt"
    subprocess.run(command.split(), cwd=tmp_path, check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "own.crt", tmp_path / "own.key")
    task, options = queue.enqueue(), ["--target-authority", tmp_path / "own.crt"]
    with Target(tls) as target:
        wrong = push(*options, url=f"https://localhost:{target.port}")
        wrong.until_printed("certificate")
        wrong.stop()
        push(*options, url=target.url)
        queue.until(task, "succeeded")


def test_https_needs_a_trusted_certificate_for_the_host(cluster, push, certificates):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificates / "server.crt", certificates / "server.key")
    authority = certificates / "authority.crt"
    with Target(tls) as target:
        for url, *options in [
            (target.url,),
            (target.url, "--target-authority", certificates / "other.crt"),
            (f"https://localhost:{target.port}", "--target-authority", authority),
        ]:
            queue = Queue(cluster, max_attempts=1)
            task = queue.enqueue()
            pusher = push(*options, queue=queue, url=url)
            pusher.until_printed("certificate")
            pusher.stop()
            document = queue.until(task, "ready")
            assert document["attempt"] == 0 and "certificate" in document["last_error"]
        assert not target.requests
        push("--drain", "--target-authority", authority, queue=queue, url=target.url).succeeds()
        queue.enqueue()
        push("--drain", queue=queue, url=target.url, SSL_CERT_FILE=authority).succeeds()
        assert queue.count("succeeded") == 2


def test_secrets_and_headers_change_while_it_runs(queue, target, push, cli, secret_file, tmp_path):
    def deliver():
        queue.until(queue.enqueue(), "succeeded")
        return target.requests[-1]

    def write(path, text):
        (tmp_path / "next").write_text(text)
        (tmp_path / "next").replace(path)

    def signatures():
        return len(deliver().headers["webhook-signature"].split())

    new, headers = cli("push", "--new-secret").succeeds().output.strip(), tmp_path / "headers"
    write(headers, f"Authorization: Bearer {PRIVATE}\nX-Team: a:b\n")
    pusher = push("--headers-file", headers)
    assert deliver().headers["X-Team"] == "a:b"

    write(headers, PRIVATE)
    write(secret_file, f"{SECRET}\n{new}\n")
    wait_until(lambda: signatures() == 2, "both secrets sign")
    assert verify(deliver()) and verify(deliver(), new)
    assert deliver().headers["Authorization"] == f"Bearer {PRIVATE}"

    write(secret_file, PRIVATE)
    write(headers, "X-Team: c")
    wait_until(lambda: deliver().headers["X-Team"] == "c", "the header has changed")
    assert signatures() == 2

    write(secret_file, new)
    wait_until(lambda: signatures() == 1, "one secret signs")
    assert verify(deliver(), new)
    pusher.stop()


def test_an_empty_raw_body_has_a_length(queue, target, push):
    queue.post({"payload_base64": ""})
    push("--raw")
    assert target.until_requests(1)[0].headers["Content-Length"] == "0"
