"""Copies of a process that Python knows nothing about, also with the id of their parent."""

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from cluster import TIMEOUT, Cluster

UNSHARE = ["unshare", "--map-root-user", "--pid", "--kill-child", "--mount-proc"]
pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
Run = Callable[[str], str]


@pytest.fixture(params=[[], UNSHARE], ids=["other id", "same id"])
def run(request: pytest.FixtureRequest, cluster: Cluster, name: str) -> Run:
    """Runs a scenario of `forking.py`, and returns its output."""
    if subprocess.call([*request.param, "true"]):
        pytest.skip("this user cannot create namespaces")
    command = [*request.param, sys.executable, Path(__file__).with_name("forking.py")]
    env = {**os.environ, "FERRY_SERVER": ",".join(cluster.servers), "QUEUE": name}
    env["PYTHONPATH"] = os.pathsep.join(sys.path)
    return lambda it: subprocess.check_output([*command, it], env=env, text=True, timeout=TIMEOUT)


@pytest.mark.parametrize("call", ["enqueue", "aenqueue", "put"])
def test_copies_have_their_own_keys_and_connections(
    run: Run, cluster: Cluster, name: str, call: str
) -> None:
    run(call)
    assert cluster.get(f"/v1/queues/{name}")["counts"]["ready"] == 12


def test_the_exit_of_a_copy_leaves_the_work_of_its_parent_alone(run: Run) -> None:
    assert run("exit").split() == ["finished", "stopped"]
