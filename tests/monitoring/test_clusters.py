"""One Prometheus watches two real clusters. One gets faults, the other only ordinary work."""

import os
import re
import shutil
import threading
from contextlib import ExitStack, closing, suppress
from types import SimpleNamespace

import httpx
import pytest

from nodes import NODES, SMALL_DISK_FREE_MIN_BYTES, Cluster, reserved_host, wait_for
from prometheus import Prometheus, faster
from shipped import DASHBOARD, QUERIES, RULES

HAS_TMPFS = bool(os.environ.get("FERRY_TEST_TMPFS"))
# This node of the faulty cluster loses its data when it stops.
SMALL_DISK = 1


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    folder = tmp_path_factory.mktemp("monitoring")
    with ExitStack() as stack:
        host = stack.enter_context(reserved_host())
        healthy = stack.enter_context(closing(Cluster("healthy", folder, host, 17100)))
        faulty = stack.enter_context(closing(Cluster("faulty", folder, host, 17110)))
        for node in NODES:
            healthy.start(node)
            faulty.start(node, small_disk=HAS_TMPFS and node == SMALL_DISK)
        for cluster in (healthy, faulty):
            cluster.wait_until_ready()
        healthy.ferry("queues", "put", "mail", "--max-tasks", "100000", "--max-bytes", "1GB")
        healthy.ferry("enqueue", "later", "1", "--delay", "1d")
        healthy.ferry("enqueue", "paused", "1")
        healthy.ferry("queues", "pause", "paused")
        schedule = {"every_ms": 1_000, "queue": "mail", "task": {"payload": 1}}
        healthy.request(1, "PUT", "/v1/schedules/tick", schedule).raise_for_status()
        stop = threading.Event()
        load = threading.Thread(target=work, args=(healthy, stop))
        load.start()
        stack.callback(load.join)
        stack.callback(stop.set)
        prometheus = Prometheus(folder, f"{host}:17190", [healthy, faulty])
        stack.enter_context(closing(prometheus))
        prometheus.wait_until_scraped(2 * len(NODES))
        yield SimpleNamespace(healthy=healthy, faulty=faulty, prometheus=prometheus)
    # The data directories are large, and pytest would keep them.
    for data in folder.glob("*/node-*/data"):
        shutil.rmtree(data)


@pytest.fixture
def prometheus(running):
    return running.prometheus


@pytest.fixture
def healthy(running):
    return running.healthy


@pytest.fixture
def faulty(running):
    return running.faulty


def work(cluster, stop):
    """Enqueues and finishes tasks through all nodes. Every second task has a delay."""
    number = 0
    while not stop.wait(0.05):
        number += 1
        node = NODES[number % len(NODES)]
        # A node may be restarting.
        with suppress(httpx.HTTPError):
            task = {"payload": number, "delay_ms": number % 2 * 500}
            cluster.request(node, "POST", "/v1/queues/mail/tasks", task)
            dequeue = cluster.request(node, "POST", "/v1/queues/mail/dequeue", {"max": 10})
            for leased in dequeue.raise_for_status().json()["tasks"]:
                cluster.request(node, "POST", f"/v1/leases/{leased['lease']['id']}/ack", {})


def new_alerts(prometheus, cluster):
    """Returns the firing alerts, except that for dead tasks, which outlasts its test."""
    return prometheus.alerts(cluster) - {("FerryTasksDied", "doomed")}


def test_nodes_are_ready_again_after_a_rolling_restart_and_a_transfer(healthy, prometheus):
    for node in NODES:
        healthy.restart(node)
    healthy.ferry("cluster", "transfer", str(healthy.leader() % len(NODES) + 1))
    # The last test looks for alerts that this has raised.
    wait_for(lambda: len(prometheus.query('ferry_ready{cluster="healthy"} == 1')), len(NODES))


def test_the_first_dead_task_of_a_new_queue_raises_one_alert(faulty, prometheus):
    assert prometheus.alerts(faulty) == set()
    faulty.ferry("enqueue", "doomed", "1", "--max-attempts", "1")
    [task] = faulty.request(1, "POST", "/v1/queues/doomed/dequeue", {}).json()["tasks"]
    lease = task["lease"]
    faulty.request(1, "POST", f"/v1/leases/{lease['id']}/nack", {"error": "no"}).raise_for_status()
    wait_for(lambda: prometheus.alerts(faulty), {("FerryTasksDied", "doomed")})


def test_a_full_disk_raises_an_alert_until_it_has_space(faulty, prometheus):
    filler = faulty.data_folder(SMALL_DISK) / "filler"
    if HAS_TMPFS:
        disk = shutil.disk_usage(filler.parent)
        with filler.open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, disk.free - SMALL_DISK_FREE_MIN_BYTES // 2)
    else:
        faulty.restart(SMALL_DISK, "--disk-free-min-bytes", str(1 << 60))
    full = ("FerryDiskFull", faulty.addresses[SMALL_DISK])
    low = ("FerryDiskLow", faulty.addresses[SMALL_DISK])
    wait_for(lambda: new_alerts(prometheus, faulty) - {low}, {full})
    # The alert is right: the cluster rejects tasks.
    enqueue = ("POST", "/v1/queues/mail/tasks", {"payload": 1, "delay_ms": 86_400_000})
    wait_for(lambda: faulty.request(2, *enqueue).status_code, 507)
    if HAS_TMPFS:
        filler.unlink()
    else:
        faulty.restart(SMALL_DISK)
    wait_for(lambda: new_alerts(prometheus, faulty), set())


def test_lost_nodes_raise_alerts_until_they_return(faulty, prometheus):
    down = {node: ("FerryNodeDown", address) for node, address in faulty.addresses.items()}
    faulty.stop(3)
    wait_for(lambda: new_alerts(prometheus, faulty), {down[3]})
    # The last node is the leader, and must notice that it has lost its majority.
    faulty.ferry("cluster", "transfer", "1")
    faulty.stop(2)
    wait_for(lambda: new_alerts(prometheus, faulty) - {down[2]}, {down[3], ("FerryNoLeader",)})
    faulty.start(2)
    faulty.start(3)
    wait_for(lambda: new_alerts(prometheus, faulty), set())


def test_the_loss_of_all_nodes_raises_one_alert(faulty, prometheus):
    for node in NODES:
        faulty.stop(node)
    wait_for(lambda: new_alerts(prometheus, faulty), {("FerryClusterUnreachable",)})


def test_every_metric_of_the_rules_and_the_dashboard_is_scraped(prometheus):
    variables = [variable["query"] for variable in DASHBOARD["templating"]["list"]]
    text = " ".join([*(rule["expr"] for rule in RULES), *QUERIES, *variables])
    used = set(re.findall(r"[\w:]*ferry_[\w:]+", text))
    assert len(used) > 40
    wait_for(lambda: used - set(prometheus.get("label/__name__/values")), set())


def test_every_query_of_the_dashboard_returns_data(healthy, prometheus):
    healthy.ferry("backup", str(healthy.folder / "backup.ferry"))

    def is_empty(query):
        query = query.replace("$cluster", healthy.name).replace("$queue", ".*")
        series = prometheus.query(query.replace("$__rate_interval", faster("5m")))
        return all(it["value"][1] == "NaN" for it in series)

    wait_for(lambda: [query for query in QUERIES if is_empty(query)], [])
    values = {}
    for variable in DASHBOARD["templating"]["list"][1:]:
        query = variable["query"].replace("$cluster", healthy.name)
        selector, label = re.fullmatch(r"label_values\((.*), (\w+)\)", query).groups()
        values[variable["name"]] = prometheus.get(f"label/{label}/values", **{"match[]": selector})
    assert values == {"cluster": ["faulty", "healthy"], "queue": ["later", "mail", "paused"]}


def test_the_dashboard_counts_each_task_once(healthy, prometheus):
    panel = next(panel for panel in DASHBOARD["panels"] if panel["title"] == "Ready tasks")
    query = panel["targets"][0]["expr"].replace("$cluster", "healthy").replace("$queue", "paused")
    wait_for(lambda: [it["value"][1] for it in prometheus.query(query)], ["1"])


def test_the_healthy_cluster_has_raised_no_alert(healthy, prometheus):
    healthy.ferry("backup", str(healthy.folder / "last.ferry"))
    wait_for(lambda: prometheus.alerts(healthy, "pending|firing"), set())
    assert prometheus.alerts(healthy, ever=True) == set()
    assert prometheus.query('increase(ferry_queue_completed_total{cluster="healthy"}[10s]) > 0')
    rules = [rule for group in prometheus.get("rules")["groups"] for rule in group["rules"]]
    assert [rule["health"] for rule in rules] == ["ok"] * len(RULES)
