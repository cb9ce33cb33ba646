"""Checks that one OpenTelemetry trace leads from a producer to the worker, in each of its modes."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest

from cluster import TIMEOUT
from workers import MODES, TESTS, worker

PLAIN = ("process plain", [("work", [])])
COROUTINE = ("process coroutine", [("work", [])])
# The spans below each root span of traced.py, as sorted pairs of a name and children.
TRACES = {
    "sync": [("send plain", [PLAIN])],
    "async": [("send coroutine", [COROUTINE])],
    "bulk": [("send plain", [PLAIN, PLAIN])],
    "batch": [("send both", []), ("send both", [("process both", [])])],
    "workflow": [("send total", [COROUTINE, PLAIN, ("process total", [("work", [])])])],
    "failure": [("send fail", [("process fail", []), ("process fail", [])])],
    "nested": [("send parent", [("process parent", [("send coroutine", [COROUTINE])])])],
    "nested async": [("send async_parent", [("process async_parent", [("send plain", [PLAIN])])])],
    "send plain": [PLAIN],
}


@pytest.fixture(scope="module", params=MODES)
def spans(request, cluster, tmp_path_factory) -> list[dict]:
    """The spans of a producer and a worker, whose only slot runs all jobs."""
    folder = tmp_path_factory.mktemp("tracing")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("FERRY_SERVER", ",".join(cluster.servers))
        patch.setenv("TRACED_FILE", str(folder / "spans"))
        patch.setenv("TRACED_QUEUE", f"traced-{request.param}")
        with worker(folder, "--mode", request.param, "--slots", "1", app="traced"):
            subprocess.run([sys.executable, "traced.py"], cwd=TESTS, check=True, timeout=TIMEOUT)
    return [json.loads(line) for line in (folder / "spans").read_text().splitlines()]


def children_of(parent: dict, spans: list[dict]) -> list[tuple]:
    ids = parent["context"]["trace_id"], parent["context"]["span_id"]
    children = (span for span in spans if (span["context"]["trace_id"], span["parent_id"]) == ids)
    return sorted((child["name"], children_of(child, spans)) for child in children)


def test_each_case_is_one_trace(spans):
    roots = [span for span in spans if span["parent_id"] is None]
    assert {root["name"]: children_of(root, spans) for root in roots} == TRACES
    assert len({span["context"]["trace_id"] for span in spans}) == len(roots) == len(TRACES)


def test_a_batch_links_to_each_enqueue(spans):
    [links] = (span["links"] for span in spans if span["name"] == "process both")
    sends = [span["context"]["span_id"] for span in spans if span["name"] == "send both"]
    assert [link["context"]["span_id"] for link in links] == sends


def test_only_failed_attempts_have_errors(spans):
    failed = [span for span in spans if span["status"]["status_code"] == "ERROR"]
    assert [span["attributes"]["ferry.attempt"] for span in failed] == [1, 2]
    for span in failed:
        assert span["status"]["description"] == "ValueError: no luck"
        assert span["attributes"]["error.type"] == "ValueError"
        assert [event["attributes"]["exception.type"] for event in span["events"]] == ["ValueError"]


@pytest.mark.parametrize(("operation", "kind"), [("send", "PRODUCER"), ("process", "CONSUMER")])
def test_spans_follow_the_messaging_conventions(spans, operation, kind):
    span = next(span for span in spans if span["name"] == f"{operation} plain")
    attributes = span["attributes"]
    assert span["kind"] == f"SpanKind.{kind}"
    assert attributes["messaging.system"] == "ferry"
    assert attributes["messaging.operation.type"] == operation
    assert attributes["messaging.destination.name"].startswith("traced-")


def test_a_send_names_its_job_or_the_size_of_its_batch(spans):
    sends = [span["attributes"] for span in spans if span["name"] == "send plain"]
    batches = [it for it in sends if "messaging.message.id" not in it]
    assert [it["messaging.batch.message_count"] for it in batches] == [2]
