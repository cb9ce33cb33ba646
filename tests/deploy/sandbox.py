"""The namespaces that tests/deploy/run has made. Nothing in them has a route to the outside."""

import os
import subprocess
import time
from pathlib import Path

import pytest

REPOSITORY = Path(__file__).resolve().parents[2]
FOLDER = Path(os.environ["FERRY_SANDBOX"])
"""Holds all files. Each cgroup of the tests begins with its name."""
PROGRAMS = Path(os.environ["FERRY_PROGRAMS"])
FERRY = str(Path(os.environ["FERRY_BIN"]).resolve())
HOST = "10.88.0.1"
"""The address of the tests on the bridge, which has the network 10.88.0.0/16."""
PATIENCE = 300.0

repetition = pytest.mark.skipif(bool(os.environ.get("FERRY_TEST_ONCE")), reason="a repetition")


def prepare():
    """Creates the bridge, and keeps all programs from changing the machine."""
    outer = os.environ["FERRY_OUTER_NAMESPACES"].split()
    own = {str(Path(f"/proc/self/ns/{kind}").readlink()) for kind in ["net", "mnt"]}
    assert len(outer) == 2 and own.isdisjoint(outer), "run the tests with scripts/test deploy"
    FOLDER.chmod(0o755)
    # No program reads the settings or credentials of the user.
    for name in [it for it in os.environ if it.startswith(("AWS_", "HELM_", "XDG_", "COMPOSE_"))]:
        del os.environ[name]
    os.environ.update(HOME=str(FOLDER), AWS_EC2_METADATA_DISABLED="true", NO_PROXY="*")
    # A kubelet would write these values to the kernel, which no namespace separates.
    for name, value in {
        "vm/overcommit_memory": 1,
        "vm/panic_on_oom": 0,
        "kernel/panic": 10,
        "kernel/panic_on_oops": 1,
        "kernel/keys/root_maxkeys": 1_000_000,
        "kernel/keys/root_maxbytes": 25_000_000,
    }.items():
        if Path("/proc/sys", name).exists():
            cover(f"/proc/sys/{name}", f"{value}\n")
    cover("/etc/resolv.conf", f"nameserver {HOST}\nsearch cluster.local\noptions ndots:5\n")
    sh(f"""
        mount --no-mtab -t tmpfs tmpfs /run
        mount --no-mtab -t tmpfs tmpfs /dev/shm
        ip link set lo up
        ip link add bridge0 address 02:00:0a:58:00:01 type bridge
        ip address add {HOST}/16 dev bridge0
        ip link set bridge0 up
        ip route add default dev bridge0
        echo 1 > /proc/sys/net/ipv4/ip_forward""")


def cover(path, text):
    """Gives a file another content in these namespaces."""
    (source := FOLDER / path.replace("/", "-")).write_text(text)
    sh(f"mount --no-mtab --bind {source} {path}")


def sh(script, **options):
    """Runs commands that must succeed, and returns their output."""
    command = ["bash", "-eo", "pipefail", "-c", script]
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=PATIENCE, check=False, **options
    )
    assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
    return done.stdout


def succeeds(script):
    done = subprocess.run(["bash", "-ec", script], capture_output=True, check=False)
    return done.returncode == 0


def start(name, script):
    """Starts a server that ends with the namespaces, unless the caller ends it."""
    with (FOLDER / f"{name}.log").open("a") as log:
        command = ["bash", "-ec", script]
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def print_logs():
    for path in sorted(FOLDER.glob("*.log")):
        lines = path.read_text(errors="replace").splitlines()[-6:]
        print(f"--- {path.stem}", *(line[:400] for line in lines), sep="\n")


def wait_for(what, probe):
    """Returns the first true value of `probe`, and fails after PATIENCE."""
    deadline = time.monotonic() + PATIENCE
    while not (value := probe()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.25)
    return value
