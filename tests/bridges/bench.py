"""Prints the table of docs/benchmarks/bridges.md, which describes the method."""

import argparse
import os
import re
import subprocess
import time
from datetime import datetime, timezone
from pathlib import Path
from statistics import median

from standardwebhooks import Webhook

from cluster import Cluster, binary
from databases import Database
from postgres import Postgres, program
from processes import Process
from queues import Queue
from targets import SECRET, Application

BODY = '{"payload": "' + "x" * 100 + '"}'


def figure(pattern, text):
    return float(re.search(pattern, text)[1])


def ferry(queue, *arguments, executable=None, **variables):
    servers = ",".join(queue.cluster.servers)
    return Process(executable or binary(), *arguments, "--quiet", FERRY_SERVER=servers, **variables)


def cpu_seconds(pid):
    ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


def measure(process, queue, state, is_done):
    """Returns the figures of a run, in the order of the table's columns."""
    nodes = [node["pid"] for node in queue.cluster.get("/v1/cluster")["nodes"]]

    def sample():
        assert process.poll() is None, process.messages
        cpu = cpu_seconds(process.pid), sum(map(cpu_seconds, nodes))
        return queue.count(state), time.monotonic(), *cpu

    start = sample()
    while process.poll() is None and not is_done(time.monotonic() - start[1]):
        time.sleep(0.2)
    tasks, seconds, *cpu = (after - before for before, after in zip(start, sample(), strict=True))
    peak = figure(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text()) * 1024 / 1e6
    process.stop()
    return tasks / seconds, *(it / tasks * 1e6 for it in cpu), peak


def print_row(name, references, runs):
    rates, cpu, node_cpu, peaks = zip(*runs, strict=True)
    rate, reference = median(rates), median(references)
    cells = f"{rate:,.0f} | {reference:,.0f} | {rate / reference:.2f} | {median(cpu):.0f}"
    print(f"| {name} | {cells} | {median(node_cpu):.0f} | {max(peaks):.0f} |", flush=True)


def relay(queue, database, options):
    insert = f"INSERT INTO ferry_outbox (queue, body) SELECT '{queue.name}', '{BODY}'"
    command = [program("pgbench"), "--no-vacuum", "--client=8", "--protocol=prepared", "--file=-"]
    command += [f"--time={options.seconds}", database.url]
    references = [
        figure(r"tps = ([\d.]+)", subprocess.check_output(command, input=insert, text=True))
        for _ in range(options.rounds)
    ]
    database.execute("TRUNCATE ferry_outbox")
    database.execute(f"{insert} FROM generate_series(1, {options.backlog})")
    database.execute("CHECKPOINT")
    with ferry(queue, "relay", FERRY_DATABASE_URL=database.url) as process:
        run = measure(process, queue, "ready", lambda _: queue.count("ready") >= options.backlog)
    assert (database.waiting(), queue.count("ready")) == (0, options.backlog)
    print_row("relay, beside pgbench", references, [run])


def wrk(url, document, concurrency, seconds, folder):
    script, now = folder / "request.lua", datetime.now(timezone.utc)
    script.write_text(f'wrk.method = "POST"\nwrk.body = [[{document}]]\n')
    headers = {
        "content-type": "application/json",
        "webhook-id": "t1",
        "webhook-timestamp": int(now.timestamp()),
        "webhook-signature": Webhook(SECRET).sign("t1", now, document),
    }
    command = ["wrk", "-t1", f"-c{concurrency}", f"-d{seconds}", f"--script={script}", url]
    command += [f"--header={name}: {value}" for name, value in headers.items()]
    report = subprocess.check_output(command, text=True)
    assert "Non-2xx" not in report, report
    return figure(r"Requests/sec:\s*([\d.]+)", report)


def push(queue, url, options):
    folder = queue.cluster.folder
    (folder / "push.key").write_text(SECRET)
    command = ["push", queue.name, "--url", url, "--secret-file", folder / "push.key"]
    [task] = queue.request("POST", f"{queue.path}/dequeue").json()["tasks"]
    document = queue.request("GET", f"/v1/tasks/{task['id']}").text
    # Lets Node.js compile the handler.
    wrk(url, document, 10, options.seconds, folder)
    for concurrency in options.concurrency:
        variants = {"push": (None, [])}
        if concurrency == 10:
            variants["push --prefetch 0"] = None, ["--prefetch=0"]
        if baseline := os.environ["FERRY_BENCH_BASELINE"]:
            variants["the baseline's push"] = baseline, []
        references, runs = [], {name: [] for name in variants}
        for _ in range(options.rounds):
            references.append(wrk(url, document, concurrency, options.seconds, folder))
            for name, (executable, flags) in variants.items():
                arguments = [*command, *flags, "--concurrency", concurrency]
                with ferry(queue, *arguments, executable=executable) as process:
                    run = measure(process, queue, "succeeded", lambda it: it >= options.seconds)
                assert queue.count("ready"), "the backlog is too small"
                runs[name].append(run)
        for name in variants:
            print_row(f"{name} with concurrency {concurrency}, beside wrk", references, runs[name])


def main():
    parser = argparse.ArgumentParser()
    for name, default in {"--backlog": 1_000_000, "--seconds": 5, "--rounds": 3}.items():
        parser.add_argument(name, type=int, default=default)
    parser.add_argument("--concurrency", type=int, nargs="+", default=[10, 32, 128])
    options = parser.parse_args()
    print("| | tasks/s | reference/s | ratio | CPU µs per task | of the nodes | peak MB |")
    print("|---|---:|---:|---:|---:|---:|---:|")
    with Cluster() as cluster:
        queue, application = Queue(cluster), Application(Process)
        with Postgres() as server:
            relay(queue, Database(server), options)
        with application.start("express"):
            push(queue, application.url, options)


if __name__ == "__main__":
    main()
