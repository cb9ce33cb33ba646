"""Steps and checks that the tests in Kubernetes share."""

import contextlib
import json

from control_plane import get
from load import Load

PAGE, BACKUPS = "kubernetes.md", "kubernetes-backups.md"
UPGRADE = "helm upgrade ferry deploy/chart -n ferry -f values.yaml"
HOSTS = [f"ferry-{ordinal}.ferry-nodes.ferry.svc" for ordinal in range(3)]
ROUTES = {
    "service": "https://ferry.ferry.svc:7101",
    "pods": ",".join(f"https://{host}:7101" for host in HOSTS),
}


def install(operator, heading="Start a cluster"):
    operator.follow(PAGE, heading)
    operator.follow(PAGE, "Use it from your machine")


def schedule_backups(operator, bucket):
    (operator.folder / "s3.env").write_text(bucket.env_file())
    operator.follow(BACKUPS, "Schedule backups")


@contextlib.contextmanager
def under_load(operator):
    with contextlib.closing(Load(ROUTES, operator.env, operator.folder)) as load:
        load.wait_for_progress()
        yield load
        load.verify()


def nodes():
    """Returns the pods of the nodes by their names."""
    pods = get("pods --selector app.kubernetes.io/name=ferry")["items"]
    return {pod["metadata"]["name"]: pod for pod in pods}


def wait_for_members(operator, ids):
    operator.run("kubectl -n ferry rollout status statefulset/ferry")
    assert [node["id"] for node in operator.json("ferry cluster --json")["nodes"]] == ids


def assert_no_crash():
    assert {pod["status"]["containerStatuses"][0]["restartCount"] for pod in nodes().values()} == {
        0
    }


def evict(pod):
    """Returns the command with which a drain removes a pod."""
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    path = f"/api/v1/namespaces/ferry/pods/{pod}/eviction"
    return f"kubectl create --raw {path} -f - <<< '{json.dumps(eviction)}'"
