"""Plays deploy/compose.yaml and the commands of `docker compose` that the manual uses."""

import contextlib
import os
import re
import shlex
import signal
import socket
import subprocess
import threading
from pathlib import Path
from typing import Any

import yaml

from containers import PATIENCE, Container, Engine, Mount, wait_for
from image import REPOSITORY

PLAYED = {
    *("command", "depends_on", "entrypoint", "environment", "healthcheck", "ports", "profiles"),
    *("read_only", "stop_grace_period", "tmpfs", "ulimits", "volumes"),
}
# Containers of the engine never have capabilities, and cannot gain privileges.
NOT_PLAYED = {"build", "cap_drop", "image", "init", "pull_policy", "restart", "security_opt"}


def read_file() -> dict[str, Any]:
    """Returns the content of the Compose file."""
    return yaml.safe_load((REPOSITORY / "deploy/compose.yaml").read_text())


def _words(command: str | list[str] | None) -> list[str] | None:
    return shlex.split(command) if isinstance(command, str) else command


class PublishedPort:
    """Forwards the connections to a port of the test to a container."""

    def __init__(self, outside: tuple[str, int], inside: tuple[str, int]) -> None:
        self._listener = socket.create_server(outside)
        threading.Thread(target=self._accept, args=[inside], daemon=True).start()

    def close(self) -> None:
        """Stops accepting connections."""
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self, inside: tuple[str, int]) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=[client, inside], daemon=True).start()

    def _serve(self, client: socket.socket, inside: tuple[str, int]) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(inside) as server:
            threading.Thread(target=self._copy, args=[client, server], daemon=True).start()
            self._copy(server, client)

    @staticmethod
    def _copy(source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)


class Compose:
    """The project `deploy`. Commands on the host run in `home`."""

    def __init__(self, engine: Engine, home: Path) -> None:
        self.services: dict[str, Any] = read_file()["services"]
        self.running: dict[str, Container] = {}
        self.volumes: dict[str, Path] = {}
        self._engine = engine
        self._home = home
        self._networks = {name: engine.attach() for name in self.services}
        self._ports: list[PublishedPort] = []
        for name, service in self.services.items():
            assert set(service) <= PLAYED | NOT_PLAYED, f"{name} has a key that is not played"
            for host, outside, inside in (port.split(":") for port in service.get("ports", [])):
                target = (self._networks[name].address, int(inside))
                self._ports.append(PublishedPort((host, int(outside)), target))

    def close(self) -> None:
        """Frees the published ports."""
        for port in self._ports:
            port.close()

    def play(self, script: str) -> str:
        """Runs lines of a shell, and returns the output of the last. Each must succeed."""
        settings, output = "", b""
        for line in re.split(r"\n| && ", script):
            words = shlex.split(line, comments=True)
            match words:
                case [] | ["cd", "deploy"]:
                    pass
                case ["export" | "umask", *_]:
                    settings += f"{line}\n"
                case ["docker", *arguments, ">", file]:
                    self._shell(f"{settings}cat > {file}", self._docker(arguments))
                case ["docker", *arguments, "<", file]:
                    output = self._docker(arguments, self._shell(f"cat {file}"))
                case ["docker", *arguments]:
                    output = self._docker(arguments)
                case _:
                    output = self._shell(settings + line)
        return output.decode()

    def is_healthy(self, name: str) -> bool:
        """Runs the health check of a service once."""
        check = ["/bin/sh", "-c", self.services[name]["healthcheck"]["test"]]
        return self._engine.start(entrypoint=check, network=self._networks[name]).wait() == 0

    def _shell(self, script: str, stdin: bytes = b"") -> bytes:
        ferry = shlex.quote(str(Path(os.environ["FERRY_BIN"]).resolve()))
        return subprocess.run(
            ["bash", "-ec", f'ferry() {{ {ferry} "$@"; }}\n{script}'],
            cwd=self._home,
            env={"HOME": str(self._home), "PATH": os.environ["PATH"]},
            input=stdin,
            stdout=subprocess.PIPE,
            timeout=PATIENCE,
            check=True,
        ).stdout

    def _docker(self, words: list[str], stdin: bytes = b"") -> bytes:
        match words:
            case ["compose", "up", *rest]:
                assert {it for it in rest if it[0] == "-"} <= {"--build", "--detach", "--wait"}
                self._up([it for it in rest if it[0] != "-"], wait="--wait" in rest)
            case ["compose", "down"]:
                self._down()
            case ["compose", "run", "--rm", "-T", *rest] | ["compose", "run", "--rm", *rest]:
                return self._run(rest, stdin)
            case ["compose", "exec", name, "kill", "-HUP", "1"]:
                assert (self._engine.image.root / "usr/bin/kill").is_symlink()
                self.running[name].signal(signal.SIGHUP)
            case ["volume", "rm", *names]:
                assert not self.running
                for name in names:
                    del self.volumes[name]
            case _:
                raise NotImplementedError(f"docker {shlex.join(words)}")
        return b""

    def _up(self, names: list[str], wait: bool) -> None:
        always = [name for name, service in self.services.items() if "profiles" not in service]
        finished = self._run_dependencies(names or always)
        for name in names or always:
            if name not in finished and name not in self.running:
                self.running[name] = self._start(name)
        # Like Docker, resolves only the names of running containers.
        self._engine.set_names({name: [self._networks[name].address] for name in self.running})
        for name in self.running if wait else []:
            wait_for(f"the health of {name}", lambda name=name: self.is_healthy(name))

    def _down(self) -> None:
        for container in self.running.values():
            container.signal(signal.Signals[self._engine.image.stop_signal])
        for name, container in self.running.items():
            grace = int(self.services[name].get("stop_grace_period", "10s").removesuffix("s"))
            assert container.wait(grace) == 0, container.logs()
        self.running.clear()
        self._engine.set_names({})

    def _run(self, words: list[str], stdin: bytes = b"") -> bytes:
        changes: dict[str, Any] = {}
        if words[0] == "--entrypoint":
            changes, words = {"entrypoint": words[1], "command": []}, words[2:]
        name, *command = words
        self._run_dependencies([name])
        container = self._start(name, changes | ({"command": command} if command else {}), stdin)
        assert container.wait() == 0, f"{container.name}\n{container.logs()}"
        return container.stdout()

    def _run_dependencies(self, names: list[str]) -> set[str]:
        needed = {k: v for n in names for k, v in self.services[n].get("depends_on", {}).items()}
        for name, dependency in needed.items():
            assert dependency == {"condition": "service_completed_successfully"}
            self._run([name])
        return set(needed)

    def _start(
        self, name: str, changes: dict[str, Any] | None = None, stdin: bytes = b""
    ) -> Container:
        service = self.services[name] | (changes or {})
        temporary = [Mount(self._engine.volume(path), path) for path in service.get("tmpfs", [])]
        return self._engine.start(
            _words(service.get("command")),
            entrypoint=_words(service.get("entrypoint")),
            env=service.get("environment"),
            mounts=[*map(self._mount, service["volumes"]), *temporary],
            network=self._networks[name],
            read_only=service.get("read_only", False),
            open_files=service.get("ulimits", {}).get("nofile"),
            stdin=stdin,
        )

    def _mount(self, volume: str | dict[str, Any]) -> Mount:
        if isinstance(volume, str):
            volume = dict(zip(["source", "target"], volume.split(":"), strict=True))
        name = f"deploy_{volume['source']}"
        if name not in self.volumes:
            self.volumes[name] = self._engine.volume(like=volume["target"])
        source = self.volumes[name] / volume.get("volume", {}).get("subpath", "")
        return Mount(source, volume["target"], volume.get("read_only", False))
