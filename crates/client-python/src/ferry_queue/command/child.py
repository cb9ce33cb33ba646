"""The program of a process that runs tasks for `ferry-worker --mode processes`."""

import sys

from ferry_queue.app.handler import AppHandler
from ferry_queue.app.hooks import entered
from ferry_queue.command.loading import load
from ferry_queue.running.child import end_with_parent, serve

if __name__ == "__main__":
    path, log_level, deploy_wait, max_memory, connection, lifeline = sys.argv[1:]
    end_with_parent(int(lifeline))
    app = load(path, log_level)
    with entered(app._hooks.of_process):
        serve(
            AppHandler(app, float(deploy_wait)), int(connection), reports_memory=max_memory != "inf"
        )
