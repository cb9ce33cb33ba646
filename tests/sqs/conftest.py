"""Three nodes, and a client of the boto3 that is installed. Its version decides the protocol."""

import concurrent.futures
import contextlib
import hashlib
import itertools
import json
import os
import subprocess
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

import boto3
import botocore.config
import botocore.exceptions
import pytest

from cluster import Cluster as DevCluster

FERRY = os.environ["FERRY_BIN"]
NUMBERS = itertools.count()
FIFO = {"FifoQueue": "true", "ContentBasedDeduplication": "true"}


def wait_for(what, find, seconds=60):
    deadline = time.monotonic() + seconds
    while not (found := find()):
        assert time.monotonic() < deadline, f"still waiting for {what}"
        time.sleep(0.05)
    return found


def together(calls):
    """Starts the calls at the same time, and returns their results."""
    start = threading.Barrier(len(calls))

    def run(call):
        start.wait()
        return call()

    with concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
        return list(pool.map(run, calls))


class Cluster(DevCluster):
    def __init__(self, operator_key=None, **settings):
        digest = operator_key and hashlib.sha256(operator_key.encode()).hexdigest()
        super().__init__(operator_key_sha256=digest or "", **settings)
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

    def metric(self, url, name):
        headers = self.operator_key and {"Authorization": f"Bearer {self.operator_key}"}
        lines = self.http("GET", f"{url}/metrics", headers=headers)[2].splitlines()
        return next(
            float(it.split()[-1]) for it in lines if it.startswith((name + " ", name + "{"))
        )

    @contextlib.contextmanager
    def long_poll(self, queue):
        """Yields the future bodies of a receive that has begun to wait."""

        def waiters():
            return sum(self.metric(url, "ferry_waiters") for url in self.urls)

        wait_for("the end of other polls", lambda: not waiters())
        with concurrent.futures.ThreadPoolExecutor() as pool:
            poll = pool.submit(queue.bodies)
            wait_for("the poll", waiters)
            yield poll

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


class ClockedNode(Cluster):
    """One node whose clock the test moves."""

    def __init__(self, folder):
        source = Path(__file__).parents[2] / "crates/prove/src/local/clock.c"
        library, self.shift = folder / "clock.so", folder / "shift"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
        self.shift.write_text("0")
        environment = {"LD_PRELOAD": str(library), "CLOCK_ERROR_FILE": str(self.shift)}
        super().__init__(nodes=1, environment=environment)
        self.sqs = self.client(self.urls[0])
        self.timer = self.create()

    def create(self, **attributes):
        return new_queue(self.sqs, **attributes)

    def pass_time(self, seconds):
        """Moves the clock, and waits until the node has handled what is due."""
        task = {"payload": 1, "ttl_ms": seconds * 1_000}
        self.native("POST", f"/queues/{self.timer.name}/tasks", {"tasks": [task]})
        draft = self.shift.with_name("draft")
        draft.write_text(str(int(self.shift.read_text()) + seconds))
        draft.replace(self.shift)
        self.native("POST", "/cluster/set-time", {"node": 1})
        self.timer.wait_for_counts(0, 0, 0)


class Queue:
    """Calls the actions of a client for one queue."""

    def __init__(self, sqs, name, attributes):
        self.sqs, self.name = sqs, name
        self.arn = f"arn:aws:sqs:eu-west-1:000000000000:{name}"
        self.url = sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"]

    def __getattr__(self, action):
        return lambda **parameters: getattr(self.sqs, action)(QueueUrl=self.url, **parameters)

    def through(self, sqs):
        """Returns the same queue with another client."""
        other = object.__new__(Queue)
        vars(other).update(vars(self), sqs=sqs)
        return other

    def send_all(self, bodies, **parameters):
        entries = [
            {"Id": str(index), "MessageBody": str(body), **parameters}
            for index, body in enumerate(bodies)
        ]
        for start in range(0, len(entries), 10):
            assert not self.send_message_batch(Entries=entries[start : start + 10]).get("Failed")

    def drain(self):
        """Receives and deletes all visible messages, and returns their bodies."""
        bodies = []
        while messages := self.receive():
            bodies += [message["Body"] for message in messages]
            assert not self.delete_message_batch(Entries=handles(messages)).get("Failed")
        return bodies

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

    def wait_for_counts(self, *counts):
        wait_for(f"the counts {counts}", lambda: self.counts() == counts, 20)

    def move(self, **parameters):
        return self.sqs.start_message_move_task(SourceArn=self.arn, **parameters)["TaskHandle"]

    def moves(self):
        return self.sqs.list_message_move_tasks(SourceArn=self.arn, MaxResults=10)["Results"]

    def last_move(self):
        """Returns the status, the reason, and the numbers of moved and of all messages."""
        result = self.moves()[0]
        numbers = (result[f"ApproximateNumberOfMessages{it}"] for it in ("Moved", "ToMove"))
        return result["Status"], result.get("FailureReason"), *numbers

    def show(self, message, seconds=0):
        self.change_message_visibility(
            ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=seconds
        )

    def delete(self, message):
        self.delete_message(ReceiptHandle=message["ReceiptHandle"])


def new_queue(sqs, **attributes):
    suffix = ".fifo" if "FifoQueue" in attributes else ""
    return Queue(sqs, f"queue-{next(NUMBERS)}{suffix}", attributes)


def handles(messages, **parameters):
    return [
        {"Id": str(index), "ReceiptHandle": message["ReceiptHandle"], **parameters}
        for index, message in enumerate(messages)
    ]


def with_headers(sqs, headers):
    """Makes a client add headers to its requests."""
    sqs.meta.events.register("before-send", lambda request, **_: request.headers.update(headers))
    return sqs


def kill(queue, body, **parameters):
    sent = queue.send(body, **parameters)
    assert queue.bodies(VisibilityTimeout=0) == [body]
    return sent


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


@pytest.fixture(scope="session")
def secure():
    with Cluster(operator_key="ferry_" + "k" * 43) as cluster:
        yield cluster


def credentials(cluster, name, *permissions):
    if permissions:
        cluster.ferry("api-keys", "create", name, *permissions)
    printed = dict(line.split("=") for line in cluster.ferry("api-keys", "aws", name).split())
    return {
        "key": printed["AWS_ACCESS_KEY_ID"],
        "secret": printed["AWS_SECRET_ACCESS_KEY"],
    }


@pytest.fixture(scope="session")
def owner(secure):
    return secure.client(**credentials(secure, "owner", "--admin"))


@pytest.fixture(scope="session")
def clocked(tmp_path_factory):
    with ClockedNode(tmp_path_factory.mktemp("clock")) as node:
        yield node


@pytest.fixture
def create_natively(cluster, sqs):
    def create(**settings):
        name = f"native-{next(NUMBERS)}"
        cluster.native("PUT", f"/queues/{name}", settings)
        return Queue(sqs, name, {})

    return create


@pytest.fixture
def create(sqs):
    return lambda **attributes: new_queue(sqs, **attributes)


@pytest.fixture
def queue(create):
    return create()


@pytest.fixture
def fifo(create):
    return create(**FIFO)
