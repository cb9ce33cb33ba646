"""Sends requests to a cluster and retries them on other nodes.

1. Every write has an idempotency key, which its retries share, so it takes effect only once.
2. If the cluster rejects a request, the error is raised at once. Other failures are retried on the
   next node until the timeout, with a growing delay after each round.
3. Requests go to the leader if it is among the known nodes.
4. All requests leave a node that the cluster has lost.
"""

from __future__ import annotations

import contextlib
import math
import threading
import time
from collections.abc import Callable, Generator, Iterable
from functools import partial
from os import PathLike
from typing import Any, TypeVar

from ferry_queue.errors import ClusterUnavailable, FerryError, OutcomeUnknown, RequestRejected
from ferry_queue.process import PerProcess, is_uwsgi_master
from ferry_queue.transport.attempt import (
    CONCLUSIVE,
    RESPONSE_DELAY,
    Answer,
    AttemptFailed,
    Blocked,
    Request,
    answer_from,
    failure_from,
)
from ferry_queue.transport.codec import Codec
from ferry_queue.transport.credentials import ApiKey, Authority
from ferry_queue.transport.http import Endpoint, Response
from ferry_queue.transport.lookout import PATIENCE, Lookout
from ferry_queue.transport.servers import Servers
from ferry_queue.transport.sockets import Sockets
from ferry_queue.transport.watch import LOST, Watch

T = TypeVar("T")

# An operation that is written once for blocking calls and for asyncio. It yields requests, whose
# answers or errors it receives, seconds to sleep, and functions that block.
Operation = Generator[Request | float | Callable[[], object], Any, T]

# Delays between rounds of retries, in seconds.
DELAY_FIRST = 0.05
DELAY_MAX = 0.5
# Time that one node has to answer before the next one is tried, in seconds.
NODE_TIMEOUT = 5.0
# Part of the time of a request that one node may use. With the delay of its response, it is half.
NODE_SHARE = 0.4
# Time that a request has even after the deadline of its caller, in seconds.
LAST_CHANCE = 2.0
# Time that a node has to tell its id, in seconds.
PROBE_TIMEOUT = 1.0
# Time that a blocking call waits for the search for a new leader, in seconds. With healthy nodes,
# it then leaves no thread behind, which could make the child of a fork hang.
SEARCH_WAIT = 0.05


class Cluster:
    """The nodes of a cluster and the credentials for them. Its calls block, and are thread-safe."""

    def __init__(
        self,
        servers: str | Iterable[str] | None = None,
        *,
        api_key: str | None = None,
        authority: str | PathLike[str] | None = None,
        timeout: float = 30.0,
        codec: Codec | None = None,
    ) -> None:
        """`timeout` limits all attempts of a request together, in seconds."""
        self.codec = codec or Codec()
        self.servers = Servers(servers)
        self.timeout = timeout
        self.last_failure = "no answer"
        self.response_delay = min(max(timeout / 10, RESPONSE_DELAY / 2), RESPONSE_DELAY)
        self.api_key = ApiKey(api_key)
        self.authority = Authority(authority)
        self.endpoints = {url: Endpoint(url) for url in self.servers.urls}
        self._lookout = PerProcess(partial(Lookout, self.endpoints, self.authority, self.api_key))
        self._sockets = {
            url: Sockets(at, self.authority, self.watch(url)) for url, at in self.endpoints.items()
        }
        # The id of the node that processed the last write.
        self._leader: bytes | None = None

    def send(self, request: Request, deadline: float = math.inf) -> Answer:
        """Sends a request until a node answers it."""
        self.codec.encode(request)
        retries = Retries(self, request, deadline)
        while True:
            try:
                answer = self._attempt(retries.url, request, retries.limit())
                return retries.answered(answer, SEARCH_WAIT)
            except (AttemptFailed, RequestRejected) as error:
                pause = retries.failed(error)
            time.sleep(pause)

    def lines(
        self, url: str, request: Request, limit: float, silence_max: float
    ) -> Generator[bytes, None, None]:
        """Yields the lines of a stream. Raises like one attempt of a request, or OSError."""
        self.check_node(url)
        sent, message = self.api_key.secret, self.message(url, request, limit)
        response, limits = Response(), (limit + self.response_delay, silence_max)
        yield from self._sockets[url].lines(message, response, *limits)
        if response.status != 200 and not self.has_new_key(response, sent):
            answer_from(response, request)

    def run(self, operation: Operation[T], deadline: float = math.inf) -> T:
        """Runs an operation and returns its result. A deadline shortens the retries."""
        return drive(operation, self.send, deadline)

    def message(self, url: str, request: Request, limit: float) -> bytes:
        """Returns the bytes of an attempt with a time limit in seconds."""
        self.codec.encode(request)
        headers = {**request.headers, "ferry-timeout-ms": str(max(int(limit * 1000), 1))}
        if self.codec.envelopes.keys:
            headers["ferry-sealing"] = "true"
        if self.api_key.secret:
            headers["authorization"] = f"Bearer {self.api_key.secret}"
        if request.key is not None:
            headers["idempotency-key"] = f"{request.scope}{request.key}"
        if request.is_minimal:
            headers["prefer"] = "return=minimal"
        if request.content:
            headers["content-type"] = "application/json"
        return self.endpoints[url].message(request.method, request.path, headers, request.content)

    def watch(self, url: str, linger: float = 0.0) -> Watch:
        """Returns the observer that ends the waits for a node when it is lost."""
        if len(self.endpoints) == 1:
            return Watch()
        lookout = self._lookout.get
        return Watch(
            lambda it, limit: lookout().begin(
                url, it, is_poll=limit > NODE_TIMEOUT + RESPONSE_DELAY
            ),
            lambda it: lookout().end(url, it, linger),
            PATIENCE,
        )

    def check_node(self, url: str) -> None:
        """Fails an attempt at a lost node before it begins."""
        if self._lookout.get().is_lost(url):
            raise AttemptFailed(LOST, maybe_written=False)

    def failure_at(self, url: str, error: OSError) -> AttemptFailed:
        """Returns the exception for a failed connection. A timeout ends all waits at its node."""
        if isinstance(error, TimeoutError):
            self._lookout.get().give_up(url)
        failure = failure_from(error)
        self.last_failure = str(failure)
        return failure

    def has_new_key(self, response: Response, sent: str) -> bool:
        """Returns True if a node has rejected the API key `sent`, and there is a new one."""
        return response.status in (401, 403) and self.api_key.was_replaced(sent)

    def fail_over(self, index: int) -> None:
        """Makes later requests try this node first, until the leader is found again."""
        self.servers.prefer(index)
        self._leader = None

    def follow(self, leader: bytes | None, wait: float) -> None:
        """Looks for the URL of a new leader, in a thread, so that no call waits for a dead node."""
        if leader is None or leader == self._leader or len(self.endpoints) == 1:
            return
        # If the thread wanted the interpreter's lock during a fork, the child would hang.
        if is_uwsgi_master():
            return
        self._leader = leader
        search = threading.Thread(
            target=self._find, args=[leader], name="ferry-leader", daemon=True
        )
        # Python starts no threads while it exits.
        with contextlib.suppress(RuntimeError):
            search.start()
            if wait:
                search.join(wait)

    def close(self) -> None:
        """Closes the idle connections of blocking calls."""
        self._lookout.get().close()
        for sockets in self._sockets.values():
            sockets.close()

    def _find(self, leader: bytes) -> None:
        first = self.servers.preferred
        for index in range(first, first + len(self.servers.urls)):
            url = self.servers.url(index)
            probe = self.endpoints[url].message("GET", "/readyz", {"connection": "close"}, b"")
            with contextlib.suppress(OSError):
                sockets = Sockets(self.endpoints[url], self.authority)
                response = sockets.exchange(probe, PROBE_TIMEOUT, PROBE_TIMEOUT)
                if response.headers.get(b"ferry-node") == leader == self._leader:
                    self._lookout.get().nodes[url].id = leader
                    self.servers.prefer(index)
                    return

    def _attempt(self, url: str, request: Request, limit: float) -> Answer:
        self.check_node(url)
        while True:
            sent, message = self.api_key.secret, self.message(url, request, limit)
            time_max = limit + self.response_delay
            try:
                response = self._sockets[url].exchange(message, time_max, time_max + request.wait)
            except OSError as error:
                raise self.failure_at(url, error) from error
            if not self.has_new_key(response, sent):
                return answer_from(response, request, self.codec.decode)


def drive(operation: Operation[T], send: Callable[..., Answer], *arguments: Any) -> T:
    """Runs an operation in this thread. `send` gets each request, and more arguments."""
    try:
        step = next(operation)
        while True:
            try:
                if isinstance(step, Request):
                    answer: object = send(step, *arguments)
                else:
                    answer = step() if callable(step) else time.sleep(step)  # type: ignore[func-returns-value]
            except FerryError as error:
                step = operation.throw(error)
            else:
                step = operation.send(answer)
    except StopIteration as end:
        result: T = end.value
        return result


class Retries:
    """Chooses the node and the time for each attempt of a request."""

    def __init__(self, cluster: Cluster, request: Request, deadline: float) -> None:
        self._cluster = cluster
        self._request = request
        now = time.monotonic()
        self._deadline = min(now + cluster.timeout, max(deadline, now + LAST_CHANCE))
        self._limit = min((self._deadline - now) * NODE_SHARE, NODE_TIMEOUT)
        self._attempt_start = now
        # Time by which the wait of a node can still move the deadline.
        self._wait = request.wait
        self._delay = DELAY_FIRST
        # Number of attempts in a row that a proxy has refused.
        self._blocked = 0
        self._first = self._index = cluster.servers.preferred
        # The last failure of each node.
        self._causes: dict[str, str] = {}

    @property
    def url(self) -> str:
        """The node for the next attempt."""
        return self._cluster.servers.url(self._index)

    def limit(self) -> float:
        """Begins an attempt, and returns its time limit in seconds."""
        self._attempt_start = time.monotonic()
        return max(min(self._deadline - self._attempt_start, self._limit), 0.001)

    def answered(self, answer: Answer, search_wait: float = 0.0) -> Answer:
        """Remembers the node that has answered, and returns its answer."""
        self._stay()
        if self._request.has_key or self._request.path == "/v1/writes":
            self._cluster.follow(answer.node, search_wait)
        return answer

    def failed(self, error: AttemptFailed | RequestRejected) -> float:
        """Returns the seconds until the next attempt, or raises the error of the request."""
        key, servers = self._request.key, self._cluster.servers
        if isinstance(error, RequestRejected):
            self._stay()
            if error.status == 507 and self._request.name_lease():
                return 0.0
            if key is not None and self._request.maybe_written and error.code not in CONCLUSIVE:
                raise OutcomeUnknown(f"{self.url}: {error}", key) from error
            raise error
        self._request.maybe_written |= error.maybe_written
        self._causes[self.url] = f"{self.url}: {error}"
        self._blocked = self._blocked + 1 if isinstance(error, Blocked) else 0
        if not error.retry_after:
            self._cluster.endpoints[self.url].failed_at = time.monotonic()
        waited = min(time.monotonic() - self._attempt_start, self._wait)
        self._deadline, self._wait = self._deadline + waited, self._wait - waited
        self._request.stop_waiting()
        self._index += 1
        if self._request.path.endswith("/dequeue"):
            self._request.headers["ferry-retries"] = str(self._index - self._first)
        pause = error.retry_after
        if (self._index - self._first) % len(servers.urls) == 0:
            pause, self._delay = max(pause, self._delay), min(self._delay * 2, DELAY_MAX)
        if time.monotonic() + pause < self._deadline and self._blocked < len(servers.urls):
            return pause
        # With a short timeout, every later request would wait for the same node.
        self._index = self._first + 1
        self._stay()
        cause = "; ".join(self._causes.values())
        if key is not None and self._request.maybe_written:
            raise OutcomeUnknown(cause, key) from None
        hint = "; start a cluster with `ferry dev`, or set FERRY_SERVER"
        raise ClusterUnavailable(cause + hint * servers.are_default) from None

    def _stay(self) -> None:
        # Only the first of several concurrent requests fails over, so that one search follows.
        servers = self._cluster.servers
        if self._index % len(servers.urls) != self._first == servers.preferred:
            self._cluster.fail_over(self._index)
