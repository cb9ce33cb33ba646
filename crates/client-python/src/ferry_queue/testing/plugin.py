"""The pytest plugin, which pytest loads as `ferry` once the package is installed."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ferry_queue.testing.node import Node


@pytest.fixture
def ferry_node(monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    """An empty Ferry cluster of one node. `ferry_node.serve(app)` runs a worker for it."""
    with Node() as node:
        # For the other classes of the package, and for programs that the test starts.
        monkeypatch.setenv("FERRY_SERVER", node.url)
        for name in ("FERRY_API_KEY", "FERRY_API_KEY_FILE", "FERRY_AUTHORITY"):
            monkeypatch.delenv(name, raising=False)
        yield node
