"""Three nodes, and a client of the boto3 that is installed. Its version decides the protocol."""

import contextlib
import hashlib
import itertools
import json
import os
import subprocess
import time
import urllib.error
import urllib.request

import boto3
import botocore.config
import botocore.exceptions
import pytest

from cluster import Cluster as DevCluster

FERRY = os.environ["FERRY_BIN"]
NUMBERS = itertools.count()


def wait_for(what, find, seconds=60):
    deadline = time.monotonic() + seconds
    while not (found := find()):
        assert time.monotonic() < deadline, f"still waiting for {what}"
        time.sleep(0.05)
    return found


class Cluster(DevCluster):
    def __init__(self, operator_key=None):
        digest = operator_key and hashlib.sha256(operator_key.encode()).hexdigest()
        super().__init__(operator_key_sha256=digest or "")
        self.urls, self.operator_key = self.servers, operator_key

    def http(self, method, url, body=None, headers=None):
        """Returns the status, the headers and the text of a response."""
        try:
            response = urllib.request.urlopen(
                urllib.request.Request(url, body, headers or {}, method=method)
            )
        except urllib.error.HTTPError as error:
            response = error
        except OSError:
            return None, {}, ""
        with response:
            return response.status, response.headers, response.read().decode()

    def native(self, method, path, body=None):
        headers = {"Content-Type": "application/json"}
        if self.operator_key:
            headers["Authorization"] = f"Bearer {self.operator_key}"
        body = None if body is None else json.dumps(body).encode()
        status, _, text = self.http(method, f"{self.urls[0]}/v1{path}", body, headers)
        assert status < 300, text
        return json.loads(text or "null")

    def ferry(self, *arguments):
        environment = {**os.environ, "FERRY_SERVER": ",".join(self.urls)}
        if self.operator_key:
            environment["FERRY_API_KEY"] = self.operator_key
        return subprocess.run(
            [FERRY, *arguments],
            env=environment,
            check=True,
            capture_output=True,
            text=True,
        ).stdout

    def node(self, role):
        nodes = json.loads(self.ferry("cluster", "--json"))["nodes"]
        return next(node for node in nodes if node["role"] == role)

    def client(self, url=None, key="any", secret="any", retries=0):
        """Returns a client of a follower. It leaves all checks to the server."""
        config = botocore.config.Config(
            parameter_validation=False,
            retries={"max_attempts": retries, "mode": "standard"},
        )
        return boto3.client(
            "sqs",
            endpoint_url=url or self.node("follower")["http"],
            region_name="eu-west-1",
            aws_access_key_id=key,
            aws_secret_access_key=secret,
            config=config,
        )


class Queue:
    """Calls the actions of a client for one queue."""

    def __init__(self, sqs, name, attributes):
        self.sqs, self.name = sqs, name
        self.arn = f"arn:aws:sqs:eu-west-1:000000000000:{name}"
        self.url = sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"]

    def __getattr__(self, action):
        return lambda **parameters: getattr(self.sqs, action)(QueueUrl=self.url, **parameters)

    def send(self, body="body", **parameters):
        return self.send_message(MessageBody=body, **parameters)

    def receive(self, **parameters):
        parameters = {
            "MaxNumberOfMessages": 10,
            "AttributeNames": ["All"],
            **parameters,
        }
        return self.receive_message(**parameters).get("Messages", [])

    def bodies(self, **parameters):
        return [message["Body"] for message in self.receive(**parameters)]

    def attributes(self):
        return self.get_queue_attributes(AttributeNames=["All"])["Attributes"]

    def set(self, **attributes):
        self.set_queue_attributes(Attributes=attributes)

    def counts(self):
        """Returns the numbers of visible, invisible and delayed messages."""
        attributes = self.attributes()
        names = (f"ApproximateNumberOfMessages{suffix}" for suffix in ("", "NotVisible", "Delayed"))
        return tuple(int(attributes[name]) for name in names)

    def show(self, message, seconds=0):
        self.change_message_visibility(
            ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=seconds
        )

    def delete(self, message):
        self.delete_message(ReceiptHandle=message["ReceiptHandle"])


@contextlib.contextmanager
def refused(code, message="", status=400):
    with pytest.raises(botocore.exceptions.ClientError) as raised:
        yield
    response = raised.value.response
    assert (
        response["Error"]["Code"],
        response["ResponseMetadata"]["HTTPStatusCode"],
    ) == (code, status)
    assert message in response["Error"]["Message"]


def redrive(target, count):
    return json.dumps({"deadLetterTargetArn": target.arn, "maxReceiveCount": count})


@pytest.fixture(scope="session")
def cluster():
    with Cluster() as cluster:
        yield cluster


@pytest.fixture(scope="session")
def sqs(cluster):
    return cluster.client()


@pytest.fixture
def create(sqs):
    def create(**attributes):
        suffix = ".fifo" if "FifoQueue" in attributes else ""
        return Queue(sqs, f"queue-{next(NUMBERS)}{suffix}", attributes)

    return create


@pytest.fixture
def queue(create):
    return create()


@pytest.fixture
def fifo(create):
    return create(FifoQueue="true", ContentBasedDeduplication="true")
