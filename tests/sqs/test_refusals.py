"""What a node refuses before the endpoint arrives as an SQS error that names its cause."""

import botocore.exceptions
import pytest

from conftest import Cluster, refused, with_headers

INVALID = "InvalidParameterValue"
HEADERS = {
    "host": ({"Host": "ferry"}, "AccessDenied", "http_hosts", 403),
    "origin": ({"Origin": "https://example.org"}, "AccessDenied", "other sites", 403),
    "site": ({"Sec-Fetch-Site": "cross-site"}, "AccessDenied", "other sites", 403),
    "many": ({f"X-{number}": "a" for number in range(65)}, INVALID, "64 headers", 400),
    "long": ({"X-Long": "a" * 17_000}, INVALID, "16 KiB", 400),
}


@pytest.mark.parametrize("name", HEADERS)
def test_refused_headers(queue, cluster, name):
    headers, *error = HEADERS[name]
    with refused(*error):
        queue.through(with_headers(cluster.client(), headers)).send()
    assert queue.counts() == (0, 0, 0)
    native = cluster.http("GET", f"{cluster.urls[0]}/v1/queues", headers=headers)
    assert native[1]["Content-Type"] == "application/problem+json"


def test_a_long_uri(queue, cluster):
    with refused(INVALID, "the URI has"):
        queue.through(cluster.client(f"{cluster.urls[0]}/{'1' * 9_000}/{queue.name}")).send()


def test_too_many_connections():
    with Cluster(nodes=1, connections_max="8", waiters_max="2") as node:
        clients = [node.client(node.urls[0]) for _ in range(9)]
        with pytest.raises(botocore.exceptions.ClientError, match="connections") as raised:
            for sqs in clients:
                sqs.list_queues()
    assert raised.value.response["Error"]["Code"] in ("RequestThrottled", "ServiceUnavailable")
