"""Sends requests to a cluster. Blocking calls and asyncio share everything but their sockets."""
