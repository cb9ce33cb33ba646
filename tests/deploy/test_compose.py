"""Plays deploy/compose.yaml with the commands of the manual."""

import contextlib
import json
import socket
import ssl

import pytest

from compose import Compose, read_file
from containers import wait_for
from manual import commands

NODES = ["node-1", "node-2", "node-3"]
CLIENT = "docker compose run --rm ferry --timeout-ms 60s"


@pytest.fixture
def compose(engine, tmp_path):
    with contextlib.closing(Compose(engine, tmp_path)) as compose:
        yield compose


def task(compose, name):
    return json.loads(compose.play(f"{CLIENT} tasks show {name}"))


def certificate(port, authority):
    context = ssl.create_default_context(cafile=authority)
    with (
        socket.create_connection(("127.0.0.1", port)) as connection,
        context.wrap_socket(connection, server_hostname="127.0.0.1") as secured,
    ):
        return secured.getpeercert(binary_form=True)


def test_one_service_builds_the_image_and_no_other_pulls_it():
    services = read_file()["services"]
    assert [name for name, service in services.items() if "build" in service] == ["setup"]
    for name, service in services.items():
        assert service["image"] == "ferry"
        assert name == "setup" or service["pull_policy"] == "never"
        assert (service["read_only"], service["cap_drop"]) == (True, ["ALL"])


def test_the_cluster_of_the_manual_from_its_first_start_to_a_restore(compose, tmp_path):
    """One test, because each start of the cluster takes seconds."""
    compose.play(commands("containers.md", "Run three nodes with Compose"))
    assert list(compose.running) == NODES
    assert task(compose, "t1")["result"] == len("hello")

    # The names of the nodes do not resolve on the host, and two of the ports lead to followers.
    from_host = commands("containers.md", "Connect from the host")
    assert compose.play(from_host) == "t2\n"
    assert (tmp_path / "ferry-laptop.key").stat().st_mode & 0o077 == 0
    exports = "".join(line for line in from_host.splitlines(True) if line.startswith("export"))
    ports = [7101, 7102, 7103]
    for number, port in enumerate(ports, start=3):
        enqueue = f"ferry --server https://localhost:{port} enqueue mail hello"
        assert compose.play(exports + enqueue) == f"t{number}\n"

    authority = tmp_path / "ferry-authority.pem"
    old = {certificate(port, authority) for port in ports}
    assert len(old) == 3
    compose.play(commands("containers.md", "Renew the certificates"))
    wait_for("new certificates", lambda: old.isdisjoint(certificate(p, authority) for p in ports))

    # `down` fails unless each node, which has PID 1, exits with 0 after SIGTERM.
    compose.play("docker compose down")
    assert not compose.is_healthy("node-1")
    compose.play("docker compose up --detach")
    assert task(compose, "t5")["state"] == "ready"
    compose.play(f"{exports}ferry --timeout-ms 60s cluster")

    backup, restore = commands("recovery.md", "With Docker Compose").split("\n\n")
    compose.play(backup)
    compose.play(f"{CLIENT} enqueue after-the-backup hello")
    compose.play(restore)
    queues = [json.loads(line) for line in compose.play(f"{CLIENT} queues --json").splitlines()]
    assert [(it["queue"], it["paused"], it["counts"]["ready"]) for it in queues] == [
        ("mail", True, 4)
    ]
    for node in NODES[1:]:
        stale = f"{CLIENT} --server https://{node}:7101 --stale tasks show t5"
        wait_for(f"the tasks on {node}", lambda stale=stale: succeeds(compose, stale))


def succeeds(compose, line):
    with contextlib.suppress(AssertionError):
        return compose.play(line)
