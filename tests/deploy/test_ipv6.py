"""A node with a host name works with either kind of address."""

import shutil
import subprocess
from pathlib import Path

import pytest

from containers import Engine, Mount
from load import FERRY


@pytest.mark.skipif(not Path("/proc/sys/net/ipv6").exists(), reason="the kernel has no IPv6")
@pytest.mark.parametrize(
    ("address", "switch"),
    [("::1", "bindv6only"), ("127.0.0.1", "bindv6only"), ("127.0.0.1", "conf/all/disable_ipv6")],
)
def test_a_host_name_is_reachable(engine: Engine, address: str, switch: str) -> None:
    network, files = engine.attach(), engine.volume()
    switch_on = ["sh", "-c", f"echo 1 > /proc/sys/net/ipv6/{switch}"]
    subprocess.run(["ip", "netns", "exec", network.name, *switch_on], check=True)
    setup = [FERRY, "setup", "--cluster", "test", "node", "--name", "queue", "--to", files]
    subprocess.run(setup, check=True, capture_output=True)
    for path in files.rglob("*"):
        shutil.chown(path, 10001)
    options = {"network": network, "mounts": [Mount(files, "/etc/ferry")]}
    engine.start(["serve", "--config", "/etc/ferry/node-1/ferry.toml"], **options)
    engine.set_names({"node": [address], "queue": [address]})
    env = {
        "FERRY_SERVER": "https://queue:7101",
        "FERRY_AUTHORITY": "/etc/ferry/client/authority.pem",
        "FERRY_API_KEY_FILE": "/etc/ferry/client/operator.key",
    }
    engine.run(["enqueue", "mail", "hello", "--request-timeout", "50s"], env=env, **options)
