"""The tests of one process share a cluster, and each has its own queue."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from production import Application, Nodes


@pytest.fixture(scope="session")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    with contextlib.ExitStack() as stack:
        yield Nodes(tmp_path_factory.mktemp("nodes"), stack)


@pytest.fixture
def application(nodes: Nodes, tmp_path: Path) -> Iterator[Application]:
    with contextlib.ExitStack() as stack:
        yield Application(nodes, tmp_path, stack)
