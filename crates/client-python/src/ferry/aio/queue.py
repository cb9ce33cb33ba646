"""Deprecated form of `ferry_queue.aio.DistributedQueue`."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Any

from ferry_queue import aio
from ferry_queue.running.outcome import Outcome


class DistributedQueue(aio.DistributedQueue):
    """A queue whose `task_done()` marks the oldest of several held items as done.

    The end of its `with` block releases all held items, also after an exception.
    """

    async def _task_done(self, holder: Hashable, item: Any) -> None:
        if item is ...:
            await self._held.pop_oldest(holder).settle(Outcome("ack"))
        else:
            await super()._task_done(holder, item)

    async def _exit(self, holder: Hashable, error: BaseException | None) -> None:
        await self.aclose()
