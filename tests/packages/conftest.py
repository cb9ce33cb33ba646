"""scripts/test packages provides the packages and a clean Debian."""

import os
from pathlib import Path

import pytest

from machine import Machine


@pytest.fixture(scope="session")
def packages():
    """Returns the folder that scripts/package has written."""
    return Path(os.environ["FERRY_PACKAGES"])


@pytest.fixture
def machine(packages, tmp_path):
    """Returns a running Debian that has neither Ferry nor a compiler."""
    if not os.environ.get("FERRY_CLEAN_DEBIAN"):
        pytest.skip("needs root, and a system on which systemd-nspawn works")
    machine = Machine(Path(os.environ["FERRY_CLEAN_DEBIAN"]), packages, tmp_path / "root")
    try:
        machine.wait_for_boot()
        assert not machine.succeeds("command -v ferry || command -v cargo || command -v cc")
        yield machine
    finally:
        machine.close()
