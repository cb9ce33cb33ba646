"""Deprecated location of `ferry_queue.threads.BackgroundLoop`."""

from ferry_queue.threads import BackgroundLoop

__all__ = ["BackgroundLoop"]
