"""The programs of the tests. Each starts with the first test that needs it."""

import contextlib
import os

import pytest

import engine
import sandbox
from bucket import Bucket
from control_plane import empty_namespace, start_control_plane
from machines import Machines
from terminal import Terminal


@pytest.fixture(scope="session", autouse=True)
def _namespaces():
    sandbox.prepare()
    engine.prepare()


@pytest.fixture(scope="session")
def image():
    """Has the name that the manual and the manifests use."""
    tarball = os.environ.get("FERRY_TARBALL")
    return engine.build("registry.example.com/ferry:1", sandbox.FERRY, tarball)


@pytest.fixture(scope="session")
def bucket():
    with Bucket(sandbox.FOLDER / "bucket", sandbox.HOST) as bucket:
        yield bucket


@pytest.fixture(scope="session")
def machines(image):
    start_control_plane()
    machines = Machines()
    machines.add_image(image)
    machines.add_pause_image(image)
    machines.grow_to(3)
    return machines


@pytest.fixture
def terminal(tmp_path):
    with contextlib.closing(Terminal(tmp_path)) as terminal:
        yield terminal


@pytest.fixture
def operator(machines, terminal):
    """A terminal for a Kubernetes cluster without Ferry."""
    empty_namespace()
    machines.add_volumes(2)
    yield terminal
    # pytest shows this after a failure.
    print(terminal.run("kubectl -n ferry get pods,pvc,events -o wide", check=False))
    print(terminal.run("kubectl -n ferry logs --prefix -l app.kubernetes.io/name", check=False))
    sandbox.print_logs()
