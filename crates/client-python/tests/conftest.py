"""Starts clusters of three nodes for the tests."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
import uuid
from collections.abc import Iterator
from pathlib import Path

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


@pytest.fixture(scope="module")
def postgres():
    """The folder with the socket of a PostgreSQL that has no port."""
    programs = max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent
    with tempfile.TemporaryDirectory() as folder:
        user = "nobody" if os.getuid() == 0 else None
        shutil.chown(folder, user or os.getuid())

        def run(program, *arguments):
            subprocess.check_call(
                [programs / program, "-D", folder, *arguments], user=user, cwd="/"
            )

        run("initdb", "--no-sync", "--auth=trust", "--username=postgres")
        run("pg_ctl", "start", "--log=/dev/null", f"--options=-k {folder} -h ''")
        yield folder
        run("pg_ctl", "stop", "--mode=immediate")
