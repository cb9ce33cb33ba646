"""Keeps one verdict on each node for all requests.

While a request waits for a node, threads ask the other nodes which nodes the cluster has lost. All
requests then leave those. A node that is only slow keeps its requests. A node that only this
client has lost is found by a probe, when a request that should be quick waits for it.
"""

from __future__ import annotations

import contextlib
import json
import math
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

from ferry_queue.process import identity, is_uwsgi_master
from ferry_queue.transport.credentials import ApiKey, Authority
from ferry_queue.transport.http import Endpoint
from ferry_queue.transport.sockets import Sockets
from ferry_queue.transport.watch import Interrupt, Watch

# All times are in seconds. An attempt waits after this time; the cluster needs more to lose a node.
PATIENCE = 0.2
# With asyncio, the questions end when no attempt has waited for this time.
LINGER = 2.0
CONNECT_TIMEOUT = 2.0
# A node that answers no probe for this time, while another one answers, is avoided for as long.
PROBE_TIMEOUT = 2.0
QUESTION_TIMEOUT = 30.0
# Least time between two questions that bring no news, and after one that a node has refused.
PAUSE = 1.0
REFUSAL_PAUSE = 30.0
# Time that a blocking call gives a thread to end, so that it leaves none to the child of a fork.
END_WAIT = 0.05


class Report(NamedTuple):
    """The answer of a node."""

    at: float
    live: set[bytes]
    lost: set[bytes]


@dataclass(eq=False)
class Node:
    """The state of the node at one URL."""

    endpoint: Endpoint
    id: bytes | None = None
    # The attempts that wait for it, and the time for which earlier ones count.
    waits: set[Interrupt] = field(default_factory=set)
    awaited_until: float = -math.inf
    refuses_until: float = -math.inf
    probe: threading.Thread | None = None
    probed_at: float = -math.inf
    silent_at: float = -math.inf
    # The thread that asks it, and what ends the waits of that.
    thread: threading.Thread | None = None
    questions: set[Interrupt] = field(default_factory=set)


def start_thread(run: Callable[[Any], None], argument: object) -> threading.Thread | None:
    """Returns None in a process that must not start threads, or that exits."""
    if is_uwsgi_master():
        return None
    thread = threading.Thread(target=run, args=[argument], name="ferry-lookout", daemon=True)
    with contextlib.suppress(RuntimeError):
        thread.start()
        return thread
    return None


class Lookout:
    """The verdicts of one process. It is thread-safe."""

    def __init__(self, endpoints: dict[str, Endpoint], authority: Authority, key: ApiKey) -> None:
        self.nodes = {url: Node(endpoint) for url, endpoint in endpoints.items()}
        self._authority, self._api_key = authority, key
        # The last answers of the nodes, for as long as they would report a change.
        self._reports: dict[Node, Report] = {}
        self._process = identity()
        self._lock = threading.RLock()

    def is_lost(self, url: str) -> bool:
        """Returns True if no attempt should be made at this node."""
        return bool(self._reports) and self._is_lost(self.nodes[url])

    def begin(self, url: str, interrupt: Interrupt, *, is_poll: bool) -> None:
        """Calls `interrupt` if the node is lost before `end`."""
        with self._lock:
            self.nodes[url].waits.add(interrupt)
            if self.is_lost(url):
                interrupt()
            for node in self.nodes.values():
                if node.thread is None and self._needs(node):
                    node.thread = start_thread(self._keep_asking, node)
            node = self.nodes[url]
            if not is_poll and node.probe is None:
                node.probe = start_thread(self._probe, url)

    def end(self, url: str, interrupt: Interrupt, linger: float) -> None:
        """Ends a wait. The questions go on for `linger` seconds."""
        with self._lock:
            node = self.nodes[url]
            node.waits.discard(interrupt)
            node.awaited_until = max(node.awaited_until, time.monotonic() + linger)
        if not linger:
            self._end_threads()

    def give_up(self, url: str) -> None:
        """Ends all waits for a node that has been silent for the whole time of an attempt."""
        with self._lock:
            for interrupt in list(self.nodes[url].waits):
                interrupt()

    def close(self) -> None:
        """Ends the questions for which no attempt waits."""
        for node in self.nodes.values():
            node.awaited_until = -math.inf
        self._end_threads()

    def _is_lost(self, node: Node) -> bool:
        report = max(self._reports.copy().values(), default=None)
        if report and time.monotonic() < node.silent_at + PROBE_TIMEOUT:
            return True
        if report is None or not report.lost:
            return False
        if node.id is None:
            # It has never answered, and all live nodes have other URLs.
            return report.live <= {it.id for it in self.nodes.values()}
        return node.id in report.lost

    def _needs(self, asked: Node) -> bool:
        """A node is asked for its id, and about the others for which attempts wait."""
        now = time.monotonic()
        # With gevent, threads outlast a fork.
        if now < asked.refuses_until or self._process != identity():
            return False
        awaited = (it for it in self.nodes.values() if it.waits or now < it.awaited_until)
        return any(it is not asked or it.id is None or self._is_lost(it) for it in awaited)

    def _end_threads(self) -> None:
        with self._lock:
            ending = {
                it: it.thread for it in self.nodes.values() if it.thread and not self._needs(it)
            }
            for node in ending:
                for interrupt in list(node.questions):
                    interrupt()
            probes = [it.probe for it in self.nodes.values() if it.probe and not self._is_lost(it)]
        for thread in [*ending.values(), *probes] if ending else []:
            if thread is not threading.current_thread():
                thread.join(END_WAIT)

    def _probe(self, url: str) -> None:
        node = self.nodes[url]
        while time.monotonic() < node.probed_at + PAUSE:
            with self._lock:
                if not node.waits:
                    node.probe = None
                    return
            time.sleep(END_WAIT / 5)
        node.probed_at = time.monotonic()
        message = node.endpoint.message("GET", "/livez", {"connection": "close"}, b"")
        try:
            Sockets(node.endpoint, self._authority).exchange(message, PROBE_TIMEOUT, PROBE_TIMEOUT)
        except OSError as error:
            if isinstance(error.__cause__ or error, TimeoutError):
                node.silent_at = time.monotonic()
        with self._lock:
            node.probe = None
            if self.is_lost(url):
                self.give_up(url)

    def _keep_asking(self, node: Node) -> None:
        watch = Watch(partial(self._may_wait, node), partial(self._has_waited, node), 0, PAUSE)
        with contextlib.closing(Sockets(node.endpoint, self._authority, watch)) as sockets:
            while self._goes_on(node, ended := threading.Event()):
                start, known = time.monotonic(), self._reports.get(node)
                try:
                    report = self._ask(node, sockets, known)
                except (OSError, ValueError, KeyError, TypeError):
                    report = None
                self._judge(node, report)
                if (not report or (known and known.lost == report.lost)) and self._needs(node):
                    ended.wait(max(start + PAUSE - time.monotonic(), 0))

    def _goes_on(self, node: Node, ended: threading.Event) -> bool:
        with self._lock:
            node.questions = {ended.set}
            if not self._needs(node):
                node.thread = None
                self._reports.pop(node, None)
            return node.thread is not None

    def _may_wait(self, node: Node, interrupt: Interrupt, _limit: float) -> None:
        with self._lock:
            if not self._needs(node):
                raise ConnectionError("no attempt waits")
            node.questions.add(interrupt)

    def _has_waited(self, node: Node, interrupt: Interrupt) -> None:
        with self._lock:
            node.questions.discard(interrupt)

    def _ask(self, node: Node, sockets: Sockets, known: Report | None) -> Report:
        query = f"?lost={b','.join(known.lost).decode() or 'none'}" if known else ""
        secret = self._api_key.secret
        headers = {"authorization": f"Bearer {secret}"} if secret else {}
        message = node.endpoint.message("GET", f"/v1/cluster/liveness{query}", headers, b"")
        response = sockets.exchange(message, CONNECT_TIMEOUT, QUESTION_TIMEOUT)
        node.id = response.headers.get(b"ferry-node")
        if 400 <= response.status < 500:
            node.refuses_until = time.monotonic() + REFUSAL_PAUSE
        document = json.loads(response.take_body())
        live, lost = ({b"%d" % it for it in document[name]} for name in ("live", "lost"))
        return Report(time.monotonic(), live, lost)

    def _judge(self, witness: Node, report: Report | None) -> None:
        with self._lock:
            self._reports.pop(witness, None)
            if report:
                self._reports[witness] = report
            for url in filter(self.is_lost, self.nodes):
                self.give_up(url)
