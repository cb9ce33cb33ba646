"""Runs the examples of the pages on queues, executors and the scheduler, and an installation."""

from __future__ import annotations

import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from cluster import Cluster, binary
from ferry_queue import DistributedQueue

PACKAGE = Path(__file__).parent.parent
README = "".join((PACKAGE / f"docs/{page}.md").read_text() for page in ("queues", "scheduler"))
EXAMPLES = re.findall(r"```python\n(.*?)```", README, re.DOTALL)
# Examples that begin with a file name, such as `# worker.py`.
FILES = {example.split("\n")[0][2:]: example for example in EXAMPLES if example.startswith("# ")}
SCRIPTS = [example for example in EXAMPLES if example not in FILES.values()]
OUTPUTS = [
    "sending mail to ada@example.org\n",
    "2.0\n",
    "1024\n[1.0, 2.0, 3.0]\n",
    "hello\n",
    "5040\n",
    "",
]
COMMANDS = re.findall(r"^ferry (?!dev).*", README, re.MULTILINE)


@pytest.fixture
def folder(cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder with the example files of the README. Programs started by a test use its cluster."""
    for name, example in FILES.items():
        (tmp_path / name).write_text(example)
    monkeypatch.setenv("FERRY_SERVER", ",".join(cluster.servers))
    monkeypatch.setenv("PYTHONUNBUFFERED", "1")
    return tmp_path


@pytest.mark.parametrize(("script", "output"), list(zip(SCRIPTS, OUTPUTS, strict=True)))
def test_script(folder: Path, script: str, output: str) -> None:
    command = [sys.executable, "-c", script]
    ended = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=60)
    assert (ended.returncode, ended.stderr, ended.stdout) == (0, "", output)


@pytest.mark.parametrize("worker", ["worker.py", "async_worker.py"])
def test_function_runs_on_a_worker(folder: Path, worker: str) -> None:
    with subprocess.Popen([sys.executable, worker], cwd=folder) as process:
        output = subprocess.check_output([sys.executable, "main.py"], cwd=folder, timeout=60)
        process.send_signal(signal.SIGTERM)
        assert process.wait(30) == 0
    assert output == b"6\n"


def test_consumer_finishes_its_item_on_sigterm(cluster: Cluster, folder: Path) -> None:
    with DistributedQueue("orders", servers=cluster.servers) as orders:
        orders.put({"id": 7})
        command = [sys.executable, "consumer.py"]
        with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, text=True) as consumer:
            assert consumer.stdout is not None
            assert consumer.stdout.readline() == "shipping order 7\n"
            consumer.send_signal(signal.SIGTERM)
            assert consumer.wait(30) == 0
        counts = cluster.get("/v1/queues/orders")["counts"]
        assert counts["succeeded"] == sum(counts.values())


@pytest.mark.usefixtures("folder")
def test_commands() -> None:
    assert len(COMMANDS) == 4
    for command in COMMANDS:
        subprocess.run(f'"{binary()}" {command.removeprefix("ferry ")}', shell=True, check=True)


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
