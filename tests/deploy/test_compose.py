"""Runs deploy/compose.yaml with Docker Compose and the commands of the manual."""

import json
import resource
import socket
import ssl

import pytest

import engine
from sandbox import REPOSITORY, sh, wait_for
from terminal import blocks

FILE = REPOSITORY / "deploy/compose.yaml"
CLIENT = "docker compose run --rm -T ferry --timeout-ms 60s"


def read_services():
    return json.loads(sh(f"docker compose -f {FILE} --profile client config --format json"))[
        "services"
    ]


def override():
    """Returns a second file with what this engine and this machine cannot do."""
    lines = ["services:"]
    for name, service in read_services().items():
        # The first stage needs a base image.
        changes = ["build: !reset null", f"cgroup_parent: {engine.CGROUP}"]
        if wanted := service.get("ulimits", {}).get("nofile"):
            most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
            changes.append(f"ulimits: {{nofile: {min(wanted, most)}}}")
        # Podman's API ignores a subpath.
        for volume in service["volumes"]:
            if subpath := volume["volume"].get("subpath"):
                source = f"{engine.HOME}/storage/volumes/deploy_{volume['source']}/_data/{subpath}"
                mount = volume | {"type": "bind", "source": source, "volume": {}}
                changes.append(f"volumes: [{json.dumps(mount)}]")
        lines += [f"  {name}:", *(f"    {it}" for it in changes)]
    return "\n".join(lines)


@pytest.fixture
def compose(image, terminal):
    sh(f"podman tag {image} ferry")
    checks = engine.serve()
    (terminal.folder / "override.yaml").write_text(override())
    terminal.env["COMPOSE_FILE"] = f"{FILE}:{terminal.folder}/override.yaml"
    # The manual writes to the folder of the file.
    (terminal.folder / "deploy").unlink()
    (terminal.folder / "deploy").mkdir()
    # Unlike a subpath, the source of a mount must exist when its container is created.
    terminal.run("docker compose run --rm setup")
    yield terminal
    checks.terminate()
    terminal.run("docker compose logs --tail 20; docker compose down --volumes --timeout 0")


def certificate(port, authority):
    context = ssl.create_default_context(cafile=authority)
    with (
        socket.create_connection(("127.0.0.1", port)) as connection,
        context.wrap_socket(connection, server_hostname="127.0.0.1") as secured,
    ):
        return secured.getpeercert(binary_form=True)


def test_one_service_builds_the_image_and_no_other_pulls_it():
    services = read_services()
    assert [name for name, service in services.items() if "build" in service] == ["setup"]
    build = services["setup"]["build"]
    assert (build["context"], build["dockerfile"]) == (str(REPOSITORY), "deploy/Dockerfile")
    for name, service in services.items():
        assert service["image"] == "ferry"
        assert name == "setup" or service["pull_policy"] == "never"
        assert (service["read_only"], service["cap_drop"]) == (True, ["ALL"])


def test_the_cluster_of_the_manual_from_its_first_start_to_a_restore(compose, tmp_path):
    """One test, because each start of the cluster takes seconds."""
    compose.follow("containers.md", "Run three nodes with Compose")
    assert compose.json(f"{CLIENT} tasks show t1")["result"] == len("hello")

    # The names of the nodes do not resolve on the host, and two of the ports lead to followers.
    assert compose.follow("containers.md", "Connect from the host") == "t2\n"
    assert (tmp_path / "ferry-laptop.key").stat().st_mode & 0o077 == 0
    ports = [7101, 7102, 7103]
    for number, port in enumerate(ports, start=3):
        enqueue = f"ferry --server https://localhost:{port} enqueue mail hello"
        assert compose.run(enqueue) == f"t{number}\n"

    authority = tmp_path / "ferry-authority.pem"
    old = {certificate(port, authority) for port in ports}
    assert len(old) == 3
    compose.follow("containers.md", "Renew the certificates")
    wait_for("new certificates", lambda: old.isdisjoint(certificate(p, authority) for p in ports))

    # Each node has PID 1.
    exits = compose.run("docker compose stop && docker compose ps --all --format {{.ExitCode}}")
    assert set(exits.split()) == {"0"}
    compose.run("docker compose down && docker compose up --detach")
    assert compose.json("ferry tasks show t5")["state"] == "ready"

    backup, restore = blocks("recovery.md", "With Docker Compose")[0].split("\n\n")
    compose.run(backup)
    compose.run("ferry enqueue after-the-backup hello")
    compose.run(f"cd deploy\n{restore}")
    queue = compose.json("ferry queues --json")
    assert (queue["queue"], queue["paused"], queue["counts"]["ready"]) == ("mail", True, 4)
    for port in ports:
        stale = f"ferry --server https://localhost:{port} --stale tasks show t5"
        wait_for(f"the tasks at {port}", lambda stale=stale: compose.run(stale, check=False))
