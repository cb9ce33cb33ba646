"""Deprecated location of `ferry_queue.future.TaskFuture`."""

from ferry_queue.future import TaskFuture

__all__ = ["TaskFuture"]
