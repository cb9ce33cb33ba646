"""Reads a stream that any node can continue, from asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncGenerator, Callable

from ferry_queue.aio.client import Client
from ferry_queue.errors import RequestRejected
from ferry_queue.transport.attempt import Answer, AttemptFailed, Request
from ferry_queue.transport.cluster import DELAY_FIRST, Retries
from ferry_queue.transport.streams import SILENCE_MAX, pause_after


async def follow(
    client: Client, next_request: Callable[[], Request]
) -> AsyncGenerator[bytes, None]:
    """See `transport.streams.follow`."""
    while True:
        request = next_request()
        retries, is_open = Retries(client.cluster, request, math.inf), False
        while not is_open:
            first_limit = retries.limit() + client.cluster.response_delay
            lines = client.stream(retries.url, request, SILENCE_MAX, first_limit)
            try:
                async with contextlib.aclosing(lines):
                    async for line in lines:
                        is_open = is_open or bool(retries.answered(Answer(None, 0)))
                        yield line
                raise AttemptFailed("the stream has ended", maybe_written=False)
            except (OSError, AttemptFailed, RequestRejected) as error:
                pause = DELAY_FIRST if is_open else pause_after(client.cluster, retries, error)
                await asyncio.sleep(pause)
