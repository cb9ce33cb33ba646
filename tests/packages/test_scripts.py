"""Runs scripts/test and scripts/release in a copy of the source. What they call is replaced."""

import json
import os
import re
import shutil
import subprocess

import pytest

from machine import REPOSITORY


class Copy:
    def __init__(self, folder):
        self.root = folder / "source"
        self.environment = {**os.environ, "CARGO_TARGET_DIR": str(folder / "target")}
        ignored = shutil.ignore_patterns(
            ".git", "target", "dist", "node_modules", "*venv", "ferry-data"
        )
        shutil.copytree(REPOSITORY, self.root, ignore=ignored)

    def read(self, path):
        return (self.root / path).read_text()

    def replace(self, path, script):
        (self.root / path).write_text(f"#!/bin/bash\n{script}\n")

    def run(self, command, status=0):
        options = {"cwd": self.root, "env": self.environment, "capture_output": True, "text": True}
        ended = subprocess.run(command, shell=True, **options)
        assert ended.returncode == status, ended.stdout + ended.stderr
        return ended.stdout + ended.stderr

    def commit(self):
        self.run("git init && git add -A && git -c user.name=t -c user.email=t@t commit -m t")
        return self.run("git rev-parse --short=8 HEAD").strip()


@pytest.fixture
def copy(tmp_path):
    return Copy(tmp_path)


def test_all_suites_run_despite_a_failure_and_are_summed_up(copy):
    runners = dict(re.findall(r"(?m)^ +([a-z]+) +(\S+/\S+)", copy.run("scripts/test --list")))
    found = [*copy.root.glob("tests/*/run"), *copy.root.glob("crates/*/tests/run")]
    assert {str(path.relative_to(copy.root)) for path in found} <= set(runners.values())
    copy.replace("scripts/lib/suite", "use_ferry() { :; }; prepare_all_suites() { :; }")
    for name, runner in runners.items():
        copy.replace(runner, f'echo ran {name} "$@"')
    copy.replace(runners["cluster"], "echo ran cluster; exit 3")
    copy.replace(runners["chaos"], "echo SKIPPED it needs root")

    output = copy.run("scripts/test all --except quick", status=1)
    ran = set(re.findall(r"(?m)^ran (\w+)", output))
    assert runners.keys() - ran == {"quick", "chaos", "planted", "cross", "soak"}
    for row in [
        "cluster T T FAILED",
        "chaos T T skipped skipped: it needs root",
        "monitoring T T passed",
    ]:
        assert row in re.sub(r"\d+:\d\d", "T", " ".join(output.split()))
    assert copy.run("scripts/test python -k 'a b'") == "ran python -k a b\n"
    ran = re.findall(r"(?m)^ran (\w+)", copy.run("scripts/test faults"))
    assert sorted(ran) == ["disks", "failover", "sim"]
    assert "--list" in copy.run("scripts/test pyhton", status=2)


def test_only_the_option_leaves_out_repetitions(copy):
    copy.replace("scripts/lib/suite", "use_ferry() { :; }")
    copy.replace("tests/nginx/run", 'echo "once=$FERRY_TEST_ONCE."')
    assert "once=1." in copy.run("scripts/test --once nginx")
    assert "once=." in copy.run("FERRY_TEST_ONCE=1 scripts/test nginx")


def test_a_release_is_listed_and_the_source_gets_the_next_version(copy):
    version = re.search(r'(?m)^version = "(.*)"', copy.read("Cargo.toml"))[1]
    name = f"ferry-{version}-linux-$(uname -m).tar.gz"
    pack = f"mkdir -p dist/a/bin; cd dist; cp /bin/$PROVE a/bin/ferry; tar czf {name} a"
    copy.replace("scripts/package", pack)
    copy.replace("scripts/test", '[ "$*" = all ] && ${SUITES:-true}')
    copy.replace("tests/packages/run", "true")
    copy.replace("tests/cross/run", "true")
    copy.replace("tests/releases/record", 'mkdir "$1"; touch "$1/names.txt"')
    (copy.root / "docs/changelog.md").write_text(f"## {version}\n\n- A change.\n")
    commit = copy.commit()

    assert "must be above" in copy.run(f"scripts/release {version}", status=1)
    copy.run("SUITES=false PROVE=true scripts/release 90.0.0", status=1)
    copy.run("PROVE=false scripts/release 90.0.0", status=1)
    copy.run("PROVE=true scripts/release 90.0.0 --quick")
    copy.run("PROVE=true scripts/release 90.0.0")
    assert re.search(
        rf"-:\|\n\| {version} \| [\d-]+ \| `{commit}` \| \d+ \|", copy.read("docs/releases.md")
    )
    releases = copy.root / "tests/releases"
    assert [it.parent.name for it in releases.glob("*/names.txt")] == [commit]
    assert not [*releases.glob("*/typescript.txt"), *releases.glob("*/libraries.txt")]
    assert (releases / "0da5c6b0/data.tar.gz").exists()
    assert f"mod release_{commit};" in copy.read("crates/client/tests/releases/main.rs")
    places = copy.read("tests/releases/versions.txt").splitlines()[1:]
    for place in [*places, 'Cargo.lock "ferry-cli"\nversion = "']:
        path, before = place.split(" ", 1)
        assert f'{before}90.0.0"' in copy.read(path)

    assert "commit or remove" in copy.run("scripts/release 91.0.0", status=1)
    copy.commit()
    assert "describe 90.0.0" in copy.run("scripts/release 91.0.0", status=1)


def test_plain_cargo_shares_the_build_of_the_scripts():
    def compiled(command):
        messages = subprocess.check_output(["bash", "-c", command], cwd=REPOSITORY).splitlines()
        artifacts = [it for it in map(json.loads, messages) if it["reason"] == "compiler-artifact"]
        return {it["filenames"][0] for it in artifacts}

    of_scripts = compiled(". scripts/lib/setup; build dev --message-format=json")
    assert len(of_scripts) > 100
    for command in ["build --bin ferry", "test --no-run --bin ferry --test quick"]:
        plain = compiled(f"cargo {command} --message-format=json")
        assert [it for it in of_scripts - plain if it.endswith(".rlib")] == []
