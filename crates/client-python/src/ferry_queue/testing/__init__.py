"""Helps to test applications: `capture` needs no server, and `Node` starts a real one."""

from ferry_queue.testing.capturing import Captured, capture
from ferry_queue.testing.node import Node

__all__ = ["Captured", "Node", "capture"]
