"""Runs the worker of `docs/guides/workers.md` with the tasks of `conftest.py`."""

import functools
import os
import re
import sys
from pathlib import Path

PAGE = Path(__file__).parents[2] / "docs/guides/workers.md"
SOURCE = re.search(r"```python\n(# worker\.py\n.*?)```", PAGE.read_text(), re.DOTALL)[1]


def obey(task, ended):
    text = task["payload"]["text"]
    match task["payload"]["do"]:
        case "fail":
            raise ValueError(text)
        case "crash":
            sys.exit(text)
        case "abort":
            os._exit(1)
        case "return too much":
            return "x" * (1 << 20)
        case "return too deep":
            return functools.reduce(lambda inner, _: [inner], range(70), 0)
    task["report"] = {"progress": "waiting"}
    while not Path(text).exists() and not ended.wait(0.01):
        pass
    return "done"


def reported(handler, task, ended):
    os.write(1, f"started {task['id']}\n".encode())
    try:
        return handler(task, ended)
    finally:
        os.write(1, f"ended {task['id']}\n".encode())


if __name__ == "__main__":
    os.environ["SLOTS"], worker = sys.argv[2], {}
    exec(SOURCE, worker)
    handlers = {"obey": obey, "echo": lambda task, _: task["payload"]}
    worker["HANDLERS"] |= {name: functools.partial(reported, it) for name, it in handlers.items()}
    worker["main"]()
