"""Deprecated location of `ferry_queue.aio.client.Servers`."""

from ferry_queue.aio.client import Servers

__all__ = ["Servers"]
