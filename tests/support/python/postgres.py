"""Runs PostgreSQL on loopback: Debian's, or that in the folder `FERRY_POSTGRES_BIN`."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import socket
import subprocess
import tempfile
from pathlib import Path

from cluster import wait_until

# The server refuses to run as root.
USER = "nobody" if os.getuid() == 0 else None
ACCESS = "host all postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n"


def program(name: str) -> Path:
    if folder := os.environ.get("FERRY_POSTGRES_BIN"):
        return Path(folder, name)
    return max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).with_name(name)


def reserve_port() -> tuple[socket.socket, int]:
    """Returns a socket and its port, which refuses connections while no server listens on it."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    return reservation, reservation.getsockname()[1]


class Postgres:
    """A server that runs until the end of its `with` block. Only `postgres` needs no password."""

    def __init__(self, files: dict[str, str] | None = None, **settings: object) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="ferry-postgres-"))
        shutil.chown(self.folder, USER or os.getuid())
        self._reservation, self.port = reserve_port()
        self.url = f"postgresql://postgres@127.0.0.1:{self.port}/postgres"
        options = ["--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8"]
        assert self._spawn("initdb", "--no-locale", *options).wait() == 0
        for name, content in {"pg_hba.conf": ACCESS, **(files or {})}.items():
            self.write(name, content)
        settings = {
            "listen_addresses": "127.0.0.1",
            "port": self.port,
            "unix_socket_directories": "",
            "log_min_messages": "fatal",
        } | settings
        self._options = [f"--{name}={value}" for name, value in settings.items()]
        self.start()

    def _spawn(self, name: str, *arguments: str) -> subprocess.Popen[bytes]:
        command = [program(name), "-D", self.folder, *arguments]
        return subprocess.Popen(command, user=USER, cwd="/", stdout=subprocess.DEVNULL)

    def write(self, name: str, content: str) -> Path:
        """Writes a file that only the user of the server can read."""
        path = self.folder / name
        path.write_text(content)
        path.chmod(0o600)
        shutil.chown(path, USER or os.getuid())
        return path

    def start(self) -> None:
        def is_ready() -> bool:
            # A start fails until the processes of a killed server are gone.
            if self.process.poll() is not None:
                self.process = self._spawn("postgres", *self._options)
            with contextlib.suppress(FileNotFoundError):
                status = (self.folder / "postmaster.pid").read_text().split()
                return status[:1] + status[-1:] == [str(self.process.pid), "ready"]
            return False

        self.process = self._spawn("postgres", *self._options)
        wait_until(is_ready, "PostgreSQL is ready")

    def kill(self) -> None:
        """Sends SIGKILL to all processes of the server."""
        self.process.send_signal(signal.SIGSTOP)
        for child in subprocess.check_output(["pgrep", "-P", str(self.process.pid)]).split():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(child), signal.SIGKILL)
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        """Stops the server at once, without a checkpoint."""
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait()

    def __enter__(self) -> Postgres:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self._reservation.close()
        shutil.rmtree(self.folder)
