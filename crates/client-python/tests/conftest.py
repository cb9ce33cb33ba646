"""Starts clusters of three nodes for the tests."""

from __future__ import annotations

import uuid
from collections.abc import Iterator

import pytest

from cluster import Cluster
from workers import load_shop


@pytest.fixture(scope="session")
def cluster() -> Iterator[Cluster]:
    """A cluster shared by all tests that do not kill nodes."""
    with Cluster() as cluster:
        yield cluster


@pytest.fixture
def own_cluster() -> Iterator[Cluster]:
    """A cluster for a single test, which may kill nodes."""
    with Cluster() as cluster:
        yield cluster


@pytest.fixture
def name() -> str:
    """A queue name that no other test uses."""
    return f"q-{uuid.uuid4().hex}"


@pytest.fixture
def shop(cluster: Cluster, name: str, monkeypatch: pytest.MonkeyPatch):
    """The module `shop`, with the queue `name` of the shared cluster."""
    return load_shop(cluster, name, monkeypatch)
