"""Requests and responses as they are sent, without an SDK."""

import json
import xml.etree.ElementTree as ET

import pytest

NAMESPACE = "{http://queue.amazonaws.com/doc/2012-11-05/}"


@pytest.fixture
def post(cluster):
    def post(action, body, url=None):
        headers = {
            "X-Amz-Target": f"AmazonSQS.{action}",
            "Content-Type": "application/x-amz-json-1.0; charset=UTF-8",
        }
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        status, headers, text = cluster.http("POST", url or cluster.urls[0], body, headers)
        assert headers["Content-Type"] == "application/x-amz-json-1.0"
        assert headers["x-amzn-RequestId"]
        return status, headers.get("x-amzn-query-error"), json.loads(text)

    return post


@pytest.fixture
def get(cluster):
    def get(url, form=None):
        status, headers, text = cluster.http("POST" if form else "GET", url, form)
        assert headers["Content-Type"] == "text/xml"
        root = ET.fromstring(text)
        paths = {}

        def visit(element, path):
            for child in element:
                name = path + child.tag.removeprefix(NAMESPACE)
                paths[name] = child.text
                visit(child, name + "/")

        visit(root, "")
        return status, root.tag, paths

    return get


def test_json(post, queue, create):
    assert post("ReceiveMessage", {"QueueUrl": queue.name}) == (200, None, {})
    assert (
        post(
            "SendMessage",
            {"MessageBody": "by path"},
            queue.url.replace("000000000000", "123"),
        )[0]
        == 200
    )
    other = create()
    assert (
        post(
            "SendMessage",
            {"MessageBody": "by parameter", "QueueUrl": other.url},
            queue.url,
        )[0]
        == 200
    )
    assert (queue.bodies(VisibilityTimeout=0), other.bodies()) == (
        ["by path"],
        ["by parameter"],
    )
    names = {
        "AttributeNames": ["SenderId"],
        "MessageSystemAttributeNames": ["SentTimestamp"],
    }
    (message,) = post("ReceiveMessage", names, queue.url)[2]["Messages"]
    assert set(message["Attributes"]) == {"SenderId", "SentTimestamp"}
    arn = post("GetQueueAttributes", {"AttributeNames": ["QueueArn"]}, queue.url)[2]["Attributes"][
        "QueueArn"
    ]
    assert arn == f"arn:aws:sqs:us-east-1:000000000000:{queue.name}"
    assert post("GetQueueUrl", {"QueueName": "none"}) == (
        400,
        "AWS.SimpleQueueService.NonExistentQueue;Sender",
        {
            "__type": "com.amazonaws.sqs#QueueDoesNotExist",
            "message": "The specified queue does not exist.",
        },
    )


def test_bad_json(post, queue):
    for action, body, kind in [
        ("Fly", {}, "UnknownOperationException"),
        ("SendMessage", b"{", "SerializationException"),
        ("SendMessage", b"[" * 1_000, "SerializationException"),
        ("SendMessage", {"MessageBody": ["a"]}, "SerializationException"),
        ("SendMessage", {}, "MissingRequiredParameterException"),
        ("SendMessage", {"Other": [0] * 100_000}, "InvalidParameterValueException"),
        ("ReceiveMessage", {"WaitTimeSeconds": 1.5}, "InvalidParameterValueException"),
    ]:
        status, _, error = post(action, body, queue.url)
        assert (status, error["__type"]) == (400, f"com.amazon.coral.service#{kind}")
    assert (
        post("SendMessage", {"MessageBody": "\ud800"}, queue.url)[1]
        == "InvalidMessageContents;Sender"
    )


def test_query(get, queue, cluster):
    status, root, paths = get(
        f"{queue.url}?Action=SetQueueAttributes&Attribute.Name=DelaySeconds&Attribute.Value=1"
    )
    assert (status, root) == (200, NAMESPACE + "SetQueueAttributesResponse")
    assert list(paths) == ["ResponseMetadata", "ResponseMetadata/RequestId"]
    assert get(queue.url, b"Action=SendMessage&MessageBody=a+b%0D%0A")[0] == 200
    paths = get(
        f"{cluster.urls[0]}/?Action=ReceiveMessage&QueueUrl={queue.name}&WaitTimeSeconds=20"
    )[2]
    assert paths["ReceiveMessageResult/Message/Body"] == "a b\r\n"
    assert "ReceiveMessageResult" in get(f"{queue.url}?Action=ReceiveMessage")[2]


def test_bad_queries(get, queue):
    assert get(queue.url)[:2] == (404, "UnknownOperationException")
    for query, code, message in [
        (
            "Action=CreateQueue",
            "InvalidAction",
            "The action CreateQueue is not valid for this endpoint.",
        ),
        (
            "Action=ListQueues",
            "InvalidAction",
            "The action ListQueues is not valid for this endpoint.",
        ),
        (
            "Action=%3Cb%3E%00",
            "InvalidAction",
            "The action <b>\ufffd is not valid for this endpoint.",
        ),
        (
            "Action=SendMessage&MessageBody=%FF",
            "InvalidMessageContents",
            "Invalid characters found.",
        ),
        (
            "Action=PurgeQueue&QueueUrl=none",
            "AWS.SimpleQueueService.NonExistentQueue",
            "The specified queue does not exist for this wsdl version.",
        ),
    ]:
        status, root, paths = get(f"{queue.url}?{query}")
        assert (status, root) == (400, NAMESPACE + "ErrorResponse")
        assert (paths["Error/Type"], paths["Error/Code"]) == ("Sender", code)
        assert paths["Error/Message"].startswith(message)
        assert paths["RequestId"]
        assert "Error/Detail" in paths


def test_web_pages_can_do_nothing(queue, cluster):
    url = f"{cluster.urls[0]}/?Action=DeleteQueue&QueueUrl={queue.name}"
    link = {
        "Sec-Fetch-Site": "cross-site",
        "Sec-Fetch-Mode": "navigate",
        "Sec-Fetch-Dest": "document",
    }
    image = {"User-Agent": "Mozilla/5.0"}
    for headers in (
        link,
        image,
        {"Origin": "https://example.org"},
        {"Host": "example.org"},
    ):
        assert cluster.http("GET", url, headers=headers)[0] == 403
    assert queue.counts() == (0, 0, 0)
