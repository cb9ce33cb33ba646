"""Runs the examples of the Rust guide in a project that depends on Ferry through git."""

import os
import re
import shutil
import subprocess
from pathlib import Path

from cluster import Cluster

ROOT = Path(__file__).resolve().parents[2]
GUIDE = (ROOT / "docs/guides/rust.md").read_text()


def blocks(language):
    return re.findall(rf"(?ms)^```{language}\n(.*?)^```$", GUIDE)


def test_the_examples_run_from_a_git_dependency(tmp_path):
    # The example with axum has a fixed port, so only its doctest compiles it.
    first, _, workflow, capture = blocks("rust,no_run")
    assert len(first.splitlines()) <= 25
    project, clone = tmp_path / "guide", tmp_path / "ferry"
    # Cargo cannot fetch from a shallow checkout.
    shutil.copytree(ROOT, clone, ignore=shutil.ignore_patterns(".*", "target", "node_modules"))
    for step in ("init -q", "add .", "-c user.name=test -c user.email=test commit -qm Ferry"):
        subprocess.run(["git", *step.split()], cwd=clone, check=True)
    (project / "src").mkdir(parents=True)
    dependencies = blocks("toml")[0].replace("/path/to/ferry", str(clone))
    (project / "Cargo.toml").write_text(
        f'[package]\nname = "guide"\nedition = "2024"\n{dependencies}'
    )
    shutil.copy(ROOT / "Cargo.lock", project)
    with Cluster() as cluster:
        variables = os.environ | {
            "FERRY_SERVER": ",".join(cluster.servers),
            "CARGO_TARGET_DIR": str(tmp_path / "target"),
            "CARGO_PROFILE_DEV_DEBUG": "false",
        }
        for code, output in [(first, "Hello, world!\n"), (workflow, "42\n"), (capture, "5\n")]:
            (project / "src/main.rs").write_text(code)
            run = ["timeout", "900", "cargo", "run", "--quiet"]
            assert subprocess.check_output(run, cwd=project, env=variables, text=True) == output
    assert "rocksdb" not in (project / "Cargo.lock").read_text()
