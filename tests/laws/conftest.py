"""Provides clusters whose clocks can be shifted."""

import subprocess
from pathlib import Path

import pytest

from sequences import SETTINGS, Ferry


@pytest.fixture(scope="session")
def clock(tmp_path_factory):
    """The library that shifts the clock of a process."""
    library = tmp_path_factory.mktemp("clock") / "clock.so"
    source = Path(__file__).parents[2] / "crates/prove/src/local/clock.c"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    return library


@pytest.fixture
def ferry(clock, tmp_path):
    with Ferry(clock, tmp_path, 3, **SETTINGS) as ferry:
        ferry.must("PUT", "queues/failed", {})
        ferry.must("PUT", "queues/sms", {"dead_letter_queue": "failed", "max_lost_leases": 1})
        yield ferry
