"""Runs the examples of the pages on `App`."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from workers import worker

PAGES = Path(__file__).parent.parent / "docs"
GUIDES = [f"../../../docs/guides/{it}.md" for it in ("durable-steps", "watch")]


def write_examples(page: str, folder: Path) -> None:
    """Appends each example to the file in its first line, or else to `main.py`."""
    for example in re.findall(r"```python\n(.*?)```", (PAGES / page).read_text(), re.DOTALL):
        named = re.match(r"# (\w+\.py)\n", example)
        with (folder / (named[1] if named else "main.py")).open("a") as file:
            file.write(f"{example}\n\n")


@pytest.mark.parametrize(
    "page", ["../README.md", "app.md", "many-jobs.md", "workflows.md", "durable-steps.md", *GUIDES]
)
def test_examples_with_a_worker(ferry_node, tmp_path, page):
    write_examples(page, tmp_path)
    with worker(tmp_path, app="tasks", cwd=tmp_path) as process:
        subprocess.run([sys.executable, "main.py"], cwd=tmp_path, check=True, timeout=60)
    assert "WARNING" not in process.log


def test_examples_of_tests(tmp_path):
    write_examples("testing.md", tmp_path)
    command = [sys.executable, "-m", "pytest", "--quiet"]
    assert "2 passed" in subprocess.check_output(command, cwd=tmp_path, text=True, timeout=60)
