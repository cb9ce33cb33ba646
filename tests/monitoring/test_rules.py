"""Evaluates the rules with their real durations, on made-up series with one sample per minute."""

import json
import subprocess
from dataclasses import dataclass, field
from itertools import groupby

from shipped import ALERTS, RULES_FILE

GIB = 1 << 30
DAY = 86_400
NODES = "abc"
# The minute at which each case begins to differ from a healthy cluster.
START = 30


def tasks(state):
    return f'ferry_queue_tasks{{queue="q",state="{state}"}}'


def queue(name):
    return f'ferry_queue_{name}{{queue="q"}}'


def requests(status, route="/v1/leases/settle"):
    return f'ferry_http_requests_total{{route="{route}",status="{status}"}}'


def grows(per_minute, first=0):
    return lambda minute: first + per_minute * minute


FAILED_WRITES = 'ferry_http_combined_writes_total{status="507"}'
# A value is a number, None for no sample, or a function of the minute that returns one of these.
HEALTHY = {
    "up": 1,
    "ferry_ready": 1,
    "ferry_uptime_seconds": grows(60, DAY),
    "ferry_raft_members": 3,
    "ferry_raft_term": 1,
    requests(200): grows(100),
    requests(503): 0,
    requests(503, "/readyz"): 0,
    requests(503, "sqs"): 0,
    FAILED_WRITES: 0,
    "ferry_disk_state_bytes": GIB,
    "ferry_disk_size_bytes": 100 * GIB,
    "ferry_disk_free_bytes": 50 * GIB,
    "ferry_disk_free_min_bytes": GIB,
    "ferry_memory_free_bytes": 8 * GIB,
    "ferry_memory_free_min_bytes": GIB,
    "ferry_http_connections": 100,
    "ferry_http_connections_max": 1_000,
    "ferry_waiters": 10,
    "ferry_waiters_max": 100,
    "ferry_time_ahead_seconds": 0,
    "ferry_clock_ahead_seconds": 0,
    tasks("ready"): 50,
    tasks("scheduled"): 0,
    tasks("dead"): 0,
    queue("started_total"): grows(100),
    queue("completed_total"): grows(100),
    queue("failed_total"): grows(10),
    queue("dead_total"): 0,
    queue("paused"): 0,
    queue("tasks_max"): 100_000,
    queue("bytes"): 500,
    queue("bytes_max"): 1_000,
    "ferry_queues_left_out": 0,
    "ferry_schedule_overdue_seconds": 0,
    "ferry_idempotency_answers_evicted_total": 0,
    "ferry_held_unique_keys_evicted_total": 0,
    "ferry_archive_complete_since_seconds": 0,
    "ferry_last_backup_at_seconds": lambda minute: 1 + minute // 60 * 3_600,
    "ferry_certificate_expires_at_seconds": 365 * DAY,
    "ferry_plaintext_allowed": 0,
    "ferry_anonymous_allowed": 0,
}
DOWN = {**dict.fromkeys(HEALTHY), "up": 0}
GONE = dict.fromkeys(HEALTHY)


@dataclass
class Case:
    """From `START` on, `changes` replace the series of `nodes`, and count minutes from there."""

    name: str
    changes: dict
    nodes: str = NODES
    # The alerts, such as "FerryNodeDown instance=a", and the minutes after `START` until they fire.
    alerts: dict = field(default_factory=dict)
    # Replaces series of all nodes from the beginning.
    before: dict = field(default_factory=dict)
    # Minutes by which each further node changes later.
    stagger: int = 0
    # The alerts have ended after these minutes.
    ended: int | None = None

    @property
    def end(self):
        return START + max([20, self.stagger * len(NODES) + 15, *self.alerts.values()])


def restart(series=None):
    """A node is down for three minutes, and catches up for one."""
    after = {**HEALTHY, "ferry_uptime_seconds": grows(60), **(series or {})}
    after["ferry_ready"] = lambda minute: int(minute > 3)
    return {
        name: lambda minute, name=name: at(after[name], minute) if minute >= 3 else DOWN[name]
        for name in after
    }


def from_minute(first, value, before=0):
    return lambda minute: value if minute >= first else before


STOPPED = {queue("started_total"): 100 * START}
DIED = {"FerryTasksDied queue=q": 0}
CASES = [
    Case("healthy", {}),
    Case(
        "rolling restart that replays old deaths",
        restart({queue("dead_total"): from_minute(4, 5), "ferry_raft_term": 4, tasks("dead"): 5}),
        stagger=5,
        before={tasks("dead"): from_minute(1, 5), queue("dead_total"): from_minute(1, 5)},
        alerts={"FerryTasksDied queue=q": 1 - START},
        ended=16 - START,
    ),
    Case(
        "restart of all nodes",
        restart() | {"up": from_minute(2, 1), "ferry_ready": from_minute(2, 1, None)},
    ),
    Case("election", {"ferry_ready": from_minute(1, 1), "ferry_raft_term": 2, requests(503): 90}),
    Case("failing health checks", {requests(503, "/readyz"): grows(100)}),
    Case("paused queue", {**STOPPED, queue("paused"): 1, tasks("ready"): 2_000}),
    Case("delayed tasks", {**STOPPED, tasks("ready"): 0, tasks("scheduled"): 5_000}),
    Case(
        "a third of each limit", {tasks("scheduled"): 40_000, queue("failed_total"): grows(30, 300)}
    ),
    Case("no leader", {"ferry_ready": 0, requests(503): grows(99)}, alerts={"FerryNoLeader": 1}),
    Case("all down", DOWN, alerts={"FerryClusterUnreachable": 2}),
    Case("all gone", GONE, alerts={"FerryClusterUnreachable": 2}),
    Case("failing requests", {requests(503): grows(100)}, alerts={"FerryRequestsFail": 11}),
    Case("failing SQS", {requests(503, "sqs"): grows(100)}, alerts={"FerryRequestsFail": 11}),
    Case("failing writes", {FAILED_WRITES: grows(100)}, alerts={"FerryRequestsFail": 11}),
    Case("large state", {"ferry_disk_state_bytes": 40 * GIB}, "a", {"FerryDiskLow instance=a": 10}),
    Case("elections", {"ferry_raft_term": grows(1, 2)}, alerts={"FerryLeaderChangesOften": 15}),
    Case("node down", DOWN, "a", {"FerryNodeDown instance=a": 5}),
    Case(
        "node cut off with old numbers",
        {
            **STOPPED,
            "ferry_ready": 0,
            tasks("ready"): 99_999,
            tasks("dead"): 7,
            "ferry_schedule_overdue_seconds": grows(60),
            "ferry_clock_ahead_seconds": 9,
        },
        "a",
        {"FerryNodeNotReady instance=a": 10},
    ),
    Case("node without target", GONE, "a", {"FerryNodeNotScraped": 15}),
    Case(
        "crash loop",
        {"ferry_uptime_seconds": lambda minute: minute % 2 * 60},
        "a",
        {"FerryNodeRestartsOften instance=a": 6},
    ),
    Case(
        "disk below its own minimum",
        {"ferry_disk_free_min_bytes": 60 * GIB, requests(503): grows(100)},
        "a",
        {"FerryDiskFull instance=a": 1, "FerryDiskLow instance=a": 10},
    ),
    Case("disk low", {"ferry_disk_free_bytes": 9 * GIB}, "a", {"FerryDiskLow instance=a": 10}),
    Case(
        "memory full",
        {"ferry_memory_free_bytes": GIB - 1},
        "a",
        {"FerryMemoryFull instance=a": 1, "FerryMemoryLow instance=a": 10},
    ),
    Case(
        "connections", {"ferry_http_connections": 450}, "a", {"FerryManyConnections instance=a": 10}
    ),
    Case("waiters", {"ferry_waiters": 45}, "a", {"FerryManyConnections instance=a": 10}),
    Case(
        "cluster time",
        {"ferry_time_ahead_seconds": 9, "ferry_clock_ahead_seconds": -9},
        alerts={"FerryClusterTimeWrong": 5},
    ),
    Case("clock", {"ferry_clock_ahead_seconds": -3}, "a", {"FerryNodeClockWrong instance=a": 10}),
    Case("death", {tasks("dead"): 1, queue("dead_total"): 1}, alerts=DIED, ended=15),
    Case("death deleted at once", {queue("dead_total"): 1}, alerts=DIED, ended=15),
    Case(
        "death in a new queue",
        {tasks("dead"): 1},
        alerts=DIED,
        before={tasks("dead"): None},
        ended=15,
    ),
    Case(
        "death in a new queue deleted at once",
        {queue("dead_total"): 1},
        alerts=DIED,
        before={queue("dead_total"): None},
        ended=15,
    ),
    Case(
        "death just before a restart",
        {tasks("dead"): 1, "ferry_uptime_seconds": grows(60)},
        alerts=DIED,
        ended=15,
    ),
    Case(
        "failing attempts",
        {queue("failed_total"): grows(1_000, 1_000)},
        alerts={"FerryAttemptsFail queue=q": 15},
    ),
    Case("no workers", STOPPED, alerts={"FerryQueueBacklog queue=q": 30}),
    Case("too few workers", {tasks("ready"): 2_000}, alerts={"FerryQueueBacklog queue=q": 15}),
    Case("max_tasks", {tasks("scheduled"): 90_000}, alerts={"FerryQueueNearlyFull queue=q": 10}),
    Case("max_bytes", {queue("bytes"): 950}, alerts={"FerryQueueNearlyFull queue=q": 10}),
    Case("many queues", {"ferry_queues_left_out": 1}, alerts={"FerryQueuesLeftOut": 60}),
    Case("late", {"ferry_schedule_overdue_seconds": 20}, alerts={"FerrySchedulesLate": 5}),
    Case(
        "evictions",
        {"ferry_idempotency_answers_evicted_total": 1},
        alerts={"FerryResponsesEvicted": 5},
    ),
    Case("keys", {"ferry_held_unique_keys_evicted_total": 1}, alerts={"FerryUniqueKeysEvicted": 5}),
    Case("cut", {"ferry_archive_complete_since_seconds": grows(60)}, alerts={"FerryArchiveCut": 1}),
    Case(
        "backups fail", {"ferry_last_backup_at_seconds": 1}, alerts={"FerryBackupOld": 136 - START}
    ),
    Case(
        "certificate",
        {"ferry_certificate_expires_at_seconds": 29 * DAY},
        "a",
        {"FerryCertificateExpires": 60},
    ),
    Case(
        "certificate at its end",
        {"ferry_certificate_expires_at_seconds": 2 * DAY},
        "a",
        {"FerryCertificateExpires": 5},
    ),
    Case("anonymous", {"ferry_anonymous_allowed": 1}, "a", {"FerryUnprotected": 15}),
]


def at(value, minute):
    return value(minute) if callable(value) else value


def input_series(case):
    """Yields the series of a cluster that has the name of the case."""
    for position, node in enumerate(NODES):
        start = START + position * case.stagger
        changes = case.changes if node in case.nodes else {}
        for series, first in (HEALTHY | case.before).items():
            values = [
                at(changes[series], minute - start)
                if minute >= start and series in changes
                else at(first, minute)
                for minute in range(case.end + 1)
            ]
            runs = [(value, len(list(run))) for value, run in groupby(values)]
            words = ["stale " * count if it is None else f"{it}x{count - 1}" for it, count in runs]
            name, _, labels = series.rstrip("}").partition("{")
            labels = f'job="ferry",cluster="{case.name}",instance="{node}",{labels}'
            yield {"series": f"{name}{{{labels}}}", "values": " ".join(words)}


def expect(minute, expression, alerts):
    """Returns the check that an expression has exactly these alerts."""
    samples = []
    for alert in alerts:
        pairs = [pair.split("=") for pair in f"alertname={alert}".split()]
        labels = ",".join(f'{label}="{value}"' for label, value in pairs)
        samples.append({"labels": f"{{{labels}}}", "value": 1})
    return {
        "expr": f"group without (cluster, severity, alertstate, job) ({expression})",
        "eval_time": f"{minute}m",
        "exp_samples": samples,
    }


def checks(case):
    """Yields the checks that the alerts of a case begin and end on time, and no others fire."""
    firing = f'ALERTS{{cluster="{case.name}", alertstate="firing"}}'
    yield expect(case.end, f"last_over_time({firing}[1d])", case.alerts)
    for minute in case.alerts.values():
        for now in (minute - 1, minute):
            due = [alert for alert, first in case.alerts.items() if first <= now]
            yield expect(START + now, firing, due)
    if case.ended is not None:
        yield expect(case.end, f"last_over_time({firing}[{case.end - START - case.ended}m])", [])


def run_promtool(folder, series, checks, interval="1m"):
    test = {"interval": "1m", "input_series": series, "promql_expr_test": checks}
    tests = {"rule_files": [str(RULES_FILE)], "evaluation_interval": interval, "tests": [test]}
    path = folder / "test.yml"
    path.write_text(json.dumps(tests))
    run = subprocess.run(["promtool", "test", "rules", path], capture_output=True, text=True)
    assert run.returncode == 0, run.stdout + run.stderr


def test_each_case_raises_its_alerts_on_time_and_no_others(tmp_path):
    # All cases are clusters of one Prometheus, with the same names of nodes and queues.
    series = [series for case in CASES for series in input_series(case)]
    run_promtool(tmp_path, series, [check for case in CASES for check in checks(case)])


def test_missing_targets_and_a_missing_first_backup_raise_alerts_late(tmp_path):
    series = [
        {"series": 'up{job="other"}', "values": "1x1440"},
        {"series": 'ferry_last_backup_at_seconds{cluster="new"}', "values": "0x1440"},
    ]
    expected = {
        5: [],
        10: ["FerryNoTargets"],
        24 * 60 - 5: ["FerryNoTargets"],
        24 * 60: ["FerryNoTargets", "FerryNoBackup"],
    }
    checks = [expect(minute, 'ALERTS{alertstate="firing"}', it) for minute, it in expected.items()]
    run_promtool(tmp_path, series, checks, interval="5m")


def test_every_alert_has_a_case():
    tested = {alert.split()[0] for case in CASES for alert in case.alerts}
    assert tested | {"FerryNoTargets", "FerryNoBackup"} == {alert["alert"] for alert in ALERTS}
