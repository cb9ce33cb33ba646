"""Gives a container the PostgreSQL of the host. Needs root."""

import pwd
import subprocess

from postgres import USER, Postgres, program


class PostgresInNetwork(Postgres):
    """Listens on the loopback interface of the namespace that an `nsenter` command names."""

    def __init__(self, nsenter: list[str]) -> None:
        assert USER
        user = pwd.getpwnam(USER)
        self._enter = [*nsenter, f"--setuid={user.pw_uid}", f"--setgid={user.pw_gid}"]
        super().__init__()

    def _spawn(self, name: str, *arguments: str) -> subprocess.Popen[bytes]:
        command = [*self._enter, program(name), "-D", self.folder, *arguments]
        return subprocess.Popen(command, cwd="/", stdout=subprocess.DEVNULL)

    def execute(self, sql: str) -> None:
        subprocess.run([*self._enter, program("psql"), self.url, "-Xqc", sql], cwd="/", check=True)
