"""Fills one node of this source and one of the last release with jobs, and restarts them in turn.

scripts/bench restart [JOBS [ROUNDS]]      by default, 5000000 jobs and 5 rounds
"""

import os
import signal
import sys
from contextlib import ExitStack
from statistics import median
from tempfile import TemporaryDirectory

from memory import Node


def main(jobs: str = "5000000", rounds: str = "5") -> None:
    if not (jobs.isdecimal() and rounds.isdecimal() and int(jobs) and int(rounds)):
        sys.exit("usage: scripts/bench restart [JOBS [ROUNDS]]")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    binaries = {"Ferry": os.environ["FERRY_BIN"], "baseline": os.environ["FERRY_BENCH_BASELINE"]}
    with ExitStack() as stack:
        nodes = {
            name: Node(stack.enter_context(TemporaryDirectory()), binary)
            for name, binary in binaries.items()
            if binary
        }
        times: dict[str, list[float]] = {name: [] for name in nodes}
        for node in nodes.values():
            with node.running():
                node.fill("job", int(jobs))
        for _ in range(int(rounds)):
            for name, node in nodes.items():
                with node.running() as seconds:
                    times[name].append(seconds)
                    if node.count("job") < int(jobs):
                        sys.exit(f"{name} has only {node.count('job'):,} jobs")
    print("| | restart, s | its range | Ferry against it |\n|---|---:|---:|---:|")
    for name, each in times.items():
        ratio = median(times["Ferry"]) / median(each)
        print(f"| {name} | {median(each):.2f} | {min(each):.2f} to {max(each):.2f} | {ratio:.2f} |")


if __name__ == "__main__":
    main(*sys.argv[1:])
