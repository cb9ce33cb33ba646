"""Imitates another system for the scripts: a PATH with few tools, and a compiler that does nothing.

FERRY_TEST_BASH names another bash to run them with, such as version 3.2.
"""

import os
import re
import shutil
import subprocess

from machine import REPOSITORY

# Both macOS and Alpine have these. Those of BusyBox lack most options of GNU.
TOOLS = """
awk cat cksum cmp comm cp cut dirname env find grep ls mkdir mkfifo mktemp mv paste rm sed sh sleep
sort tail tar tee touch tr uniq wc xargs
"""
TARGETS = {
    "glibc": "x86_64-unknown-linux-gnu",
    "musl": "x86_64-alpine-linux-musl",
    "macos": "aarch64-apple-darwin",
}
COMPILER = '[ "${!#}" = --version ] || touch "${!#}"'


class Host:
    def __init__(self, folder, system):
        self.home = folder
        self.programs = folder / "bin"
        self.programs.mkdir()
        self.environment = {"HOME": str(folder), "PATH": str(self.programs), "LIBCLANG_PATH": "/"}
        self._link_tools()
        self._write_build()
        self.fake("uname", "echo Darwin" if system == "macos" else "echo Linux")
        has_glibc = "true" if system == "glibc" else "false"
        self.fake("getconf", f"case $1 in LONG*) echo 64;; GNU*) {has_glibc};; *) echo 1;; esac")
        self.fake("ldd", f"echo {system} >&2; exit 1")
        self.fake("rustc", f"echo host: {TARGETS[system]}")
        self.fake("id", "echo 501")
        self.fake("g++", COMPILER)
        self.fake("ar", 'touch "$2"')
        self.fake("python3", has_glibc)
        for name in ["cargo", "curl", "git", "make", "xcode-select"]:
            self.fake(name)
        self.link("perl" if system == "macos" else "flock")

    def _link_tools(self):
        applets = subprocess.check_output(["busybox", "--list"], text=True).split()
        for name in TOOLS.split():
            self.link(name, "busybox" if name in applets else name)
        self.link("bash", os.environ.get("FERRY_TEST_BASH"))

    def _write_build(self):
        lock = (REPOSITORY / "Cargo.lock").read_text()
        sources = "".join(f"{number}.cc\n" for number in range(30))
        for crate, name, text in [
            ("librocksdb-sys", "rocksdb_lib_sources.txt", sources),
            ("librocksdb-sys", "build_version.cc", ""),
            ("lz4-sys", "liblz4/lib/lz4.h", ""),
        ]:
            version = re.search(f'name = "{crate}"\nversion = "(.*)"', lock)[1]
            path = self.home / f".cargo/registry/src/index/{crate}-{version}" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        self.target = self.home / "target"
        self.environment["CARGO_TARGET_DIR"] = str(self.target)
        (self.target / "debug").mkdir(parents=True)
        (self.target / "debug/ferry").symlink_to(os.environ["FERRY_BIN"])

    def link(self, name, program=None):
        (self.programs / name).symlink_to(shutil.which(program or name))

    def remove(self, *names):
        for name in names:
            (self.programs / name).unlink(missing_ok=True)

    def fake(self, name, script=""):
        """Adds a program that records its arguments."""
        self.remove(name)
        path = self.programs / name
        path.write_text(f'#!/bin/bash\necho "$*" >>"$HOME/{name}.calls"\n{script}\n')
        path.chmod(0o755)

    def calls(self, name):
        path = self.home / f"{name}.calls"
        return path.read_text().splitlines() if path.exists() else []

    def run(self, command, status=0):
        options = {"cwd": REPOSITORY, "env": self.environment, "capture_output": True, "text": True}
        ended = subprocess.run(["bash", "-c", command], **options)
        assert ended.returncode == status, ended.stdout + ended.stderr
        return ended.stdout + ended.stderr
