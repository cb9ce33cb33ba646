"""A cluster that requires API keys."""

import datetime
import json

from botocore.auth import SigV4Auth, SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from conftest import Queue, credentials, refused


def test_the_permissions_of_the_key_apply(secure, owner):
    Queue(owner, "mail", {})
    Queue(owner, "secret", {})
    producer = Queue(
        secure.client(**credentials(secure, "producer", "--produce", "mail")),
        "mail",
        {},
    )
    consumer = Queue(
        secure.client(**credentials(secure, "consumer", "--consume", "mail")),
        "mail",
        {},
    )
    producer.send("Zoë + 100 %")
    (message,) = consumer.receive()
    for call in (
        producer.receive,
        consumer.send,
        producer.purge_queue,
        lambda: producer.delete(message),
        lambda: consumer.set(DelaySeconds="1"),
        lambda: producer.sqs.create_queue(QueueName="new"),
        lambda: consumer.sqs.delete_message(QueueUrl="secret", ReceiptHandle="a"),
    ):
        with refused("AccessDenied", status=403):
            call()
    with refused("AccessDenied", "lacks the permission produce", 403):
        producer.sqs.send_message(QueueUrl="secret", MessageBody="a")
    assert producer.sqs.list_queues()["QueueUrls"] == [producer.url]
    consumer.delete(message)
    assert consumer.counts() == (0, 0, 0)


def test_dead_letters_need_the_permission_to_produce(secure, owner):
    target = Queue(owner, "target", {})
    manager = Queue(
        secure.client(**credentials(secure, "manager", "--manage", "own", "--read", "*")),
        "own",
        {},
    )
    with refused("AccessDenied", status=403):
        manager.set(
            RedrivePolicy=json.dumps({"deadLetterTargetArn": target.arn, "maxReceiveCount": 1})
        )


def test_wrong_credentials(secure):
    valid = credentials(secure, "reader", "--read", "*")
    with refused("SignatureDoesNotMatch", status=403):
        secure.client(key=valid["key"], secret="wrong").list_queues()
    for key in ("any", "FERRY" + "A" * 15):
        with refused("InvalidClientTokenId", status=403):
            secure.client(key=key, secret=valid["secret"]).list_queues()
    url = secure.urls[0] + "/?Action=ListQueues"
    for headers, status, code in [
        ({}, 403, "MissingAuthenticationToken"),
        (
            {"Authorization": "AWS4-HMAC-SHA256 Signature=00"},
            400,
            "IncompleteSignature",
        ),
    ]:
        response = secure.http("GET", url, headers=headers)
        assert (response[0], code in response[2]) == (status, True)
    # The credentials work only for SQS, and nothing shows their secret.
    native = secure.http(
        "GET",
        secure.urls[0] + "/v1/queues",
        headers={"Authorization": f"Bearer {valid['secret']}"},
    )
    assert native[0] == 401
    shown = json.dumps([secure.native("GET", path) for path in ("/api-keys", "/audit")])
    assert (valid["key"] in shown, valid["secret"] in shown) == (True, False)


def test_a_signature_covers_the_request_and_expires(secure, owner):
    queue = Queue(owner, "signed", {})
    pair = Credentials(*credentials(secure, "signer", "--produce", "signed").values())
    presigned = AWSRequest(
        "GET", queue.url, params={"Action": "SendMessage", "MessageBody": "a b/c"}
    )
    SigV4QueryAuth(pair, "sqs", "mars-1", expires=60).add_auth(presigned)
    assert secure.http("GET", presigned.url)[0] == 200
    assert "SignatureDoesNotMatch" in secure.http("GET", presigned.url.replace("a%20b", "a%20c"))[2]

    signed = AWSRequest("POST", queue.url, data=b"Action=SendMessage&MessageBody=b")
    SigV4Auth(pair, "sqs", "us-east-1").add_auth(signed)
    headers = dict(signed.headers)
    assert secure.http("POST", queue.url, signed.data, headers)[0] == 200
    assert "SignatureDoesNotMatch" in secure.http("POST", queue.url, signed.data + b"c", headers)[2]
    targeted = {**headers, "X-Amz-Target": "AmazonSQS.PurgeQueue"}
    assert "IncompleteSignature" in secure.http("POST", queue.url, signed.data, targeted)[2]
    for minutes in (-16, 16):
        time = datetime.datetime.now(datetime.UTC) + datetime.timedelta(minutes=minutes)
        skewed = {**headers, "X-Amz-Date": time.strftime("%Y%m%dT%H%M%SZ")}
        status, _, text = secure.http("POST", queue.url, signed.data, skewed)
        assert (status, "RequestExpired" in text) == (400, True)
    assert queue.bodies() == ["a b/c", "b"]


def test_credentials_rotate_and_end_with_their_key(secure):
    leader = secure.node("leader")["http"]
    old = secure.client(leader, **credentials(secure, "rotated", "--read", "*"))
    new = secure.client(leader, **credentials(secure, "rotated"))
    secure.ferry("api-keys", "rotate", "rotated")
    secure.ferry("api-keys", "set", "rotated", "--read", "a*")
    old.list_queues()
    secure.ferry("api-keys", "aws", "rotated", "--finish")
    new.list_queues()
    with refused("InvalidClientTokenId", status=403):
        old.list_queues()
    secure.ferry("api-keys", "delete", "rotated")
    with refused("InvalidClientTokenId", status=403):
        new.list_queues()
