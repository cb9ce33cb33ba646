"""Deprecated form of `ferry_queue.DistributedTaskScheduler`."""

from __future__ import annotations

import concurrent.futures

import ferry_queue
from ferry import aio


class DistributedTaskScheduler(ferry_queue.DistributedTaskScheduler):
    """The blocking form of `ferry.aio.DistributedTaskScheduler`. It handles no signals."""

    _inner_class = aio.DistributedTaskScheduler

    def run_worker(
        self,
        name: str | None = None,
        *,
        slots: int = 1,
        until_idle: bool = False,
        grace: float | None = None,
    ) -> None:
        """Runs tasks until `stop`. After Ctrl-C, finishes them and raises KeyboardInterrupt."""
        worker = self.start_worker(name, slots=slots, until_idle=until_idle)
        try:
            worker.result()
        except BaseException:
            self.stop(grace)
            concurrent.futures.wait([worker])
            raise
