"""Names of the command line, from the help texts.

command ferry tasks show
flag ferry * --json                   a flag of all commands
flag ferry tasks --queue <>           a flag that takes a value
flag ferry -V = --version             a short flag
command ferry bench <> = drain        an allowed value of an argument
setting data_dir
variable FERRY_SERVER
"""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator

from cluster import TIMEOUT

FLAG = re.compile(r" +(?:(-\w), )?(--[\w-]+|-\w)(?:\.\.\.)?( <)?")
# The name of a label in the help is only an example.
VARIABLE = re.compile(r"\bFERRY_LABEL_|\bFERRY_[A-Z0-9_]*[A-Z0-9]\b")
ARGUMENT = re.compile(r"  [<\[][A-Z]")


def names(binary: str) -> set[str]:
    """Returns the lines of all commands, with their flags, settings and variables."""
    lines: set[str] = set()
    flags: dict[str, set[str]] = {}
    for command, text in help_texts(binary, "ferry"):
        lines.add(f"command {command}")
        lines.update(f"variable {name}" for name in VARIABLE.findall(text))
        flags[command] = set()
        for entry in entries(text):
            if ARGUMENT.match(entry):
                lines.update(f"command {command} <> = {value}" for value in values(entry))
            else:
                flags[command].update(flag_names(entry))
    shared = set.intersection(*flags.values())
    lines.update(f"flag ferry * {flag}" for flag in shared)
    for command, own in flags.items():
        lines.update(f"flag {command} {flag}" for flag in own - shared)
    # One table of the server defines the flag, the key in the file and the variable of a setting.
    for flag in flags["ferry serve"] - shared:
        name = flag.split()[0].removeprefix("--").replace("-", "_")
        if name != "config" and flag.startswith("--"):
            lines.update([f"setting {name}", f"variable FERRY_{name.upper()}"])
    return lines


def broken(released: set[str], current: set[str], binary: str) -> set[str]:
    """Returns the released lines that no longer work. A name may be missing from the help."""
    commands = [line[len("command ") :] for line in released if re.match("command [^<]*$", line)]
    lines = set()
    for line in released - current:
        shared = line.startswith("flag ferry * ")
        forms = [line.replace("ferry *", command) for command in commands] if shared else [line]
        if not all(is_listed(form, current) or is_accepted(form, binary) for form in forms):
            lines.add(line)
    return lines


def is_listed(line: str, current: set[str]) -> bool:
    """Returns True if the help shows a name, perhaps as a flag of all commands."""
    return bool({line, re.sub(r"^flag ferry.*?(?= -)", "flag ferry *", line)} & current)


def is_accepted(line: str, binary: str) -> bool:
    """Returns True if the parser knows a command, a long flag or its value. Runs no command."""
    if match := re.fullmatch(r"command ferry((?: [\w-]+)*)", line):
        return run(binary, "help", *match[1].split()).returncode == 0
    match = re.fullmatch(r"flag ferry((?: \w[\w-]*)*) (--[\w-]+)( <>)?(?: = (\S+))?", line)
    if not match or not is_accepted(f"command ferry{match[1]}", binary):
        return False
    flag = f"{match[2]}={match[4]}" if match[4] else match[2]
    # The flag may take the first `--help` as its value.
    ended = run(binary, *match[1].split(), flag, "--help", "--help")
    if match[3]:
        return ended.returncode != 0 and "unexpected argument" not in ended.stderr
    return ended.returncode == 0


def help_texts(binary: str, command: str) -> Iterator[tuple[str, str]]:
    """Yields a command and all commands below it, each with its help."""
    ended = run(binary, "help", *command.split()[1:])
    ended.check_returncode()
    yield command, ended.stdout
    section = ended.stdout.partition("\nCommands:\n")[2].partition("\n\n")[0]
    for entry in re.split(r"\n(?=  \S)", section) if section else []:
        for name in [entry.split()[0], *listed(entry, "alias(?:es)?")]:
            if name != "help":
                yield from help_texts(binary, f"{command} {name}")


def entries(text: str) -> Iterator[str]:
    """Yields the description of each flag and argument in a help text."""
    for section in re.split(r"\n(?=\S)", text):
        title, _, body = section.partition("\n")
        if title.endswith(":") and title not in ("Commands:", "Examples:"):
            for entry in re.split(r"\n(?=  [-<\[]|      --)", body):
                if FLAG.match(entry) or ARGUMENT.match(entry):
                    yield entry


def flag_names(entry: str) -> Iterator[str]:
    """Yields the forms and the allowed values of a flag."""
    match = FLAG.match(entry)
    assert match, "`entries` yields only flags and arguments"
    short, flag, takes_value = match.groups()
    for name in [flag, *listed(entry, "alias(?:es)?")]:
        yield f"{name} <>" if takes_value else name
    if short:
        yield f"{short} = {flag}"
    yield from (f"{flag} = {value}" for value in values(entry))


def values(entry: str) -> list[str]:
    """Returns the allowed values in the short or the long form of the help."""
    long_form = entry.partition("Possible values:")[2]
    return listed(entry, "possible values") + re.findall(r"^ +- ([\w-]+)", long_form, re.MULTILINE)


def listed(entry: str, label: str) -> list[str]:
    """Returns the items of a note such as `[aliases: a, b]`."""
    match = re.search(rf"\[{label}: ([^\]]*)\]", " ".join(entry.split()))
    return match[1].split(", ") if match else []


def run(binary: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Runs `ferry` and captures its output."""
    return subprocess.run(
        [binary, *arguments],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
    )
