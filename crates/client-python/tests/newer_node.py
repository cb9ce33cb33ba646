"""A fake node of a later release, whose responses a test defines."""

from __future__ import annotations

import json
import queue
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from cluster import TIMEOUT

COUNTS = dict.fromkeys(["ready", "scheduled", "retrying", "blocked", "leased"], 0)
QUEUE = {"counts": COUNTS, "settings": {"assign": "nearest", "max_attempts": 3}, "leases": []}


class NewerNode:
    """Answers each route with its responses in order, and repeats the last one."""

    def __init__(self) -> None:
        self.url = ""
        self.responses: dict[str, list[tuple[int, Any]]] = {}
        self.requests: list[str] = []
        # Text for the open stream. None ends it.
        self.stream: queue.SimpleQueue[str | None] = queue.SimpleQueue()

    def answer(self, route: str, *documents: dict[str, Any]) -> None:
        """Sets the responses of a route. Their field `status` is also the HTTP status."""
        self.responses[route] = [
            (document.get("status", 200), {**document, "new_field": {"a": [1]}})
            for document in documents
        ]

    def send_event(self, data: Any, name: str | None = None, id: object = 8) -> None:
        text = data if isinstance(data, str) else json.dumps(data)
        self.stream.put((f"event: {name}\n" if name else "") + f"id: {id}\ndata: {text}\n\n")


@contextmanager
def newer_node() -> Iterator[NewerNode]:
    node = NewerNode()

    class Handler(BaseHTTPRequestHandler):
        def respond(self) -> None:
            self.rfile.read(int(self.headers.get("content-length", 0)))
            route = f"{self.command} {self.path.partition('?')[0]}"
            node.requests.append(route)
            responses = node.responses.get(route, [(200, QUEUE)])
            status, document = responses.pop(0) if len(responses) > 1 else responses[0]
            with suppress(ConnectionError, queue.Empty):
                self.send_response(status)
                self.end_headers()
                if status == 200 and route.endswith(("/events", "/assignments")):
                    while (text := node.stream.get(timeout=TIMEOUT)) is not None:
                        self.wfile.write(text.encode())
                else:
                    self.wfile.write(json.dumps(document).encode())

        do_GET = do_PUT = do_POST = do_DELETE = respond

        def log_message(self, *_: Any) -> None:
            """Suppresses the access log."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    node.url = f"http://127.0.0.1:{server.server_port}"
    thread = threading.Thread(target=server.serve_forever, args=(0.01,))
    thread.start()
    try:
        yield node
    finally:
        node.stream.put(None)
        server.shutdown()
        thread.join()
        server.server_close()
