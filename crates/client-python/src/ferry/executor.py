"""Deprecated form of `ferry_queue.Executor`."""

import ferry_queue
from ferry.scheduler import DistributedTaskScheduler


class Executor(ferry_queue.Executor):
    """An executor that can share its queue with processes of release 0da5c6b0."""

    _scheduler_class = DistributedTaskScheduler
