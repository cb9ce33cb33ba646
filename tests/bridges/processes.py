"""Processes whose output can be read while they run."""

import os
import socket
import subprocess
import sys
import tempfile

from cluster import TIMEOUT, wait_until

SEEDS = range(*map(int, os.environ.get("FERRY_SEEDS", "0..2").split("..")))
# The size of the drills. Their full size is a repetition.
TASKS = 4_000 if "FERRY_TEST_ONCE" in os.environ else 10_000
# A part of each password and token that must not be printed.
PRIVATE = "n0t4logs"


class Process(subprocess.Popen):
    """A process that is killed at the end of its `with` block."""

    def __init__(self, *command, **variables):
        self.files = [tempfile.TemporaryFile("a+b") for _ in range(2)]  # noqa: SIM115
        environment = os.environ | {name: str(value) for name, value in variables.items()}
        super().__init__(
            list(map(str, command)), env=environment, stdout=self.files[0], stderr=self.files[1]
        )

    def read(self, stream):
        return os.pread(self.files[stream].fileno(), 1 << 24, 0).decode(errors="replace")

    @property
    def output(self):
        return self.read(0)

    @property
    def messages(self):
        return self.read(1)

    def until_printed(self, text):
        wait_until(lambda: text in self.messages, f"the process prints {text!r}")

    def until_listening(self, port):
        def listens():
            assert self.poll() is None, self.messages
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        wait_until(listens, f"a server listens on {port}")
        return self

    def succeeds(self, timeout=TIMEOUT):
        assert self.wait(timeout) == 0, self.messages
        assert PRIVATE not in self.output + self.messages
        return self

    def stop(self):
        self.terminate()
        return self.succeeds()

    def refusal(self):
        """Returns the only line of a command that fails, apart from a hint at the help."""
        assert self.wait(TIMEOUT) in (1, 2), self.messages
        assert PRIVATE not in self.output + self.messages, self.messages
        line = self.messages.removesuffix("\nFor more information, try '--help'.\n")
        assert len(line.splitlines()) == 1, line
        return line

    def __exit__(self, *_):
        self.kill()
        self.wait()
        print(self.messages[-2000:], end="", file=sys.stderr)
        for file in self.files:
            file.close()
