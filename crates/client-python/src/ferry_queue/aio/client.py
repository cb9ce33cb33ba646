"""Sends requests to a cluster and retries them on other nodes.

1. Every write has an idempotency key, which its retries share, so it takes effect only once.
2. If the cluster rejects a request, the error is raised at once. Other failures are retried on the
   next node until the timeout, with a growing delay after each round.
3. Concurrent enqueues and settlements share requests.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import logging
import os
import secrets
import ssl
import time
from collections.abc import Awaitable, Callable, Generator, Iterable
from functools import partial
from os import PathLike
from pathlib import Path
from typing import Any
from urllib.parse import quote

import httpx

from ferry_queue.aio.attempt import (
    CONCLUSIVE,
    RESPONSE_DELAY,
    Answer,
    AttemptFailed,
    Request,
    error_from,
)
from ferry_queue.aio.outbox import Outbox, is_combinable
from ferry_queue.errors import ClusterUnavailable, FerryError, OutcomeUnknown, RequestRejected

SERVER_DEFAULT = "http://127.0.0.1:7101"
# Delays between rounds of retries, in seconds.
DELAY_FIRST = 0.05
DELAY_MAX = 0.5
# Time that one node has to answer before the next one is tried, in seconds.
NODE_TIMEOUT = 5.0

log = logging.getLogger("ferry_queue.client")


class Servers:
    """The URLs of the nodes to use. Any node accepts any request."""

    def __init__(self, servers: str | Iterable[str] | None = None) -> None:
        """Accepts a list or a comma-separated string of URLs.

        Default: the environment variable `FERRY_SERVER`, or else the first node of `ferry dev`.
        """
        if servers is None:
            servers = os.environ.get("FERRY_SERVER") or SERVER_DEFAULT
        parts = servers.split(",") if isinstance(servers, str) else list(servers)
        self.urls = [part.strip().rstrip("/") for part in parts if part.strip()]
        if not self.urls:
            raise ValueError("servers must contain at least one URL")
        # Index of the node that answered last.
        self.preferred = 0

    def url(self, index: int) -> str:
        """Returns the URL of a node. After the last node, indexes start over at the first."""
        return self.urls[index % len(self.urls)]

    def prefer(self, index: int) -> None:
        """Makes later requests try this node first."""
        self.preferred = index % len(self.urls)


class ApiKey(httpx.Auth):
    """Adds the API key to requests, by default the one in the environment.

    If a node rejects the key, its file is read again, so that it can be replaced.
    """

    def __init__(self, api_key: str | None) -> None:
        self._secret = (api_key or os.environ.get("FERRY_API_KEY") or "").strip()
        self._file = None if self._secret else os.environ.get("FERRY_API_KEY_FILE")
        if self._file:
            self._secret = Path(self._file).read_text().strip()
            if not self._secret:
                raise ValueError(f"{self._file} contains no API key")

    def auth_flow(self, request: httpx.Request) -> Generator[httpx.Request, httpx.Response, None]:
        """Sends a request, and repeats it if there is a new key."""
        sent = self._secret
        if not sent:
            yield request
            return
        request.headers["authorization"] = f"Bearer {sent}"
        response = yield request
        if response.status_code not in (httpx.codes.UNAUTHORIZED, httpx.codes.FORBIDDEN):
            return
        if self._file:
            with contextlib.suppress(OSError):
                # The file is empty for a moment while a command writes it.
                self._secret = Path(self._file).read_text().strip() or sent
        if self._secret != sent:
            request.headers["authorization"] = f"Bearer {self._secret}"
            yield request


class AuthorityFile(ssl.SSLContext):
    """Trusts the authorities that a file contains when a connection is opened."""

    def __new__(cls, path: str | PathLike[str]) -> AuthorityFile:
        """Creates a context for clients."""
        return super().__new__(cls, ssl.PROTOCOL_TLS_CLIENT)

    def __init__(self, path: str | PathLike[str]) -> None:
        self._path = path
        try:
            self._current = ssl.create_default_context(cafile=path)
        except OSError as error:
            raise ValueError(f"cannot load the authority in {path}: {error}") from error

    def wrap_bio(self, *args: Any, **kwargs: Any) -> ssl.SSLObject:
        """Opens a connection. While the file is unusable, the previous authorities are trusted."""
        with contextlib.suppress(OSError):
            self._current = ssl.create_default_context(cafile=self._path)
        return self._current.wrap_bio(*args, **kwargs)


class Client:
    """An HTTP client for a cluster. It belongs to the event loop that first uses it."""

    def __init__(
        self,
        servers: str | Iterable[str] | None = None,
        *,
        api_key: str | None = None,
        authority: str | PathLike[str] | None = None,
        timeout: float = 30.0,
    ) -> None:
        """`timeout` limits all attempts of a request together, in seconds."""
        self.servers = Servers(servers)
        self.timeout = timeout
        limits = httpx.Limits(max_connections=None, max_keepalive_connections=100)
        authority = authority or os.environ.get("FERRY_AUTHORITY")
        tls = AuthorityFile(authority) if authority else ssl.create_default_context()
        self.http = httpx.AsyncClient(limits=limits, verify=tls, auth=ApiKey(api_key))
        self._key_prefix = f"p{secrets.token_hex(16)}"
        self._key_numbers = itertools.count(1)
        self._outboxes = {url: Outbox(partial(self._attempt, url)) for url in self.servers.urls}

    async def read(
        self,
        *path: str,
        query: dict[str, Any] | None = None,
        wait: float = 0.0,
        headers: dict[str, str] | None = None,
    ) -> Answer:
        """Sends a GET request. The node may delay its answer by `wait` seconds."""
        request = Request("GET", api_path(path, query), wait=wait, headers=headers or {})
        return await self._send(request)

    async def write(self, method: str, *path: str, body: Any = None, wait: float = 0.0) -> Answer:
        """Sends a request with an idempotency key, so that it takes effect only once."""
        key = f"{self._key_prefix}.{next(self._key_numbers)}"
        content = b"" if body is None else encode(body)
        return await self._send(Request(method, api_path(path), content, key, wait))

    async def post(self, *path: str) -> Answer:
        """Sends a POST request that needs no idempotency key, such as a heartbeat."""
        return await self._send(Request("POST", api_path(path)))

    async def read_streams(self, read: Callable[[str], Awaitable[None]]) -> None:
        """Calls `read` with the URL of one node after another, until cancelled.

        `read` opens a stream and returns when it ends. Streams that end early are followed by
        growing delays.
        """
        delay = DELAY_FIRST
        for index in itertools.count(self.servers.preferred):
            started = time.monotonic()
            try:
                await read(self.servers.url(index))
            except (httpx.TransportError, FerryError, ValueError) as error:
                log.debug("stream ended: %s", error)
            if time.monotonic() - started > DELAY_MAX:
                delay = DELAY_FIRST
            await asyncio.sleep(delay)
            delay = min(delay * 2, DELAY_MAX)

    async def aclose(self) -> None:
        """Closes all connections."""
        for outbox in self._outboxes.values():
            await outbox.aclose()
        await self.http.aclose()

    async def _send(self, request: Request) -> Answer:
        deadline = time.monotonic() + self.timeout
        delay = DELAY_FIRST
        first = self.servers.preferred
        maybe_written = False
        for index in itertools.count(first):
            limit = min(max(deadline - time.monotonic(), 0.001), NODE_TIMEOUT)
            url = self.servers.url(index)
            retry_after = 0.0
            try:
                answer = await self._attempt_combined(url, request, limit)
            except AttemptFailed as failure:
                maybe_written = maybe_written or failure.maybe_written
                retry_after = failure.retry_after
                cause = f"{url}: {failure}"
            except RequestRejected as error:
                self.servers.prefer(index)
                if request.key is not None and maybe_written and error.code not in CONCLUSIVE:
                    raise OutcomeUnknown(f"{url}: {error}", request.key) from error
                raise
            else:
                self.servers.prefer(index)
                return answer
            pause = 0.0
            if (index + 1 - first) % len(self.servers.urls) == 0:
                pause, delay = delay, min(delay * 2, DELAY_MAX)
            pause = max(pause, retry_after)
            if time.monotonic() + pause >= deadline:
                if request.key is not None and maybe_written:
                    raise OutcomeUnknown(cause, request.key)
                raise ClusterUnavailable(cause)
            await asyncio.sleep(pause)
        raise AssertionError("itertools.count() never ends")

    async def _attempt_combined(self, url: str, request: Request, limit: float) -> Answer:
        """Makes an attempt, if possible together with other writes."""
        if is_combinable(request):
            try:
                return await self._outboxes[url].attempt(request, limit)
            except RequestRejected as error:
                # The file with the API key is only read again if a whole request is forbidden.
                if error.code != "forbidden":
                    raise
        return await self._attempt(url, request, limit)

    async def _attempt(self, url: str, request: Request, limit: float) -> Answer:
        headers = {**request.headers, "ferry-timeout-ms": str(max(int(limit * 1000), 1))}
        if request.key is not None:
            headers["idempotency-key"] = request.key
        if request.content:
            headers["content-type"] = "application/json"
        timeout = httpx.Timeout(limit + RESPONSE_DELAY, read=limit + request.wait + RESPONSE_DELAY)
        try:
            response = await self.http.request(
                request.method,
                url + request.path,
                content=request.content,
                headers=headers,
                timeout=timeout,
            )
        except httpx.TransportError as error:
            # Without a connection, nothing was sent.
            was_sent = not isinstance(error, (httpx.ConnectError, httpx.ConnectTimeout))
            cause = str(error) or type(error).__name__
            if "CERTIFICATE_VERIFY_FAILED" in cause:
                cause += "; check FERRY_AUTHORITY or the argument `authority`"
            raise AttemptFailed(cause, maybe_written=was_sent) from error
        if response.is_success:
            document = response.json() if response.content else None
            return Answer(document, int(response.headers.get("ferry-index", 0)))
        problem = None
        with contextlib.suppress(ValueError):
            problem = response.json()
        raise error_from(response.status_code, problem)


def api_path(segments: Iterable[str], query: dict[str, Any] | None = None) -> str:
    """Returns the path and query string of a request, escaped."""
    path = "/v1/" + "/".join(quote(segment, safe="") for segment in segments)
    return f"{path}?{httpx.QueryParams(query)}" if query else path


def encode(value: Any) -> bytes:
    """Returns a value as JSON; raises TypeError or ValueError if it is not JSON-serializable."""
    return json.dumps(value, allow_nan=False, separators=(",", ":")).encode()
