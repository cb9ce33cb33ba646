"""Installs, upgrades and restores Ferry in Kubernetes, with the commands of the manual."""

import os
import shutil

import engine
from control_plane import accept, empty_namespace, get
from drills import (
    BACKUPS,
    PAGE,
    ROUTES,
    UPGRADE,
    assert_no_crash,
    evict,
    install,
    nodes,
    schedule_backups,
    under_load,
    wait_for_members,
)
from sandbox import repetition, wait_for
from terminal import blocks

TASKS = """
from ferry_queue import App, Context

app = App()

def note(text):
    with open("effects", "a") as effects:
        print(text, file=effects)
    return text

@app.task
def order(task: Context) -> str:
    charged = task.run("charge", note, "charged")
    by = task.wait("approval").value
    return f"{charged}, {task.run('ship', note, 'shipped')} for {by}"
"""


def test_helm_installs_a_cluster_with_backups_that_loses_only_one_node_to_evictions(
    operator, bucket
):
    # The variables of this Service would resemble the settings http_hosts and http_listen.
    operator.run("kubectl apply -f deploy/kubernetes/namespace.yaml")
    operator.run("kubectl -n ferry create service clusterip ferry-http --tcp 443")
    install(operator)
    assert len({pod["spec"]["nodeName"] for pod in nodes().values()}) == 3
    assert "violates PodSecurity" in operator.refused("kubectl -n ferry run root --image none")
    operator.follow(PAGE, "Connect programs")
    schedule_backups(operator, bucket)
    operator.env |= bucket.env()
    url = f"s3://backups/production/{bucket.names('production')[-1]}"
    assert operator.json(f"ferry inspect {url} --json")["api_keys"] == 2

    accept("monitoring.coreos.com", "ScrapeConfig/v1alpha1", "PrometheusRule/v1")
    operator.follow(PAGE, "Monitor it")
    (scraped,) = get("scrapeconfigs")["items"]
    secret = scraped["spec"]["authorization"]["credentials"]["name"]
    target = scraped["spec"]["staticConfigs"][0]["targets"][0]
    metrics = operator.run(f"""
        key=$(kubectl -n ferry get secret {secret} -o jsonpath='{{.data.api\\.key}}' | base64 -d)
        curl -sSf --cacert "$FERRY_AUTHORITY" --oauth2-bearer "$key" https://{target}/metrics""")
    assert "ferry_last_backup_at_seconds 1" in metrics

    # The level `restricted` only warns of templates, and refuses their pods later.
    accept("keda.sh", "TriggerAuthentication/v1alpha1", "ScaledObject/v1alpha1")
    check = "kubectl -n ferry apply --server-side --force-conflicts"
    check += " --dry-run=server --warnings-as-errors"
    files = "{backup,bridges,restore,workers}.yaml"
    operator.run(f"{check} -k deploy/kubernetes; {check} --filename=deploy/kubernetes/{files}")

    assert "has files for 3 pods" in operator.refused(f"{UPGRADE} --set podsInSecret=5")
    assert "has files for 3 pods" in operator.refused(f"{UPGRADE} --set podsInSecret=1")
    assert "still has pods or volumes" in operator.refused(f"{UPGRADE} --set restore=true")
    assert_no_crash()

    wait_for("the budget", lambda: get("pdb ferry")["status"]["disruptionsAllowed"] == 1)
    operator.run(evict("ferry-0"))
    assert "would violate the pod's disruption budget" in operator.refused(evict("ferry-1"))


@repetition
def test_an_upgrade_from_the_last_release_under_load_fails_no_call(operator, machines, image):
    machines.add_image(engine.build("registry.example.com/ferry:old", os.environ["FERRY_OLD_BIN"]))
    operator.run(blocks(PAGE, "Start a cluster")[0].replace('tag: "1"', "tag: old"))
    operator.follow(PAGE, "Use it from your machine")
    before = operator.json("ferry cluster --json")
    with under_load(operator):
        operator.run("""sed -i 's/tag: old/tag: "1"/' values.yaml""")
        operator.follow(PAGE, "Restart, upgrade or change a setting")
    after = operator.json("ferry cluster --json")
    assert after["format_level"] >= before["format_level"]
    assert {pod["spec"]["containers"][0]["image"] for pod in nodes().values()} == {image}
    operator.run("ferry api-keys create backup --backup")
    assert_no_crash()


@repetition
def test_a_task_between_two_steps_ends_after_the_loss_of_all_volumes(operator, bucket):
    install(operator)
    (operator.folder / "tasks.py").write_text(TASKS)
    python = operator.env["FERRY_PYTHON"]
    operator.run(f"FERRY_SERVER={ROUTES['service']} $(dirname {python})/ferry-worker tasks &")
    task = operator.run(f"{python} -c 'import tasks; print(tasks.order.enqueue().id)'").strip()
    wait_for("the wait", lambda: "approval" in operator.run(f"ferry tasks steps {task}"))
    for name in bucket.names("production"):
        bucket.request("DELETE", f"/production/{name}")
    schedule_backups(operator, bucket)
    operator.run("ferry enqueue after-the-backup 1")

    remove, restore = blocks(BACKUPS, "Restore a backup")
    operator.run(remove)
    assert get("pvc")["items"] == []
    operator.run(restore)
    wait_for_members(operator, [1, 2, 3])
    operator.run("ferry queues resume --all")
    assert "after-the-backup" not in operator.run("ferry queues")
    operator.run(f"ferry tasks signal {task} approval operator")
    wait_for("the end", lambda: operator.json(f"ferry tasks show {task}")["state"] == "succeeded")
    assert operator.json(f"ferry tasks show {task}")["result"] == "charged, shipped for operator"
    assert (operator.folder / "effects").read_text() == "charged\nshipped\n"

    # The schedule goes on, and a later upgrade keeps the volume that the restore has made.
    operator.run(f"{UPGRADE} --set 'backup.schedule=* * * * *,backup.keep=1'")
    before = set(bucket.names("production"))
    new = wait_for("a backup", lambda: set(bucket.names("production")) - before)
    wait_for("its expiry", lambda: new.isdisjoint(bucket.names("production")))
    assert before <= set(bucket.names("production"))
    assert [it["metadata"].get("deletionTimestamp") for it in get("pvc")["items"]] == [None] * 3


@repetition
def test_the_manifests_start_a_cluster_restore_a_file_and_pass_to_helm(operator, machines):
    install(operator, "Start without Helm")
    operator.run("ferry backup monday.ferry")
    empty_namespace()
    machines.add_volumes(1)
    shutil.rmtree(operator.folder / "ferry-setup")
    operator.follow(BACKUPS, "Restore without Helm")
    operator.run("ferry queues resume --all")
    operator.run(blocks(PAGE, "Start a cluster")[0].split("ferry setup")[0])
    operator.follow(PAGE, "Move to Helm")
    assert "hello" in operator.run("ferry dequeue mail")
