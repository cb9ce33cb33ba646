"""Deprecated form of `ferry_queue.DistributedQueue`."""

from __future__ import annotations

from typing import Any

import ferry_queue
from ferry import aio


class DistributedQueue(ferry_queue.DistributedQueue):
    """The blocking form of `ferry.aio.DistributedQueue`."""

    _inner_class = aio.DistributedQueue

    def __setstate__(self, state: dict[str, Any]) -> None:
        # Pickles of release 0da5c6b0 contain no API key and no authority.
        if len(state["_options"]) == 3:
            servers, lease, timeout = state["_options"]
            state = {**state, "_options": (servers, None, None, lease, timeout)}
        super().__setstate__(state)
