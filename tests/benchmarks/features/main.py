"""Prints the median rate of each feature at two sizes, and its ratio to the last release."""

import argparse
import json
import os
import re
import subprocess
import sys
import time
import uuid
from collections import defaultdict
from contextlib import ExitStack, closing
from functools import cached_property, partial
from http.client import HTTPConnection
from pathlib import Path
from statistics import median
from unittest.mock import patch

import interfaces

from cluster import Cluster, binary
from databases import Database
from postgres import Postgres

HERE = Path(__file__).parent
# The features of each library, with their smaller sizes.
OF_LIBRARIES = {
    "enqueue in turn": 200,
    "enqueue 100 kB in turn": 20,
    "enqueue many": 3_000,
    "enqueue and result in turn": 100,
    "a group of jobs": 500,
    "a group of jobs with 100 kB": 3,
    "a chain": 80,
    "jobs of one key": 100,
    "run in turn": 200,
    "call in turn": 80,
    "sleep of 1 ms in turn": 80,
    "signals in turn": 80,
    "map": 200,
    "call of a group": 200,
}


class Version:
    """A cluster of one version of Ferry, with the programs of that version."""

    def __init__(self, stack, executable, source, rust, **variables):
        self.stack, self.executable, self.source = stack, executable, Path(source)
        with patch.dict(os.environ, FERRY_BIN=executable):
            self.cluster = stack.enter_context(Cluster())
        self.environment = os.environ | {
            "FERRY_SERVER": ",".join(self.cluster.servers),
            "PYTHONPATH": f"{source}/crates/client-python/src{os.pathsep}{HERE}",
            "FERRY_PACKAGE": f"{source}/crates/client-typescript",
            **variables,
        }
        self.commands = {
            "Python": [sys.executable, HERE / "features.py"],
            "Node.js": ["node", HERE / "features.mjs"],
            "Rust": [rust],
        }
        self.programs = {}

    def start(self, *command, stack=None, **options):
        options.setdefault("env", self.environment)
        process = subprocess.Popen(list(map(str, command)), text=True, **options)
        (stack or self.stack).enter_context(process)
        (stack or self.stack).callback(process.kill)
        return process

    def ferry(self, *arguments):
        command = [self.executable, *map(str, arguments)]
        ended = subprocess.run(command, env=self.environment, capture_output=True)
        assert ended.returncode == 0, ended.stderr

    def connect(self):
        leader = self.cluster.url(self.cluster.get("/v1/cluster")["leader"])
        return closing(HTTPConnection(leader.removeprefix("http://")))

    def count(self, queue, state):
        return self.cluster.get(f"/v1/queues/{queue}")["counts"][state]

    @cached_property
    def database(self):
        schema = (self.source / "crates/relay/src/schema.sql").read_text()
        return Database(self.stack.enter_context(Postgres()), schema)


def of_library(language, feature, version, size):
    """Each line of its input makes the program time one feature."""
    if language not in version.programs:
        command, env = version.commands[language], version.environment | {"QUEUE": new_queue()}
        version.start(*command, "work", env=env, stderr=subprocess.DEVNULL)
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        version.programs[language] = version.start(*command, "time", env=env, **pipes)
        of_library(language, "enqueue and result in turn", version, 500)
    program = version.programs[language]
    print(json.dumps([feature, size]), file=program.stdin, flush=True)
    return float(program.stdout.readline())


def of_interface(prepare, version, size):
    """`prepare` yields the work to time, and checks its outcome afterwards."""
    with prepare(version, new_queue(), size) as work:
        start = time.monotonic()
        work()
        return time.monotonic() - start


def new_queue():
    return f"q-{uuid.uuid4().hex}"


def features():
    for (interface, name), (size, prepare) in interfaces.FEATURES.items():
        yield interface, name, size, partial(of_interface, prepare)
    for language in ("Python", "Node.js", "Rust"):
        for name, size in OF_LIBRARIES.items():
            yield language, name, size, partial(of_library, language, name)


def figure(number):
    return f"{float(f'{number:.2g}'):,.{0 if number >= 9.95 else 1 if number >= 0.995 else 2}f}"


def print_row(interface, name, size, measure, versions, rounds):
    sizes, rates = (size, 10 * size), defaultdict(list)
    for number in range(rounds):
        for each in sizes:
            for version in versions[:: (-1) ** number]:
                rates[version, each].append(each / measure(version, each))
    (small, large), *old = ([median(rates[it, each]) for each in sizes] for it in versions)
    ratios = [figure(small / it[0]) + " | " + figure(large / it[1]) for it in old] or [" | "]
    cells = interface, name, f"{size:,}", figure(small), figure(large), *ratios
    print("|", " | ".join(cells), "|", flush=True)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", default="")
    parser.add_argument("--sealed", action="store_true")
    options, variable = parser.parse_args(), os.environ.get
    other = "plain jobs" if options.sealed else "the last release"
    print(f"| interface | feature | N | per second | at 10 N | to {other} | at 10 N |")
    print("|---|---|---:|---:|---:|---:|---:|")
    with ExitStack() as stack:
        current = partial(Version, stack, binary(), HERE.parents[2], variable("FERRY_BENCH_RUST"))
        versions = [current()]
        if options.sealed:
            keys = versions[0].cluster.folder / "keys"
            keys.write_text("A" * 43 + "=")
            versions.insert(0, current(FERRY_SEALING_KEYS_FILE=str(keys)))
        elif baseline := variable("FERRY_BENCH_BASELINE"):
            parts = variable("FERRY_BENCH_SOURCE"), variable("FERRY_BENCH_BASELINE_RUST")
            versions.append(Version(stack, baseline, *parts))
        for interface, name, size, measure in features():
            can_seal = name in OF_LIBRARIES and interface in versions[0].commands
            if re.search(options.only, f"{interface} {name}") and (can_seal or not options.sealed):
                print_row(interface, name, size, measure, versions, options.rounds)


if __name__ == "__main__":
    main()
