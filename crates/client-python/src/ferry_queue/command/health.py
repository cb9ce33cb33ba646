"""Answers the probes of a supervisor. It shares the loop of the worker, so it hangs with it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable

READ_TIME = 5.0


async def serve(address: tuple[str, int], is_ready: Callable[[], bool]) -> asyncio.Server:
    """Serves `/livez` and `/readyz`."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(Exception):
            head = await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), READ_TIME)
            statuses = {
                b"/livez": b"200 OK",
                b"/readyz": b"200 OK" if is_ready() else b"503 Service Unavailable",
            }
            status = statuses.get(head.split()[1].partition(b"?")[0], b"404 Not Found")
            writer.write(b"HTTP/1.1 %s\r\ncontent-length: 0\r\nconnection: close\r\n\r\n" % status)

    return await asyncio.start_server(answer, *address)
