"""A request, and the possible results of sending it to one node."""

from __future__ import annotations

import os
import secrets
import threading
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote, urlencode
from weakref import WeakValueDictionary

from ferry_queue.errors import LeaseLost, RequestRejected
from ferry_queue.transport.documents import decode, encode
from ferry_queue.transport.http import NotConnected, Response

# Longest extra time for the response to arrive after the node has timed out, in seconds.
RESPONSE_DELAY = 0.5

# Problem codes after which a retry can succeed.
NOT_WRITTEN = {
    "no_leader",
    "shutting_down",
    "too_many_connections",
    "too_many_requests",
    "request_timeout",
}
MAYBE_WRITTEN = {"outcome_unknown", "index_not_reached"}
# An unknown code is retried if it comes with one of these statuses.
TEMPORARY_STATUSES = {408, 429, 500, 502, 503, 504}
# Statuses of a proxy that can pass. Some proxies answer with 404 while they know no node.
PASSING_REFUSALS = {404, 408, 429}
# Codes that come with such a status, but that the caller has to handle.
LIMIT_REACHED = {"queue_full", "quota_exceeded", "too_many_waiters"}
# Codes that a node only sends if it has no stored response for the idempotency key. Other
# rejections, such as that of a deleted API key, say nothing about an earlier attempt.
CONCLUSIVE = {
    "queue_not_found",
    "limit_not_found",
    "api_key_not_found",
    "lease_lost",
    "wrong_state",
    "already_exists",
    "not_empty",
    "idempotency_mismatch",
    "dependency_cycle",
    "queue_full",
    "quota_exceeded",
}

# The id of the lease whose function is running.
running_lease: ContextVar[str | None] = ContextVar("ferry_lease", default=None)
# All running attempts, by their leases. A thread that one of them starts inherits no context.
running_leases: WeakValueDictionary[str, object] = WeakValueDictionary()
# Set in a process that only runs jobs, so that one of them is behind each request.
only_runs_jobs = threading.Event()
# Number of leases that a request names.
LEASES_MAX = 300


@dataclass
class Request:
    """A request that can be sent several times."""

    method: str
    path: str
    content: bytes = b""
    # True for a write with an idempotency key.
    has_key: bool = False
    # Time by which the node may delay its answer, in seconds.
    wait: float = 0.0
    headers: dict[str, str] = field(default_factory=dict)
    # True if the caller needs no payload in the answer to an enqueue.
    is_minimal: bool = False
    # A field without which a successful response cannot come from a node.
    expects: str | None = None
    # The idempotency key, once somebody has set or read it.
    chosen_key: str | None = None
    # True after an attempt with an unknown outcome.
    maybe_written: bool = False
    # The lease of the job that has made it.
    lease: str | None = field(default_factory=running_lease.get)
    # The prefix of its names and its key, once the codec has changed it.
    scope: str | None = None

    def __post_init__(self) -> None:
        # A job can hand its unique key to a successor only if the cluster knows who asks.
        if self.lease and b'"unique":' in self.content:
            self.name_lease()

    @classmethod
    def read(cls, *path: str, query: dict[str, Any] | None = None, wait: int = 0) -> Request:
        """Returns a GET request. The node may delay its answer by `wait` seconds."""
        headers = {"prefer": f"wait={wait}"} if wait else {}
        return cls("GET", api_path(path, query), wait=wait, headers=headers)

    @classmethod
    def write(cls, method: str, *path: str, body: Any = None, wait: float = 0.0) -> Request:
        """Returns a request with a new idempotency key. `body` may be JSON in bytes."""
        content = b"" if body is None else body if isinstance(body, bytes) else encode(body)
        return cls(method, api_path(path), content, has_key=True, wait=wait)

    @classmethod
    def enqueue(cls, queue: str, body: Any, expects: str = "id") -> Request:
        """Returns a write of one task or a batch. Its answer may lack the payloads."""
        request = cls.write("POST", "queues", queue, "tasks", body=body)
        request.is_minimal, request.expects = True, expects
        return request

    @property
    def key(self) -> str | None:
        """The idempotency key. It is chosen late, so that combined writes can share a prefix."""
        if self.has_key and self.chosen_key is None:
            self.chosen_key = new_key()
        return self.chosen_key

    def stop_waiting(self) -> None:
        """Makes a read ask for an answer at once. A write cannot change, because it has a key."""
        if self.method == "GET" and self.wait:
            self.wait = 0.0
            self.headers.pop("prefer", None)

    def name_lease(self) -> bool:
        """Lets a job use the room that a full cluster keeps for it. Returns True if that is new."""
        lease = self.lease or os.environ.get("FERRY_LEASE")
        if not lease and only_runs_jobs.is_set():
            lease = ",".join(it.key for it in running_leases.valuerefs()[-LEASES_MAX:])
        if not lease or "ferry-lease" in self.headers:
            return False
        self.headers = {**self.headers, "ferry-lease": lease}
        return True

    def use_key(self, key: str | None) -> None:
        """Gives a write its final idempotency key. Does nothing without one."""
        if key:
            self.has_key, self.chosen_key = True, key


def new_key() -> str:
    """Returns an idempotency key from the kernel: a copy of this process would repeat any state."""
    return f"p{secrets.token_urlsafe(12)}"


def api_path(segments: Iterable[str], query: dict[str, Any] | None = None) -> str:
    """Returns the path and query string of a request, escaped."""
    path = "/v1/" + "/".join([quote(segment, safe="") for segment in segments])
    return f"{path}?{urlencode(query, doseq=True)}" if query else path


@dataclass
class Answer:
    """A successful response: its JSON document, and the log index that it reflects."""

    document: Any
    index: int
    # The id of the node that processed the request.
    node: bytes | None = None


class AttemptFailed(Exception):
    """An attempt failed, but a retry may succeed."""

    def __init__(self, cause: str, *, maybe_written: bool, retry_after: float = 0.0) -> None:
        self.maybe_written = maybe_written
        # Seconds after which the node accepts requests of this client again.
        self.retry_after = retry_after
        super().__init__(cause)


class Blocked(AttemptFailed):
    """A proxy has not passed the request on, and would not do so the next time."""


def answer_from(
    response: Response, request: Request, opened: Callable[[bytes, Any], Any] = lambda _, it: it
) -> Answer:
    """Returns the answer in a complete response, or raises the exception for its error."""
    status, content = response.status, response.take_body()
    try:
        document = decode(content) if content else None
        index = int(response.headers.get(b"ferry-index", 0))
    except ValueError:
        document, index = None, 0
    fields = opened(content, document) if isinstance(document, dict) else {}
    is_expected = request.expects in fields if request.expects else bool(fields) or status == 204
    if status >= 300 or not is_expected:
        raise error_from(status, document, response.headers.get(b"location", b""))
    return Answer(document, index, response.headers.get(b"ferry-node"))


def failure_from(error: OSError) -> AttemptFailed:
    """Returns the exception for a failed connection."""
    cause = str(error) or type(error).__name__
    if "CERTIFICATE_VERIFY_FAILED" in cause:
        cause += "; check FERRY_AUTHORITY or the argument `authority`"
    return AttemptFailed(cause, maybe_written=not isinstance(error, NotConnected))


def error_from(status: int, problem: Any, location: bytes = b"") -> AttemptFailed | RequestRejected:
    """Returns the exception for an unsuccessful response."""
    code = problem.get("code") if isinstance(problem, dict) else None
    if status < 400 or not isinstance(code, str):
        return error_of_proxy(status, location)
    if code in NOT_WRITTEN or code in MAYBE_WRITTEN:
        cause = f"{code}: {problem.get('detail', '')}"
        wait = problem.get("retry_after_ms", 0) / 1000 if code == "too_many_requests" else 0.0
        return AttemptFailed(cause, maybe_written=code in MAYBE_WRITTEN, retry_after=wait)
    if status in TEMPORARY_STATUSES and code not in LIMIT_REACHED:
        cause = f"{code}: {problem.get('detail', '')}"
        wait = (problem.get("retry_after_ms") or 0) / 1000
        return AttemptFailed(cause, maybe_written=status >= 500, retry_after=wait)
    if code == "unauthorized":
        problem["detail"] = (
            "the cluster needs a valid API key; set FERRY_API_KEY_FILE or the argument `api_key`, "
            "and check that the key was not deleted and has not expired"
        )
    if code in ("lease_lost", "lease_not_found"):
        return LeaseLost(problem)
    return RequestRejected(problem)


def error_of_proxy(status: int, location: bytes) -> AttemptFailed | RequestRejected:
    """Returns the exception for a response that no node has written."""
    cause = f"status {status} from a proxy or another server"
    if location:
        cause += f", which redirects to {location.decode('latin-1')!a}"
    if status == 413:
        detail = f"the request is too large: {cause}"
        return RequestRejected({"status": status, "code": "body_too_large", "detail": detail})
    if 300 <= status < 500 and status not in PASSING_REFUSALS:
        return Blocked(cause, maybe_written=False)
    return AttemptFailed(cause, maybe_written=status not in PASSING_REFUSALS)
