"""Deprecated form of `ferry_queue.aio`."""

from ferry.aio.queue import DistributedQueue
from ferry.aio.scheduler import DistributedTaskScheduler
from ferry.aio.task import Task

__all__ = ["DistributedQueue", "DistributedTaskScheduler", "Task"]
