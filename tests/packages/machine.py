"""Boots a copy of a clean Debian with systemd, in namespaces of its own and without a network."""

import contextlib
import re
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
TIMEOUT = 120


def until(what: str, is_true: Callable[[], object]) -> None:
    """Waits for a condition."""
    end = time.monotonic() + TIMEOUT
    while not is_true():
        assert time.monotonic() < end, f"timed out while waiting for {what}"
        time.sleep(0.05)


def commands(page: str, heading: str, language: str = "sh") -> str:
    """Returns the first block in a language under a heading of the manual."""
    text = (REPOSITORY / "docs/operate" / page).read_text()
    found = re.search(rf"(?s)# {heading}\n.*?```{language}\n(.*?)```", text)
    assert found, heading
    return found[1]


class Machine:
    """Runs until `close`. The packages are in `/dist`, where commands start."""

    def __init__(self, clean: Path, packages: Path, root: Path) -> None:
        self.root = root
        self._init = ""
        subprocess.run(["cp", "--archive", clean, root], check=True)
        shutil.copytree(packages, root / "dist")
        options = ["--quiet", "--boot", "--private-network", "--register=no", "--console=pipe"]
        if not Path("/run/systemd/system").exists():
            options.append("--keep-unit")
        self._process = subprocess.Popen(
            ["systemd-nspawn", "--directory", root, "--link-journal=no", *options],
            stdin=subprocess.DEVNULL,
        )

    def wait_for_boot(self) -> None:
        """Returns when systemd has started all units."""
        until("systemd", self._find_init)
        # On a busy host, a unit of Debian can miss its time limit. Tests check their own units.
        state = "systemctl is-system-running --wait"
        until("the boot", lambda: self._run(state).stdout.strip() in ["running", "degraded"])

    def run(self, script: str) -> str:
        """Runs shell commands as root. Returns their output and messages, or fails."""
        done = self._run(script)
        assert done.returncode == 0, f"{script}\n{done.stdout}"
        return done.stdout.strip()

    def succeeds(self, script: str) -> bool:
        """Runs shell commands as root, and returns true if none fails."""
        return self._run(script).returncode == 0

    @property
    def in_network(self) -> list[str]:
        """The prefix that gives a program of the host the loopback interface of the machine."""
        return ["nsenter", "--target", self._init, "--net"]

    def close(self) -> None:
        """Shuts the machine down, and deletes its files."""
        self._process.terminate()
        self._process.wait(TIMEOUT)
        shutil.rmtree(self.root)

    def _find_init(self) -> bool:
        assert self._process.poll() is None, "systemd-nspawn has failed"
        pid = self._process.pid
        for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            # The first child only sets the machine up, and has its files too before it ends.
            with contextlib.suppress(OSError):
                if Path(f"/proc/{child}/comm").read_text() == "systemd\n":
                    self._init = child
        return bool(self._init)

    def _run(self, script: str) -> subprocess.CompletedProcess[str]:
        enter = ["nsenter", "--target", self._init, "--all", "--root", "--wdns=/dist"]
        return subprocess.run(
            [*enter, "bash", "-e", "-o", "pipefail", "-c", script],
            env={"PATH": PATH, "HOME": "/root", "LANG": "C.UTF-8"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT,
            check=False,
        )
