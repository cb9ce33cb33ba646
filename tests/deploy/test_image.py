"""Runs the image of deploy/Dockerfile on its own."""

import re
import socket

import pytest

from containers import Mount, wait_for
from image import REPOSITORY, stages

NODE = {
    "FERRY_CLUSTER": "test",
    "FERRY_NODE": "1",
    "FERRY_MEMBERS": "1@http://node:7101@node:7201",
    "FERRY_ALLOW_PLAINTEXT": "true",
    "FERRY_ALLOW_ANONYMOUS": "true",
}
CLIENT = {"FERRY_SERVER": "http://node:7101"}


def start_node(engine, args=None, env=None, mounts=()):
    network = engine.attach()
    engine.set_names({"node": [network.address]})
    node = engine.start(args, env=NODE | (env or {}), mounts=mounts, network=network)
    wait_for("the start", lambda: "node started" in node.logs() or node.exit_code() is not None)
    assert node.exit_code() is None
    return node, network.address


def is_open(address, port):
    with socket.socket() as connection:
        return connection.connect_ex((address, port)) == 0


def test_a_node_runs_with_only_variables(engine):
    node, address = start_node(engine)
    assert is_open(address, 7201)
    client = ["--timeout-ms", "60s"]
    assert engine.run([*client, "enqueue", "mail", "hello"], env=CLIENT) == "t1\n"
    # The image has no files for time zones.
    schedule = ["schedules", "put", "daily", "--queue", "mail", "--cron", "0 9 * * *"]
    engine.run([*client, *schedule, "--timezone", "Asia/Kathmandu"], env=CLIENT)
    assert "03:15" in engine.run([*client, "schedules", "--json"], env=CLIENT)
    assert node.stop() == 0


@pytest.mark.parametrize(
    ("args", "text", "env", "ports"),
    [
        (["--config", "/f.toml"], 'http_listen = "0.0.0.0:8101"', {}, [7201, 8101]),
        (["--config=/f.toml"], '# http_listen = ""\n peer_listen="[::]:8201"', {}, [7101, 8201]),
        (
            ["--config", "/f.toml"],
            'http_listen = "0.0.0.0:9101"',
            {"FERRY_HTTP_LISTEN": "0.0.0.0:8101", "FERRY_PEER_LISTEN": "0.0.0.0:8201"},
            [8101, 8201],
        ),
    ],
)
def test_the_addresses_of_the_image_are_only_defaults(engine, tmp_path, args, text, env, ports):
    (tmp_path / "f.toml").write_text(text)
    (tmp_path / "f.toml").chmod(0o644)
    _, address = start_node(engine, ["serve", *args], env, [Mount(tmp_path / "f.toml", "/f.toml")])
    assert [port for port in [7101, 7201, 8101, 8201, 9101] if is_open(address, port)] == ports


def test_the_user_is_numeric_and_can_write_only_to_the_volume_and_tmp(engine):
    assert engine.image.user == "10001:10001"
    script = "id -un; for it in $(find / -xdev ! -type l); do [ ! -w $it ] || echo $it; done"
    found = engine.run([script], entrypoint=["sh", "-c"], read_only=False).split()
    assert set(found) - {"/dev", "/proc"} == {"ferry", "/tmp", "/var/lib/ferry"}


def test_the_image_has_licences_and_little_else(image):
    status = (image.root / "var/lib/dpkg/status").read_text()
    packages = re.findall(r"^Package: (.+)", status, re.MULTILINE)
    assert {"libc6", "busybox", "ca-certificates"} <= set(packages)
    for package in packages:
        assert (image.root / "usr/share/doc" / package / "copyright").stat().st_size > 0
    for name in ["copyright", "LICENSE", "third-party-licenses.txt"]:
        assert (image.root / "usr/local/share/doc/ferry" / name).is_file()
    assert "BEGIN CERTIFICATE" in (image.root / "etc/ssl/certs/ca-certificates.crt").read_text()
    files = [path for path in image.root.rglob("*") if path.is_file() and not path.is_symlink()]
    files.remove(image.root / "usr/local/bin/ferry")
    assert sum(path.stat().st_size for path in files) < 12e6


def test_the_build_gets_no_secrets_and_installs_the_packages_of_the_image():
    ignored = (REPOSITORY / "deploy/Dockerfile.dockerignore").read_text().split()
    assert {"**/ferry-setup", "**/ferry-data"} <= set(ignored)
    installs = [text for _, text in stages()[0] if "apt-get install" in text]
    assert {"busybox", "ca-certificates"} <= set(" ".join(installs).split())
