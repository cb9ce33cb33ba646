"""Puts several writes into one request. Each keeps its own idempotency key and outcome."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from ferry_queue.errors import ClusterUnavailable, FerryError, OutcomeUnknown, RequestRejected
from ferry_queue.transport.attempt import (
    CONCLUSIVE,
    Answer,
    AttemptFailed,
    Request,
    error_from,
    new_key,
)
from ferry_queue.transport.cluster import Cluster
from ferry_queue.transport.documents import encode

COMBINABLE = re.compile(r"/v1/(queues/[\w.-]{1,80}/tasks|leases/[\w./]+(?<!/children))")
# The only header that a combined write can have.
TRACE = {"traceparent"}
# Size above which a write is sent separately, so that it does not delay others.
WRITE_BYTES_MAX = 64 << 10
# Limits of a request with combined writes. With their keys, they fit in one log entry.
REQUEST_BYTES_MAX = 128 << 10
WRITES_MAX = 1_000


def is_combinable(request: Request) -> bool:
    """Returns True if a request may be sent together with others."""
    is_plain = len(request.content) <= WRITE_BYTES_MAX and request.headers.keys() <= TRACE
    return request.has_key and is_plain and bool(COMBINABLE.fullmatch(request.path))


def combine(requests: Sequence[Request]) -> Request:
    """Returns one request for several writes, and gives the new ones the keys `PREFIX#POSITION`.

    The cluster stores one compact response for all keys of a request that have the same prefix.
    """
    prefix, is_minimal, items = f"{new_key()}#", True, []
    for position, request in enumerate(requests):
        if request.chosen_key is None:
            request.use_key(f"{prefix}{position}")
        # Only enqueues return payloads.
        is_minimal &= request.is_minimal or request.path.startswith("/v1/leases/")
        trace = b"%s," % encode(request.headers)[1:-1] if request.headers else b""
        # Paths need no escaping.
        key = encode(f"{request.scope}{request.key}")
        fields = request.path.encode(), key, trace, request.content or b"null"
        items.append(b'{"path":"%s","idempotency_key":%s,%s"body":%s}' % fields)
    content = b'{"writes":[%s]}' % b",".join(items)
    return Request(
        "POST", "/v1/writes", content, is_minimal=is_minimal, expects="results", scope=""
    )


def results_in(answer: Answer) -> Iterator[Answer | AttemptFailed | RequestRejected]:
    """Yields the outcome of each write."""
    for result in answer.document["results"]:
        status, body = result["status"], result.get("body")
        yield Answer(body, answer.index, answer.node) if status < 300 else error_from(status, body)


def send_together(cluster: Cluster, requests: Sequence[Request]) -> list[Answer | Exception]:
    """Sends writes until each has the outcome that it would have alone. An outage ends them all."""
    first: dict[int, Answer | Exception] = {}
    outage: Exception | None = None
    if len(requests) > 1:
        for request in requests:
            cluster.codec.encode(request)
        combined = combine(requests)
        try:
            first = dict(enumerate(results_in(cluster.send(combined))))
        except RequestRejected:
            # One of the writes may be the cause.
            pass
        except Exception as error:
            outage = error
            combined.maybe_written |= not isinstance(error, ClusterUnavailable)
        for request in requests:
            request.maybe_written = combined.maybe_written
    results: list[Answer | Exception] = []
    for position, request in enumerate(requests):
        result = first.get(position)
        if isinstance(result, AttemptFailed):
            request.maybe_written |= result.maybe_written
        is_refused = isinstance(result, RequestRejected) and result.code in CONCLUSIVE
        if result is None or not (isinstance(result, Answer) or is_refused):
            try:
                result = unsent(request, outage) if outage else cluster.send(request)
            except Exception as error:
                result, outage = error, None if isinstance(error, RequestRejected) else error
        results.append(result)
    return results


def unsent(request: Request, outage: Exception) -> FerryError:
    """Returns the error of a write that is given up, because another one has got no answer."""
    cause = outage.cause if isinstance(outage, OutcomeUnknown) else str(outage)
    if request.maybe_written and request.key:
        return OutcomeUnknown(cause, request.key)
    return ClusterUnavailable(cause)
