"""Runs the image of deploy/Dockerfile on its own."""

import re
import shlex
from pathlib import Path

import pytest

from engine import CGROUP
from sandbox import FERRY, REPOSITORY, sh, wait_for

RUN = f"podman run --cgroup-parent {CGROUP} --network none --read-only --cap-drop all"
NODE = """-e FERRY_CLUSTER=test -e FERRY_NODE=1 -e FERRY_MEMBERS=1@http://node:7101@node:7201 \
    -e FERRY_ALLOW_PLAINTEXT=true -e FERRY_ALLOW_ANONYMOUS=true --add-host node:127.0.0.2"""
CLIENT = "podman exec node ferry --timeout-ms 60s --server http://node:7101"


@pytest.fixture
def start_node(image):
    def start(options, arguments=""):
        sh(f"{RUN} --detach --name node {options} {image} {arguments}")
        wait_for(
            "the start", lambda: re.search("node started|ferry: ", sh("podman logs node 2>&1"))
        )

    yield start
    print(sh("podman logs node 2>&1; podman rm --force --time 0 --volumes node"))


def test_a_node_runs_with_only_variables(start_node):
    start_node(NODE)
    assert sh(f"{CLIENT} enqueue mail hello") == "t1\n"
    # The image has no files for time zones.
    sh(f"{CLIENT} schedules put daily --queue mail --cron '0 9 * * *' --timezone Asia/Kathmandu")
    assert "03:15" in sh(f"{CLIENT} schedules --json")
    assert sh("podman stop --time 60 node >/dev/null; podman wait node") == "0\n"


@pytest.mark.parametrize(
    ("arguments", "text", "options", "ports"),
    [
        ("--config /f.toml", 'http_listen = "0.0.0.0:8101"', "", [7201, 8101]),
        ("--config=/f.toml", '# http_listen = ""\n peer_listen="[::]:8201"', "", [7101, 8201]),
        (
            "--config /f.toml",
            'http_listen = "0.0.0.0:9101"',
            "-e FERRY_HTTP_LISTEN=0.0.0.0:8101 -e FERRY_PEER_LISTEN=0.0.0.0:8201",
            [8101, 8201],
        ),
    ],
)
def test_the_addresses_of_the_image_are_only_defaults(
    start_node, tmp_path, arguments, text, options, ports
):
    (tmp_path / "f.toml").write_text(text)
    (tmp_path / "f.toml").chmod(0o644)
    start_node(f"{NODE} {options} -v {tmp_path}/f.toml:/f.toml", f"serve {arguments}")
    listening = re.findall(r"(?:0\.0\.0\.0|::):(\d+) ", sh("podman exec node netstat -ltn"))
    assert sorted(map(int, listening)) == ports


@pytest.mark.skipif(not Path("/proc/sys/net/ipv6").exists(), reason="the kernel has no IPv6")
@pytest.mark.parametrize(
    ("address", "switch"),
    [("::1", "bindv6only"), ("127.0.0.1", "bindv6only"), ("127.0.0.1", "conf.all.disable_ipv6")],
)
def test_a_host_name_is_reachable_with_either_kind_of_address(
    start_node, tmp_path, address, switch
):
    sh(f"{FERRY} setup --cluster test node --name queue --to {tmp_path}; chown -R 10001 {tmp_path}")
    network = f"--sysctl net.ipv6.{switch}=1 --add-host node:{address} --add-host queue:{address}"
    start_node(f"{network} -v {tmp_path}:/etc/ferry", "serve --config /etc/ferry/node-1/ferry.toml")
    keys = (
        "--authority /etc/ferry/client/authority.pem --api-key-file /etc/ferry/client/operator.key"
    )
    client = CLIENT.replace("http://node", "https://queue")
    assert sh(f"{client} {keys} enqueue mail hello") == "t1\n"


def test_the_user_is_numeric_and_can_write_only_to_the_volume_and_tmp(image):
    assert sh(f"podman inspect --format {{{{.Config.User}}}} {image}") == "10001:10001\n"
    script = "id -un; for it in $(find / -xdev ! -type l); do [ ! -w $it ] || echo $it; done"
    options = "--rm --read-only=false --no-hosts --no-hostname --entrypoint sh"
    found = sh(f"{RUN} {options} {image} -c {shlex.quote(script)}").split()
    assert set(found) - {"/dev", "/proc"} == {"ferry", "/tmp", "/var/lib/ferry"}


def test_the_image_has_licences_and_little_else(image):
    root = Path(sh(f"podman image mount {image}").strip())
    packages = re.findall(r"(?m)^Package: (.+)", (root / "var/lib/dpkg/status").read_text())
    assert {"libc6", "busybox", "ca-certificates"} <= set(packages)
    for package in packages:
        assert (root / "usr/share/doc" / package / "copyright").stat().st_size > 0
    for name in ["copyright", "LICENSE", "third-party-licenses.txt"]:
        assert (root / "usr/local/share/doc/ferry" / name).is_file()
    assert "BEGIN CERTIFICATE" in (root / "etc/ssl/certs/ca-certificates.crt").read_text()
    files = [path for path in root.rglob("*") if path.is_file() and not path.is_symlink()]
    files.remove(root / "usr/local/bin/ferry")
    assert sum(path.stat().st_size for path in files) < 12e6


def test_the_build_gets_no_secrets_and_installs_the_packages_of_the_image():
    ignored = (REPOSITORY / "deploy/Dockerfile.dockerignore").read_text().split()
    assert {"**/ferry-setup", "**/ferry-data", "**/s3.env"} <= set(ignored)
    (install,) = re.findall("apt-get install.*", (REPOSITORY / "deploy/Dockerfile").read_text())
    assert {"busybox", "ca-certificates"} <= set(install.split())
