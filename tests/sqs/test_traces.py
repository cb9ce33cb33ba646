"""The trace header of a send arrives with its messages."""

import pytest

from conftest import FIFO, kill, redrive, with_headers

TRACE = "Root=1-5759e988-bd862e3fe1be46a994272793;Parent=53995c3f42cd8ad8;Sampled=1"
EXPLICIT = {"AWSTraceHeader": {"DataType": "String", "StringValue": "Root=1-5759e988"}}


@pytest.fixture(scope="module")
def traced(cluster):
    return with_headers(cluster.client(), {"X-Amzn-Trace-Id": TRACE})


def traces(queue):
    messages = queue.receive(AttributeNames=["AWSTraceHeader"])
    return [message.get("Attributes", {}).get("AWSTraceHeader") for message in messages]


@pytest.mark.parametrize("kind", [{}, FIFO], ids=["standard", "fifo"])
def test_the_header_applies_to_messages_without_the_attribute(create, traced, kind):
    queue = create(**kind)
    sender = queue.through(traced)
    sender.send("a", MessageGroupId="a")
    sender.send_all("bc", MessageGroupId="a")
    sender.send("d", MessageGroupId="a", MessageSystemAttributes=EXPLICIT)
    sender.send_all("e", MessageGroupId="a", MessageSystemAttributes=EXPLICIT)
    queue.send("f", MessageGroupId="a")
    assert traces(sender) == [TRACE] * 3 + ["Root=1-5759e988"] * 2 + [None]


def test_the_header_changes_neither_the_payload_nor_the_digests(queue, traced, cluster):
    results = [it.send('{"to": "ada"}') for it in (queue, queue.through(traced))]
    plain, other = ({name: it[name] for name in it if name.startswith("MD5")} for it in results)
    assert plain == other
    tasks = cluster.native("POST", f"/queues/{queue.name}/dequeue", {"max": 2})["tasks"]
    assert [task["payload"] for task in tasks] == [{"to": "ada"}] * 2


def test_a_dead_letter_of_the_largest_size_keeps_its_trace(create, traced):
    letters = create()
    kill(create(RedrivePolicy=redrive(letters, 1)).through(traced), "x" * 1_048_576)
    assert traces(letters) == [TRACE]


@pytest.mark.parametrize("header", ["", "a\tb", TRACE * 100], ids=["empty", "tab", "long"])
def test_an_odd_header_does_not_fail_the_send(queue, cluster, header):
    queue.through(with_headers(cluster.client(), {"X-Amzn-Trace-Id": header})).send()
    assert queue.bodies() == ["body"]


@pytest.mark.parametrize("header", ["Root=1-5759e988-bd86", "Self=1-67891234-12;Root=1-5759e988"])
def test_the_header_of_a_load_balancer_is_no_trace(queue, cluster, header):
    queue.through(with_headers(cluster.client(), {"X-Amzn-Trace-Id": header})).send()
    assert traces(queue) == [None]
