"""Adds an item to each queue and empties it, with the released package in PYTHONPATH."""

import importlib
import os
import sys
from pathlib import Path

source = Path(os.environ["PYTHONPATH"])
package = importlib.import_module("ferry_queue" if (source / "ferry_queue").exists() else "ferry")
assert Path(package.__file__).is_relative_to(source)

for name in sys.argv[1:]:
    with package.DistributedQueue(name, servers=[os.environ["FERRY_SERVER"]]) as queue:
        queue.put("new")
        size = queue.qsize()
        for _ in range(size):
            last = queue.get(timeout=20)
            queue.task_done()
        queue.join()
        assert last == "new"
        print(name, size)
