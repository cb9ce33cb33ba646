"""The nodes that a client knows, and the one that it tries first."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable

from ferry_queue.warning import warn_caller

# The nodes of `ferry dev`.
SERVERS_DEFAULT = "http://127.0.0.1:7101,http://127.0.0.1:7102,http://127.0.0.1:7103"


class Servers:
    """The URLs of the nodes to use. Any node accepts any request."""

    def __init__(self, servers: str | Iterable[str] | None = None) -> None:
        """Accepts a list or a comma-separated string of URLs.

        Default: the environment variable `FERRY_SERVER`, or else the nodes of `ferry dev`.
        """
        if servers is None:
            servers = os.environ.get("FERRY_SERVER") or None
        self.are_default = servers is None
        if servers is None:
            servers = SERVERS_DEFAULT
        parts = servers.split(",") if isinstance(servers, str) else list(servers)
        self.urls = [without_password(part.strip().rstrip("/")) for part in parts if part.strip()]
        if not self.urls:
            raise ValueError("servers must contain at least one URL")
        # Index of the leader, or of the node that answered when another one did not.
        self.preferred = 0

    def url(self, index: int) -> str:
        """Returns the URL of a node. After the last node, indexes start over at the first."""
        return self.urls[index % len(self.urls)]

    def prefer(self, index: int) -> None:
        """Makes later requests try this node first."""
        self.preferred = index % len(self.urls)


def without_password(url: str) -> str:
    """Removes the user and the password of a URL, which would appear in errors and logs."""
    plain = re.sub(r"^(\w+://)[^/?#]*@", r"\1", url)
    if plain != url:
        advice = "use FERRY_API_KEY or the argument `api_key`"
        warn_caller(f"the user and password in the URL of a node are ignored; {advice}")
    return plain
