"""Runs the installation of the README, and the commands of the reference on queues."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from cluster import binary

PACKAGE = Path(__file__).parent.parent


@pytest.mark.usefixtures("ferry_node")
def test_commands() -> None:
    page = (PACKAGE / "../../docs/reference/python-queues.md").read_text()
    commands = re.findall(r"^ferry (.*)", page, re.MULTILINE)
    assert len(commands) == 4
    for command in commands:
        subprocess.run(f'"{binary()}" {command}', shell=True, check=True)


def test_pip_installs_the_package_from_a_git_url(tmp_path: Path) -> None:
    repository, target = tmp_path / "repository", tmp_path / "target"
    shutil.copytree(
        PACKAGE, repository / "crates/client-python", ignore=shutil.ignore_patterns("*cache*")
    )
    (command,) = re.findall(r'`(pip install "git.*?)`', (PACKAGE / "README.md").read_text())
    script = f"""
        git init --quiet && git add .
        git -c user.name=test -c user.email=test@example.org commit --quiet --message test
        FERRY_GIT_URL={repository.as_uri()}
        "{sys.executable}" -m {command} --quiet --no-deps --no-compile --target "{target}"
    """
    subprocess.run(["sh", "-ec", script], cwd=repository, check=True, timeout=120)
    assert (target / "ferry_queue/__init__.py").exists()
