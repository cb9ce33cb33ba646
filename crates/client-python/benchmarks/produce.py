"""Times a function `MODULE:NAME` that enqueues jobs, and prints its rate and CPU time as JSON."""

import json
import pkgutil
import sys
import time

from marks import FIRST, JOBS

produce = pkgutil.resolve_name(sys.argv[1])
produce(range(FIRST))
start, cpu_start = time.perf_counter(), time.process_time()
produce(range(FIRST, JOBS))
seconds, cpu_seconds = time.perf_counter() - start, time.process_time() - cpu_start
print(json.dumps({"rate": (JOBS - FIRST) / seconds, "cpu": cpu_seconds / (JOBS - FIRST) * 1e6}))
