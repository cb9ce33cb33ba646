"""The arguments of `scripts/bench steps`."""

import argparse
import importlib
import signal

PARTS = ["rates", "length", "agent", "sleepers"]


def positive(text):
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="scripts/bench steps")
    parser.add_argument("part", nargs="?", choices=PARTS)
    parser.add_argument("--rounds", type=positive, default=3)
    parser.add_argument("--only", default="", metavar="TEXT", help="run the rates with this text")
    parser.add_argument("--scale", type=float, default=1, help="factor for the tasks of a rate")
    parser.add_argument("--processes", type=positive, help="worker processes for each rate")
    parser.add_argument("--slots", type=positive, help="tasks at a time in each process")
    parser.add_argument("--tasks", type=positive, default=1_000_000, help="number of sleepers")
    parser.add_argument("--waits", type=positive, nargs="+", default=[1, 3], help="their sleeps")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for part in [options.part] if options.part else PARTS:
        importlib.import_module(part).main(options)
        print()
