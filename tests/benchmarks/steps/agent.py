"""Compares the last hundred calls of a long agent with its first hundred."""

import random
import statistics
import sys
import time

import with_ferry
from harness import running

from ferry_queue import App, Context, Retry

CALLS, RESULT_BYTES = 2_000, 40 << 10
# Five calls of each hundred fail once.
failing = {first + it for first in range(0, CALLS, 100) for it in random.sample(range(100), 5)}


def ask(number: int) -> tuple[float, float, str]:
    if number in failing:
        failing.remove(number)
        raise ConnectionError("too many requests")
    return time.monotonic(), time.process_time(), "x" * RESULT_BYTES


def agent(task: Context, first: int, lives: int, marks: list[list[float]]):
    for number in range(first, CALLS):
        if task.should_start_over:
            task.start_over(number, lives + 1, marks)
        *times, _ = task.options(retry=Retry(delay=0.001)).run("ask", ask, number)
        if number in (0, 99, CALLS - 100, CALLS - 1):
            marks.append(times)
    return [lives, marks]


def main(options):
    rounds = []
    with with_ferry.server():
        for number in range(options.rounds):
            task = App(f"agent-{number}").task(agent)
            with running([sys.executable, __file__, task.queue]):
                lives, marks = task.enqueue(0, 1, []).result(timeout=600)
            rounds.append(marks)
    print(f"| {lives} lives, ms | first 100 calls | last 100 calls | ratio |\n|---|---:|---:|---:|")
    for at, name in enumerate(["elapsed", "CPU time of the worker"]):
        first, last = (
            1_000 * statistics.median(it[start + 1][at] - it[start][at] for it in rounds)
            for start in (0, 2)
        )
        print(f"| {name} | {first:,.0f} | {last:,.0f} | {last / first:.2f} |")


if __name__ == "__main__":
    from ferry_queue.command.main import main as work

    app = App(sys.argv[1]).task(agent).app
    sys.exit(work(["__main__", "--log-level", "error"]))
