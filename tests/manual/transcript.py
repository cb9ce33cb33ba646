"""Reads the examples of a page, and runs them in a shell against a cluster.

A `console` block is a transcript. A command begins with `$ `, and continues until it is complete
for bash. The lines after it are its stdout and stderr. There, `...` matches any text within a line,
and a line with only `...` matches any number of lines. A command must succeed, unless the last line
of its output is an error of `ferry`.

A `python` block that begins with a comment such as `# worker.py` is a file for the commands.
Any other block needs a note on the line before it, in the form of `EXEMPTION`.
"""

from __future__ import annotations

import contextlib
import os
import re
import select
import signal
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from cluster import Cluster, binary

COMMAND_TIMEOUT = 45.0
DOCUMENTED_PORT = 7101
BLOCK = re.compile(r"^( *)```([^\n]*)\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)
EXEMPTION = re.compile(r"<!-- Not run by the tests of this page, because .{10,} -->\n\Z")
FILE_NAME = re.compile(r"# (\w+\.py)\n")


@dataclass(frozen=True)
class Block:
    """A fenced block of a page. `line` is the number of its first line of text."""

    language: str
    text: str
    line: int
    is_exempt: bool = False

    @property
    def file_name(self) -> str | None:
        """The name of the file, if the block is one."""
        name = FILE_NAME.match(self.text)
        return name[1] if name and self.language == "python" else None


@dataclass(frozen=True)
class Example:
    """A command with the lines that it must print."""

    command: str
    output: list[str]
    line: int

    def matches(self, actual: str) -> bool:
        """Compares the output. The width of gaps is ignored, because tables adapt their columns."""
        pattern = ""
        for line in map(collapse_spaces, self.output):
            if line == "...":
                pattern += r"(?:.*\n)*"
            else:
                pattern += ".*".join(map(re.escape, line.split("..."))) + r"\n"
        lines = (collapse_spaces(line) + "\n" for line in actual.splitlines())
        return re.fullmatch(pattern, "".join(lines)) is not None

    @property
    def must_fail(self) -> bool:
        """True if the output ends with an error of `ferry`."""
        return bool(self.output) and self.output[-1].startswith("ferry: ")


def collapse_spaces(line: str) -> str:
    """Replaces each run of spaces with one space."""
    return " ".join(line.split())


def read_blocks(page: str) -> list[Block]:
    """Returns the fenced blocks of a page, also those within lists."""
    blocks = []
    for found in BLOCK.finditer(page):
        indent, language, text = found.groups()
        unindented = re.sub(f"(?m)^{indent}", "", text)
        line = page.count("\n", 0, found.start(3)) + 1
        is_exempt = bool(EXEMPTION.search(page, 0, found.start()))
        blocks.append(Block(language, unindented, line, is_exempt))
    return blocks


def read_examples(block: Block) -> list[Example]:
    """Splits a transcript into its commands."""
    lines = block.text.splitlines()
    examples = []
    index = 0
    while index < len(lines):
        number = block.line + index
        assert lines[index].startswith("$ "), f"line {number}: output without a command"
        command = lines[index].removeprefix("$ ")
        index += 1
        while not is_complete(command):
            assert index < len(lines), f"line {number}: the command does not end"
            command += "\n" + lines[index]
            index += 1
        output = []
        while index < len(lines) and not lines[index].startswith("$ "):
            output.append(lines[index])
            index += 1
        examples.append(Example(command, output, number))
    return examples


def is_complete(command: str) -> bool:
    """Returns false if bash would ask for another line."""
    if command.endswith("\\"):
        return False
    # An open here-document is only a warning.
    return not subprocess.run(["bash", "-n"], input=command, text=True, capture_output=True).stderr


class Shell:
    """One bash process, so that variables and background jobs last from command to command.

    Its directory looks like the one in which `ferry dev` was started.
    """

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.cluster = cluster
        self.folder = folder
        self.commands_run = 0
        self.other_ports: dict[int, int] = {}
        (folder / "ferry-data").symlink_to(cluster.folder / "data")
        programs = folder / "bin"
        programs.mkdir()
        (programs / "ferry").symlink_to(Path(binary()).resolve())
        environment = {
            name: value for name, value in os.environ.items() if not name.startswith("FERRY_")
        }
        environment["PATH"] = f"{programs}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        environment["FERRY_SERVER"] = ",".join(cluster.servers)
        environment["no_proxy"] = "localhost,127.0.0.1"
        self.process = subprocess.Popen(
            ["bash"],
            cwd=folder,
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )

    def write_files(self, blocks: list[Block]) -> None:
        """Saves the blocks that are files."""
        for block in blocks:
            if block.file_name:
                (self.folder / block.file_name).write_text(self.with_real_ports(block.text))

    def check(self, block: Block, source: str) -> None:
        """Runs a transcript, and fails at the first command that behaves differently."""
        for example in read_examples(block):
            status, actual = self.run(example.command)
            expected = "\n".join(example.output)
            report = (
                f"{source}:{example.line}\n$ {example.command}\n"
                f"--- expected\n{expected}\n--- actual, with exit code {status}\n{actual}"
            )
            assert status is not None, f"no end after {COMMAND_TIMEOUT} s: {report}"
            assert example.matches(actual), f"wrong output: {report}"
            assert (status != 0) == example.must_fail, f"wrong exit code: {report}"

    def run(self, command: str) -> tuple[int | None, str]:
        """Returns the exit code of a command, or `None` if it hangs, and its output."""
        assert self.process.stdin and self.process.stdout
        self.commands_run += 1
        script = self.folder / f"command-{self.commands_run}.sh"
        output = script.with_suffix(".out")
        script.write_text(self.with_real_ports(command) + "\n")
        self.process.stdin.write(f". '{script}' < /dev/null > '{output}' 2>&1; echo $?\n")
        self.process.stdin.flush()
        has_ended, _, _ = select.select([self.process.stdout], [], [], COMMAND_TIMEOUT)
        status = int(self.process.stdout.readline()) if has_ended else None
        return status, move_ports(output.read_text(), self.cluster.port, DOCUMENTED_PORT)

    def with_real_ports(self, text: str) -> str:
        """Replaces the ports of `ferry dev` with those of the cluster, and the `other_ports`."""
        for documented, real in self.other_ports.items():
            text = re.sub(rf"\b{documented}\b", str(real), text)
        return move_ports(text, DOCUMENTED_PORT, self.cluster.port)

    def close(self) -> None:
        """Kills the shell and its background jobs."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.communicate()


def move_ports(text: str, old_first: int, new_first: int) -> str:
    """Replaces the HTTP ports of three nodes."""
    for node in range(3):
        text = re.sub(rf":{old_first + node}\b", f":{new_first + node}", text)
    return text
