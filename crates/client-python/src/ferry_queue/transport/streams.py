"""Reads a stream that any node can continue."""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Callable, Generator

from ferry_queue.errors import RequestRejected
from ferry_queue.transport.attempt import Answer, AttemptFailed, Request
from ferry_queue.transport.cluster import DELAY_FIRST, Cluster, Retries

# Seconds without data after which a stream counts as lost. Nodes write at least every 20 seconds.
SILENCE_MAX = 30.0


def follow(cluster: Cluster, next_request: Callable[[], Request]) -> Generator[bytes, None, None]:
    """Yields the lines of one stream after another. Raises like a request if none can be opened."""
    while True:
        request = next_request()
        retries, is_open = Retries(cluster, request, math.inf), False
        while not is_open:
            lines = cluster.lines(retries.url, request, retries.limit(), SILENCE_MAX)
            try:
                with contextlib.closing(lines):
                    for line in lines:
                        is_open = is_open or bool(retries.answered(Answer(None, 0)))
                        yield line
                raise AttemptFailed("the stream has ended", maybe_written=False)
            except (OSError, AttemptFailed, RequestRejected) as error:
                time.sleep(DELAY_FIRST if is_open else pause_after(cluster, retries, error))


def pause_after(
    cluster: Cluster, retries: Retries, error: OSError | AttemptFailed | RequestRejected
) -> float:
    """Returns the seconds until the next attempt to open a stream, or raises its error."""
    if isinstance(error, (AttemptFailed, RequestRejected)):
        return retries.failed(error)
    return retries.failed(cluster.failure_at(retries.url, error))
