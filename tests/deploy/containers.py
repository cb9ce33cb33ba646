"""A stand-in for a container engine, made of namespaces.

    pod = engine.attach("10.88.0.5")
    engine.set_names({"node-1": [pod.address]})
    node = engine.start(["serve"], network=pod, mounts=[Mount(engine.volume(), "/var/lib/ferry")])
    engine.run(["cluster"], env={"FERRY_SERVER": "http://node-1:7101"})
    assert node.stop() == 0, node.logs()

The test itself is on the bridge at GATEWAY, so it can call each container. There are no cgroups
and no filter for system calls.
"""

import contextlib
import itertools
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

from image import Image

GATEWAY = "10.88.0.1"
"""Address of the test in the network 10.88.0.0/16. The engine itself assigns 10.88.255.x."""

PATIENCE = 60.0
"""Seconds after which a test gives up waiting."""

T = TypeVar("T")
_numbers = itertools.count(1)


def is_isolated() -> bool:
    """Returns true in the network and mount namespaces that scripts/test deploy creates."""
    outer = os.environ.get("FERRY_OUTER_NAMESPACES", "").split()
    own = {str(Path(f"/proc/self/ns/{kind}").readlink()) for kind in ["net", "mnt"]}
    return len(outer) == 2 and own.isdisjoint(outer)


def create_bridge() -> None:
    """Prepares the namespaces of the tests, once."""
    assert is_isolated(), "run the tests with scripts/test deploy"
    subprocess.run(["mount", "--no-mtab", "-t", "tmpfs", "tmpfs", "/run"], check=True)
    _ip(
        "link set lo up",
        "link add bridge0 address 02:00:0a:58:00:01 type bridge",
        f"address add {GATEWAY}/16 dev bridge0",
        "link set bridge0 up",
    )


def wait_for(what: str, probe: Callable[[], T | None]) -> T:
    """Returns the first true value of `probe`, and fails after PATIENCE."""
    deadline = time.monotonic() + PATIENCE
    while not (value := probe()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.05)
    return value


def _ip(*commands: str, namespace: str | None = None) -> None:
    where = ["-netns", namespace] if namespace else []
    subprocess.run(["ip", *where, "-batch", "-"], input="\n".join(commands), text=True, check=True)


@dataclass(frozen=True)
class Mount:
    """A file or folder of the test that appears at `target` in a container."""

    source: Path
    target: str
    read_only: bool = False


class Network:
    """A network namespace on the bridge. Like that of a pod, it outlives its containers."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.name = f"net{next(_numbers)}"
        self.is_attached = True
        # An address always has the same MAC address, so ARP caches stay valid when it is reused.
        mac = "02:00:" + ":".join(f"{int(part):02x}" for part in address.split("."))
        _ip(
            f"netns add {self.name}",
            f"link add {self.name} type veth peer name eth0 address {mac} netns {self.name}",
            f"link set {self.name} master bridge0 up",
        )
        inside = ["link set lo up", f"address add {address}/16 dev eth0", "link set eth0 up"]
        _ip(*inside, namespace=self.name)

    def detach(self) -> None:
        """Removes the address. Packets to it get no answer from then on."""
        if self.is_attached:
            self.is_attached = False
            _ip(f"link delete {self.name}", f"netns delete {self.name}")


class Container:
    """A process with PID 1 in its namespace. `pid` is its id for the test."""

    def __init__(self, spec: dict[str, Any], folder: Path, stdin: bytes, stop_signal: str) -> None:
        self.name = f"{spec['hostname']}: {' '.join(spec['command'])}"
        self._folder = folder
        self._stop_signal = signal.Signals[stop_signal]
        (folder / "stdin").write_bytes(stdin)
        reader, writer = os.pipe()
        launch = [sys.executable, "-IS", str(Path(__file__).with_name("launch.py"))]
        with (
            (folder / "stdin").open("rb") as source,
            (folder / "stdout").open("wb") as out,
            (folder / "stderr").open("wb") as err,
        ):
            self._process = subprocess.Popen(
                [*launch, json.dumps(spec | {"pid_pipe": writer})],
                stdin=source,
                stdout=out,
                stderr=err,
                pass_fds=[writer],
            )
        os.close(writer)
        with os.fdopen(reader) as pipe:
            pid = pipe.read()
        assert pid, self.logs()
        self.pid = int(pid)

    def exit_code(self) -> int | None:
        """Returns None while the container runs, and 128 + N if signal N ended it."""
        return self._process.poll()

    def wait(self, timeout: float = PATIENCE) -> int:
        """Returns the exit code, or raises `subprocess.TimeoutExpired`."""
        return self._process.wait(timeout)

    def signal(self, number: int) -> None:
        """Sends a signal to PID 1, unless the container has ended."""
        if self.exit_code() is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def stop(self, grace: float = PATIENCE) -> int:
        """Sends the stop signal, and SIGKILL after `grace` seconds. Returns the exit code."""
        self.signal(self._stop_signal)
        try:
            return self.wait(grace)
        except subprocess.TimeoutExpired:
            return self.kill()

    def kill(self) -> int:
        """Ends all processes of the container, and returns the exit code."""
        self.signal(signal.SIGKILL)
        return self.wait()

    def stdout(self) -> bytes:
        """Returns the output so far."""
        return (self._folder / "stdout").read_bytes()

    def logs(self) -> str:
        """Returns the text that the container has written to stderr so far."""
        return (self._folder / "stderr").read_text(errors="replace")


class Engine:
    """Runs containers of one image, and removes them in `close`."""

    def __init__(self, image: Image, folder: Path) -> None:
        assert is_isolated(), "run the tests with scripts/test deploy"
        self.image = image
        self.containers: list[Container] = []
        self._folder = folder
        self._networks: list[Network] = []
        self._client_network: Network | None = None
        self._shares_names = False
        self._hosts = folder / "hosts"
        self._resolver = folder / "resolv.conf"
        # No name server listens there, so unknown names fail at once.
        self._resolver.write_text("nameserver 127.0.0.1\n")
        self._hosts.touch()
        for file in [self._resolver, self._hosts]:
            file.chmod(0o644)
        self.set_names({})

    def attach(self, address: str | None = None) -> Network:
        """Creates a network namespace with an address in 10.88.0.0/16."""
        self._networks.append(Network(address or f"10.88.255.{len(self._networks) + 1}"))
        return self._networks[-1]

    def set_names(self, names: Mapping[str, Sequence[str]]) -> None:
        """Replaces the addresses of all host names, also in running containers."""
        lines = [f"{address} {name}\n" for name in names for address in names[name]]
        text = "".join(["127.0.0.1 localhost\n", *lines])
        # One write without truncation, so that no reader finds the file empty.
        with self._hosts.open("r+b", buffering=0) as file:
            file.write(text.encode().ljust(self._hosts.stat().st_size, b"\n"))

    def share_names(self) -> None:
        """Makes the names of `set_names` resolve in the test and its child processes too."""
        if not self._shares_names:
            subprocess.run(["mount", "--bind", self._hosts, "/etc/hosts"], check=True)
            self._shares_names = True

    def volume(self, like: str | None = "/var/lib/ferry") -> Path:
        """Creates an empty folder.

        It has the owner and mode of the image's folder `like`, as a volume of Docker does. Without
        such a folder it belongs to root, as a volume of Kubernetes does.
        """
        folder = self._new_folder("volume")
        folder.chmod(0o755)
        if like and (model := self.image.root / like.lstrip("/")).is_dir():
            os.chown(folder, model.stat().st_uid, model.stat().st_gid)
            folder.chmod(model.stat().st_mode)
        return folder

    def start(
        self,
        args: Sequence[str] | None = None,
        *,
        entrypoint: Sequence[str] | None = None,
        env: Mapping[str, str] | None = None,
        mounts: Sequence[Mount] = (),
        network: Network | None = None,
        hostname: str = "container",
        user: str | None = None,
        groups: Sequence[int] = (),
        read_only: bool = True,
        open_files: int | None = None,
        stdin: bytes = b"",
    ) -> Container:
        """Starts a container. `entrypoint` and `args` are `command` and `args` in Kubernetes.

        `user` is "UID" or "UID:GID". Without `network`, the container has no network at all.
        """
        image = self.image
        if entrypoint is None:
            command = [*image.entrypoint, *(image.cmd if args is None else args)]
        else:
            command = [*entrypoint, *(args or [])]
        folder = self._new_folder("container")
        (folder / "layer").mkdir()
        (folder / "hostname").write_text(f"{hostname}\n")
        by_target = {
            "/etc/hosts": Mount(self._hosts, "/etc/hosts", read_only=True),
            "/etc/resolv.conf": Mount(self._resolver, "/etc/resolv.conf", read_only=True),
            "/etc/hostname": Mount(folder / "hostname", "/etc/hostname", read_only=True),
        } | {mount.target: mount for mount in mounts}
        for target in set(image.volumes) - set(by_target):
            by_target[target] = Mount(self.volume(target), target)
        uid, _, gid = (user or image.user).partition(":")
        spec = {
            "command": command,
            "env": {"HOSTNAME": hostname, "HOME": self._home(uid), **image.env, **(env or {})},
            "root": str(image.root),
            "layer": str(folder / "layer"),
            "workdir": image.workdir,
            "mounts": [(str(m.source), t, m.read_only) for t, m in sorted(by_target.items())],
            "network": network and f"/run/netns/{network.name}",
            "hostname": hostname,
            "uid": int(uid),
            "gid": int(gid or 0),
            "groups": list(groups),
            "read_only": read_only,
            "open_files": open_files,
        }
        self.containers.append(Container(spec, folder, stdin, image.stop_signal))
        return self.containers[-1]

    def run(self, args: Sequence[str] | None = None, **options: Any) -> str:
        """Runs a container on the bridge until it succeeds, and returns its output.

        Takes the options of `start`.
        """
        if "network" not in options:
            options["network"] = self._client_network = self._client_network or self.attach()
        container = self.start(args, **options)
        assert container.wait() == 0, f"{container.name}\n{container.logs()}"
        return container.stdout().decode()

    def close(self) -> None:
        """Kills all containers, and prints their logs, which pytest shows after a failure."""
        for container in self.containers:
            container.kill()
            if logs := container.logs():
                print(f"--- {container.name}\n{logs[-4000:]}")
        for network in self._networks:
            network.detach()
        if self._shares_names:
            subprocess.run(["umount", "/etc/hosts"], check=True)

    def _home(self, uid: str) -> str:
        users = [line.split(":") for line in (self.image.root / "etc/passwd").read_text().split()]
        return next((user[5] for user in users if user[2] == uid), "/")

    def _new_folder(self, kind: str) -> Path:
        folder = self._folder / f"{kind}-{next(_numbers)}"
        folder.mkdir()
        return folder
