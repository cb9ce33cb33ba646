"""Deprecated location of `ferry_queue.aio.task.Task`."""

from ferry_queue.aio.task import Task

__all__ = ["Task"]
