"""Runs the scripts of a new user on imitations of macOS and Alpine."""

import fcntl
import re
import shutil
import subprocess

import pytest

from host import COMPILER, Host
from machine import REPOSITORY

PORTABLE_SCRIPTS = [
    *(f"scripts/{name}" for name in ["demo", "install", "test", "lib/lanes", "lib/rustc"]),
    *(f"scripts/lib/{it}" for it in ["cluster", "packages", "rocksdb", "setup", "suite", "system"]),
    "tests/quick/run",
    "tests/releases/names/run",
]
# Each pattern has an example that it must find.
UNPORTABLE = {
    r"\b(mapfile|readarray|coproc|BASHPID|EPOCH[A-Z]+|globstar|lastpipe)\b": "mapfile -t a",
    r"\b(declare|local) -\w*[Aglnu]|wait -n|\[ -v ": "local -A a",
    r"\$\{\w+(,|\^|@[A-Z]|\[-)|&>>|\|&|;&|exec \{": "${a,,}",
    r"[ (](flock|nproc|sha256sum|realpath|objcopy|timeout|tac|setsid|stat|split)[ )]": "$(nproc)",
    r"/proc/|date .*%N": "date +%s%N",
    r"\b(cmp|cp|cut|date|grep|ls|mktemp|mv|rm|sed|sort|tail|wc)( -\w+)* --\w": "cmp --silent",
    r"sed -\w*[iz]|grep -\w*P|xargs -[ad]|date -d|find .* -(printf|executable)": "xargs -d x",
    r"sed [^|]*(\\[|+?sw]|/p \})": r"sed 's/a\|b//'",
    r"paste -\S+ *($|[)|])|wc -l": "$(paste -sd,)",
}
WRAPPER = (
    "CARGO_CRATE_NAME=librocksdb_sys ROCKSDB_LIB_DIR=scripts/lib/rocksdb scripts/lib/rustc rustc"
)
CARGO_TEST = """[[ "$*" = test* && "$*" != *--no-run ]] || exit 0
echo "     Running tests/store.rs (build/ferry-store/1f/out/store-1f)

running 2 tests
test log::appends ... ok
test log::is_direct ... ignored, needs Linux
test result: ok. 1 passed; 0 failed; 1 ignored; finished in 0.10s"
"""


@pytest.fixture
def mac(tmp_path):
    return Host(tmp_path, "macos")


@pytest.mark.parametrize(("pattern", "example"), UNPORTABLE.items())
def test_the_scripts_need_neither_bash_4_nor_gnu(pattern, example):
    assert re.search(pattern, example)
    for script in PORTABLE_SCRIPTS:
        for line in (REPOSITORY / script).read_text().splitlines():
            is_exempt = line.lstrip().startswith("#") or line.endswith("# has a fallback")
            assert is_exempt or not re.search(pattern, f" {line}"), script


def test_the_demo_runs_with_the_tools_of_a_mac(mac):
    # A part of the repository makes fewer tasks.
    for name in ["deploy", "docs", "scripts", "crates/core", "tests/quick"]:
        shutil.copytree(REPOSITORY / name, mac.home / "source" / name)
    for name in ["Cargo.lock", "README.md"]:
        shutil.copy(REPOSITORY / name, mac.home / "source")
    output = mac.run("~/source/scripts/demo")
    assert "no task was lost" in output
    assert "not found" not in output
    assert re.search(r"pause for producers +[1-9]\d* ms", output)


@pytest.mark.parametrize(
    ("delay", "status", "message"),
    [(1, 0, "no task was lost"), (600, 1, "the work has stopped at 0 of")],
)
def test_the_demo_fails_only_if_the_work_stops(mac, delay, status, message):
    source = mac.home / "source"
    shutil.copytree(REPOSITORY / "scripts", source / "scripts")
    shutil.copy(REPOSITORY / "Cargo.lock", source)
    for name in ["README.md", "crates", "deploy", "docs", "tests"]:
        (source / name).touch()
    # With four slots, half of the tasks take longer than the limit.
    for number in range(60):
        (source / f"scripts/{number}").touch()
    mac.fake("cksum", f'[ $# != 1 ] || sleep {delay}; exec {shutil.which("cksum")} "$@"')
    assert message in mac.run("FERRY_DEMO_STALL_SECONDS=8 ~/source/scripts/demo", status)


def test_ferry_is_installed_in_a_relative_folder(mac):
    output = mac.run(f"cd && '{REPOSITORY}/scripts/install' --to './new folder/bin/'")
    assert f"installed {mac.home}/new folder/bin/ferry, ferry " in output


@pytest.mark.parametrize("system", ["macos", "musl"])
def test_the_quick_suite_names_what_it_skips(tmp_path, system):
    host = Host(tmp_path, system)
    host.fake("cargo", CARGO_TEST)
    output = host.run("scripts/test")
    assert re.search(r"store +1 passed in 0.10s", output)
    assert "appends" not in output
    assert set(re.findall(r"skipped: (.*): needs", output)) == {
        "store log::is_direct",
        "the simulator",
        "the laws",
        "the public names of the last release",
        "the README and the tutorial",
    }
    assert all("--exclude ferry-sim" in call for call in host.calls("cargo"))
    host.fake("cargo", CARGO_TEST + "exit 101")
    assert "FAILED" in host.run("scripts/test", status=1)


@pytest.mark.parametrize(
    ("system", "skipped"),
    [
        ("glibc", set()),
        ("musl", {"the simulator"}),
        ("macos", {"the simulator", "the laws"}),
    ],
)
def test_the_other_parts_run_once_their_tools_are_installed(tmp_path, system, skipped):
    host = Host(tmp_path, system)
    for name in ["jq", "pip", "pytest", "python"]:
        host.fake(name)
    host.fake("python3", '[ "$2" != venv ] || { mkdir "$4" && cp -RP ~/bin "$4"; }')
    assert set(re.findall(r"skipped: (.*): needs", host.run("scripts/test"))) == skipped
    assert len(host.calls("pytest")) == 3 - ("the laws" in skipped)


def test_other_suites_are_listed_but_refused(mac):
    assert "tests/sim/run" in mac.run("scripts/test --help && scripts/test --list")
    for command in ["scripts/test all", "scripts/test sim --seed 1", "tests/sim/run"]:
        [line] = mac.run(command, status=1).splitlines()
        assert "needs Linux with glibc" in line


@pytest.mark.parametrize(
    ("program", "script", "message"),
    [
        ("uname", "echo FreeBSD", "only on 64-bit Linux and macOS"),
        ("getconf", "echo 32", "only on 64-bit Linux and macOS"),
        ("xcode-select", "exit 2", "xcode-select --install"),
    ],
)
def test_a_system_that_cannot_build_is_refused(mac, program, script, message):
    mac.fake(program, script)
    assert message in mac.run("scripts/install", status=1)


def test_a_newer_python_is_found(mac):
    mac.fake("python3.12")
    assert mac.run(". scripts/lib/setup; find_python") == "python3.12\n"


def test_build_scripts_are_dynamic_with_musl(tmp_path):
    host = Host(tmp_path, "musl")
    host.fake("cargo", 'echo "$RUSTFLAGS"')
    assert "-g -Ctarget-feature=-crt-static\n" in host.run(
        "RUSTFLAGS=-g; . scripts/lib/setup; cargo"
    )


def test_rocksdb_syncs_fully_on_a_mac(mac):
    mac.run(f"{WRAPPER} --emit=dep-info,metadata")
    assert mac.calls("g++") == []
    mac.run(f"{WRAPPER} --emit=dep-info,metadata,link -C opt-level=1")
    assert f"-L native={mac.target}/rocksdb/1-" in mac.calls("rustc")[-1]
    assert {"-DOS_MACOSX", "-DHAVE_FULLFSYNC"} <= set(mac.calls("g++")[-1].split())


def test_each_target_has_its_own_rocksdb(mac):
    mac.fake("zig", f'if [ "$1" = ar ]; then touch "$3"; else {COMPILER}; fi')
    mac.environment |= {"CXX": "zig c++", "AR": "zig ar"}
    for system in ["unknown-linux-gnu", "unknown-linux-musl", "apple-darwin"]:
        mac.run(f"{WRAPPER} --emit=metadata,link --target aarch64-{system}")
        assert {"-O0", "-mcpu=generic+crc+crypto"} <= set(mac.calls("zig")[-2].split())
    assert len(list(mac.target.glob("rocksdb/*/librocksdb.a"))) == 3


@pytest.mark.parametrize("system", ["macos", "musl"])
def test_a_second_build_of_rocksdb_waits(tmp_path, system):
    host = Host(tmp_path, system)
    host.run("scripts/lib/rocksdb 1")
    [path] = host.target.glob("rocksdb/*.lock")
    command = [REPOSITORY / "scripts/lib/rocksdb", "1"]
    with path.open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        second = subprocess.Popen(command, env=host.environment, stderr=subprocess.PIPE, text=True)
        assert "Waiting for another build" in second.stderr.readline()
        assert second.poll() is None
    assert second.communicate(timeout=30) == (None, "")
    assert len(host.calls("ar")) == 1
