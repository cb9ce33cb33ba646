"""Checks how the scripts name missing tools. All package managers are replaced."""

import os
import re

import pytest

from host import Host
from machine import REPOSITORY


@pytest.fixture
def host(tmp_path):
    host = Host(tmp_path, "glibc")
    host.fake("sudo")
    return host


@pytest.mark.parametrize(
    ("manager", "advice"),
    [
        ("dnf", "sudo dnf install gcc-c++ jq python3"),
        ("apk", "sudo apk add g++ jq python3"),
        ("pacman", "sudo pacman -S --needed gcc jq python"),
        ("brew", "brew install jq python # and what Debian calls g++"),
        ("zypper", "what Debian calls g++ jq python3-venv"),
    ],
)
def test_missing_tools_are_named_in_one_command(host, manager, advice):
    host.fake(manager)
    host.remove("g++", "python3")
    assert host.run("scripts/demo", status=1) == f"demo: install these packages first: {advice}\n"
    assert host.calls(manager) == host.calls("sudo") == []


def test_a_package_is_named_once_and_with_its_version(host):
    host.fake("brew")
    output = host.run(". scripts/lib/setup; install_advice python3 python3-venv llvm-22")
    assert output == "brew install python llvm@22\n"


def test_only_apt_installs_and_only_if_allowed(host):
    host.fake("dnf")
    command = ". scripts/lib/setup; install_server nginx"
    assert "sudo dnf install nginx" in host.run(command, status=1)
    host.fake("apt-get")
    assert "sudo apt-get install" in host.run(f"FERRY_NO_INSTALL=1; {command}", status=1)
    assert host.calls("sudo") == []
    host.run(command)
    assert any(re.search("apt-get install .* nginx", call) for call in host.calls("sudo"))


def scripts():
    for top in [".ci", "crates", "deploy", "scripts", "tests"]:
        for folder, inner, names in os.walk(REPOSITORY / top):
            inner[:] = [it for it in inner if not re.search("node_modules|venv|cache", it)]
            for name in names:
                if "." not in name or name.endswith(".sh"):
                    yield (REPOSITORY / folder / name).read_text(errors="replace")


def test_the_table_has_every_package_of_every_script():
    table = (REPOSITORY / "scripts/lib/package-names.txt").read_text()
    rows = [line.split() for line in table.splitlines()[1:]]
    assert {len(row) for row in rows} == {5}
    text = re.sub(r'"(\w+)-\$\w+"', r"\1-N", "\n".join(scripts()))
    lists = re.findall(r"\binstall_(?:packages|server|advice)((?: [a-z][\w.+-]*)+)", text)
    lists += [re.sub(r"\S+:", "", it) for it in re.findall(r"(?m)^ *need ([^|&\n]+)", text)]
    for body in re.findall(r"(?ms)^missing_\w*packages\(\).*?^}", text):
        lists += re.findall(r"echo (\S+)", body)
    used = set(" ".join(lists).split())
    assert {"g++", "e2fsprogs", "nginx"} <= used
    assert used - {row[0] for row in rows} == set()
