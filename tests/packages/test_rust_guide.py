"""Runs the examples of the Rust guide, also in a project that depends on Ferry through git."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from cluster import Cluster

ROOT = Path(__file__).resolve().parents[2]
GUIDE = (ROOT / "docs/guides/rust.md").read_text()


def blocks(language):
    return re.findall(rf"(?ms)^```{language}\n(.*?)^```$", GUIDE)


def examples():
    """Returns each program with its output."""
    # The example with axum has a fixed port, so only its doctest compiles it.
    first, _, workflow, capture = blocks("rust,no_run")
    assert len(first.splitlines()) <= 25
    return [(first, "Hello, world!\n"), (workflow, "42\n"), (capture, "5\n")]


def library_options():
    """Returns the options with which rustc finds the guide's dependencies in the quick build."""
    build = ["bash", "-c", ". scripts/lib/setup; build dev --message-format=json"]
    messages = map(json.loads, subprocess.check_output(build, cwd=ROOT).splitlines())
    # A crate that macros use has a second build without optimisation.
    built = sorted(
        (it["profile"]["opt_level"], it["target"]["name"], it["filenames"][0])
        for it in messages
        if it["reason"] == "compiler-artifact"
    )
    files = {name: Path(file) for _, name, file in built}
    names = re.findall(r"(?m)^(\w+) =", blocks("toml")[0].replace("-", "_"))
    folders = [f"-Ldependency={Path(file).parent}" for _, _, file in built]
    return folders + [f"--extern={name}={files[name]}" for name in names]


def test_the_examples_run(tmp_path):
    program = tmp_path / "guide"
    rustc = ["rustc", "--edition=2024", *library_options(), "-o", program, "-"]
    with Cluster() as cluster:
        variables = {"FERRY_SERVER": ",".join(cluster.servers)}
        for code, output in examples():
            subprocess.run(rustc, input=code, text=True, check=True)
            assert (
                subprocess.check_output([program], env=variables, text=True, timeout=60) == output
            )


@pytest.mark.skipif("FERRY_TEST_ONCE" in os.environ, reason="a repetition")
def test_the_examples_run_from_a_git_dependency(tmp_path):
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
        for code, output in examples():
            (project / "src/main.rs").write_text(code)
            run = ["timeout", "900", "cargo", "run", "--quiet"]
            assert subprocess.check_output(run, cwd=project, env=variables, text=True) == output
    assert "rocksdb" not in (project / "Cargo.lock").read_text()
