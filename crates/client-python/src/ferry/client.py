"""Deprecated location of `ferry_queue.aio.client.Client`."""

from ferry_queue.aio.client import Client

__all__ = ["Client"]
