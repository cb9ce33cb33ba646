"""Builds the library that shifts the clock of a node."""

import subprocess
from pathlib import Path

import pytest


@pytest.fixture(scope="session")
def clock(tmp_path_factory):
    """The library that shifts the clock of a process."""
    library = tmp_path_factory.mktemp("clock") / "clock.so"
    source = Path(__file__).parents[2] / "crates/prove/src/local/clock.c"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    return library
