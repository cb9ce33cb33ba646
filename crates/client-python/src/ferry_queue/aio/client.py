"""Sends requests to a cluster from asyncio. Concurrent enqueues and settlements share requests."""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from functools import partial
from os import PathLike
from typing import Any, TypeVar

from ferry_queue.aio.outbox import Outbox, SendAlone
from ferry_queue.errors import FerryError, RequestRejected
from ferry_queue.transport.attempt import Answer, AttemptFailed, Request, answer_from, api_path
from ferry_queue.transport.cluster import (
    DELAY_FIRST,
    DELAY_MAX,
    NODE_TIMEOUT,
    Cluster,
    Operation,
    Retries,
)
from ferry_queue.transport.combined import is_combinable
from ferry_queue.transport.connections import Connections
from ferry_queue.transport.lookout import LINGER

T = TypeVar("T")

log = logging.getLogger("ferry_queue.client")


class Client:
    """An HTTP client for a cluster. Only one event loop at a time may use it."""

    def __init__(
        self,
        servers: str | Iterable[str] | Cluster | None = None,
        *,
        api_key: str | None = None,
        authority: str | PathLike[str] | None = None,
        timeout: float = 30.0,
    ) -> None:
        """`timeout` limits all attempts of a request together, in seconds."""
        if not isinstance(servers, Cluster):
            servers = Cluster(servers, api_key=api_key, authority=authority, timeout=timeout)
        self.cluster = servers
        self.servers = servers.servers
        self._connections = {
            url: Connections(endpoint, servers.authority, servers.watch(url, LINGER))
            for url, endpoint in servers.endpoints.items()
        }
        self._outboxes = {url: Outbox(partial(self._attempt, url)) for url in self.servers.urls}

    async def read(
        self,
        *path: str,
        query: dict[str, Any] | None = None,
        wait: int = 0,
        headers: dict[str, str] | None = None,
    ) -> Answer:
        """Sends a GET request. The node may delay its answer by `wait` seconds."""
        request = Request.read(*path, query=query, wait=wait)
        request.headers.update(headers or {})
        return await self.send(request)

    async def write(self, method: str, *path: str, body: Any = None, wait: float = 0.0) -> Answer:
        """Sends a request with an idempotency key, so that it takes effect only once."""
        return await self.send(Request.write(method, *path, body=body, wait=wait))

    async def post(self, *path: str) -> Answer:
        """Sends a POST request that needs no idempotency key, such as a heartbeat."""
        return await self.send(Request("POST", api_path(path)))

    async def send(self, request: Request, deadline: float = math.inf) -> Answer:
        """Sends a request until a node answers it."""
        await self.encode(request)
        retries = Retries(self.cluster, request, deadline)
        while True:
            try:
                answer = await self._attempt_combined(retries.url, request, retries.limit())
                return retries.answered(answer)
            except (AttemptFailed, RequestRejected) as error:
                pause = retries.failed(error)
            await asyncio.sleep(pause)

    async def encode(self, request: Request) -> None:
        """Passes a request through the codec, without blocking the event loop."""
        if (codec := self.cluster.codec).may_block(request):
            await asyncio.to_thread(codec.encode, request)
        else:
            codec.encode(request)

    async def run(self, operation: Operation[T], deadline: float = math.inf) -> T:
        """Runs an operation and returns its result. A deadline shortens the retries."""
        try:
            step = next(operation)
            while True:
                try:
                    if isinstance(step, Request):
                        answer: object = await self.send(step, deadline)
                    else:
                        answer = await (
                            asyncio.to_thread(step) if callable(step) else asyncio.sleep(step)
                        )
                except FerryError as error:
                    step = operation.throw(error)
                else:
                    step = operation.send(answer)
        except StopIteration as end:
            result: T = end.value
            return result

    async def stream(
        self, url: str, request: Request, silence_max: float, first_limit: float | None = None
    ) -> AsyncGenerator[bytes, None]:
        """Yields the lines of a stream. Raises like one attempt of a request, or OSError."""
        self.cluster.check_node(url)
        connection = await self._connections[url].connect(NODE_TIMEOUT)
        try:
            sent = self.cluster.api_key.secret
            connection.send(self.cluster.message(url, request, NODE_TIMEOUT))
            response = connection.response
            while not response.is_complete and response.status != 200:
                await connection.receive(first_limit or silence_max)
            if response.status == 200:
                async for line in connection.lines(silence_max):
                    yield line
            elif not self.cluster.has_new_key(response, sent):
                answer_from(response, request)
        finally:
            connection.close()

    async def read_streams(self, read: Callable[[str], Awaitable[None]]) -> None:
        """Calls `read` with the URL of one node after another, until cancelled.

        `read` opens a stream and returns when it ends. Streams that end early are followed by
        growing delays.
        """
        delay, index = DELAY_FIRST, self.servers.preferred
        while True:
            started, has_failed = time.monotonic(), False
            try:
                await read(self.servers.url(index))
            except (OSError, AttemptFailed, FerryError) as error:
                log.debug("stream ended: %s", error)
                has_failed = True
            if time.monotonic() - started > DELAY_MAX:
                # A node that has ended the stream is alive, and the next may be the lost leader.
                delay, index = DELAY_FIRST, index + has_failed
                continue
            await asyncio.sleep(delay)
            delay, index = min(delay * 2, DELAY_MAX), index + 1

    async def aclose(self) -> None:
        """Closes all connections."""
        for outbox in self._outboxes.values():
            await outbox.aclose()
        for connections in self._connections.values():
            await connections.aclose()
        self.cluster.close()

    async def _attempt_combined(self, url: str, request: Request, limit: float) -> Answer:
        """Makes an attempt, if possible together with other writes."""
        if is_combinable(request):
            sent = self.cluster.api_key.secret
            try:
                return await self._outboxes[url].attempt(request, limit)
            except SendAlone:
                pass
            except RequestRejected as error:
                # The file with the API key is only read again if a whole request is forbidden.
                if error.code != "forbidden" or not self.cluster.api_key.was_replaced(sent):
                    raise
        return await self._attempt(url, request, limit)

    async def _attempt(self, url: str, request: Request, limit: float) -> Answer:
        self.cluster.check_node(url)
        connections, time_max = self._connections[url], limit + self.cluster.response_delay
        while True:
            sent, message = self.cluster.api_key.secret, self.cluster.message(url, request, limit)
            try:
                response = await connections.exchange(message, time_max, time_max + request.wait)
            except OSError as error:
                raise self.cluster.failure_at(url, error) from error
            if not self.cluster.has_new_key(response, sent):
                return answer_from(response, request, self.cluster.codec.decode)
