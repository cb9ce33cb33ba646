"""Forks of a Rust program. The other two libraries have such tests in their `tests/copies`."""

import subprocess

import pytest

from cluster import TIMEOUT
from conftest import PROGRAMS, Queue, only_pull

UNSHARE = ["unshare", "--map-root-user", "--pid", "--kill-child"]


@only_pull
@pytest.mark.parametrize("language", ["rust"])
@pytest.mark.parametrize("launcher", [[], UNSHARE], ids=["other id", "same id"])
def test_a_copy_has_its_own_keys_and_connections(queue: Queue, launcher: list[str]) -> None:
    if subprocess.call([*launcher, "true"]):
        pytest.skip("this user cannot create namespaces")
    command = [*launcher, *PROGRAMS["rust"], "fork"]
    parent, child, _ = subprocess.check_output(
        command, env=queue.environment, timeout=TIMEOUT
    ).split()
    assert (parent == child) == bool(launcher)
    assert queue.counts()["ready"] == 15
