"""Sends the output and the open steps of a lease while its function runs."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Any

from ferry_queue.errors import FerryError, RequestRejected
from ferry_queue.running.live import Live
from ferry_queue.transport.cluster import Cluster

# Shortest time between two requests, in seconds.
INTERVAL = 0.1

Extend = Callable[[dict[str, Any]], Awaitable[object]]


async def keep_sending(live: Live, cluster: Cluster, extend: Extend) -> None:
    """Ends when there is nothing more to send."""
    while live.keeps_sender():
        # The chunks stay for the next round if the cluster is unreachable.
        with contextlib.suppress(FerryError):
            await send(live, cluster, extend, "running")
        await asyncio.sleep(INTERVAL)


async def send(live: Live, cluster: Cluster, extend: Extend, steps: str = "") -> None:
    """Sends the chunks and some steps. Raises FerryError if the cluster is unreachable."""
    if live.chunks and not cluster.has_answered:
        await extend({})
    if report := live.fields(cluster.format_level, steps):
        with contextlib.suppress(RequestRejected):
            await extend({"report": report})
        live.confirm(report)
