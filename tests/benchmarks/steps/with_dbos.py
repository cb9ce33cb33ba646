"""The task on DBOS, with one PostgreSQL server."""

import contextlib
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from dbos import DBOS, DBOSClient, SetWorkflowID
from harness import STEPS, mark

from postgres import Postgres

POLL_SECONDS = float(os.environ.get("BENCH_DBOS_POLL", "0.02"))


@DBOS.step()
def add(value):
    return value + 1


@DBOS.workflow(name="task")
def task(number):
    value, started = number, time.monotonic()
    for _ in range(STEPS):
        value = add(value)
    mark(number, started)
    return value


def launch(slots):
    DBOS(
        config={
            "name": "bench",
            "application_version": "1",
            "executor_id": str(os.getpid()),
            "system_database_url": os.environ["BENCH_POSTGRES"],
            "sys_db_pool_size": slots + 5,
            "db_engine_kwargs": {"pool_pre_ping": False},
            "enable_otlp": False,
            "log_level": "ERROR",
        }
    )
    DBOS.launch()


@contextlib.contextmanager
def server():
    with Postgres(max_connections=300, shared_buffers="512MB") as postgres:
        os.environ["BENCH_POSTGRES"] = postgres.url
        # Creates the tables.
        launch(1)
        DBOS.destroy()
        yield


@contextlib.contextmanager
def backlog(queue, mode, tasks):
    client = DBOSClient(system_database_url=os.environ["BENCH_POSTGRES"])
    ids = [f"{queue}-{number}" for number in range(tasks)]
    try:
        if mode == "queue":
            options = {"queue_name": queue, "workflow_name": "task", "app_version": "1"}
            for number, name in enumerate(ids):
                client.enqueue({**options, "workflow_id": name}, number)
        yield lambda: [client.retrieve_workflow(it).get_result() for it in ids]
        if mode == "queue":
            # Later workers would poll it.
            client.delete_queue(queue)
    finally:
        client.destroy()


def work(queue, mode, slots):
    def call(number):
        with SetWorkflowID(f"{queue}-{number}"):
            task(number)

    launch(slots)
    if mode == "queue":
        DBOS.register_queue(queue, worker_concurrency=slots, polling_interval_sec=POLL_SECONDS)
    else:
        with ThreadPoolExecutor(slots) as pool:
            list(pool.map(call, range(*map(int, os.environ["BENCH_SHARE"].split()))))
    threading.Event().wait()


if __name__ == "__main__":
    work(*sys.argv[1:3], int(sys.argv[3]))
