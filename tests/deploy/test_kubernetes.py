"""Runs deploy/kubernetes with the commands of docs/operate/kubernetes.md."""

import contextlib
import json
import os
import re
import shlex
import shutil
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from containers import PATIENCE, Engine
from control_plane import PORT, Kubernetes
from image import REPOSITORY
from kubelet import ENGINE_LOCK, new_volume
from load import FERRY, Load

PAGE = (REPOSITORY / "docs/operate/kubernetes.md").read_text()
HOSTS = [f"ferry-{ordinal}.ferry-nodes.ferry.svc" for ordinal in range(3)]
ROUTES = {
    "service": "https://ferry.ferry.svc:7101",
    "pods": ",".join(f"https://{host}:7101" for host in HOSTS),
}


class Operator:
    """Types commands in a folder that looks like the repository."""

    def __init__(self, kubernetes: Kubernetes, folder: Path) -> None:
        self.kubernetes = kubernetes
        self.folder = folder
        self.env = {"PATH": os.environ["PATH"]}
        self.printed = ""
        (folder / "deploy").symlink_to(REPOSITORY / "deploy")

    def follow(self, heading: str) -> None:
        """Runs the first block of commands below a heading of the page."""
        block = re.search(rf"^## {heading}\n.*?^```sh\n(.*?)^```", PAGE, re.MULTILINE | re.DOTALL)
        assert block, heading
        for line in block[1].splitlines():
            self.type(line)

    def type(self, line: str) -> str:
        match shlex.split(line):
            case ["kubectl", *words]:
                self.kubernetes.kubectl(words, self.folder)
            case [".", path]:
                exports = shlex.split((self.folder / path).read_text())
                self.env |= dict(word.split("=", 1) for word in exports if word != "export")
            case ["ferry", *words]:
                timeout = [] if words[0] == "setup" else ["--request-timeout", "50s"]
                done = subprocess.run(
                    [FERRY, *timeout, *words],
                    cwd=self.folder,
                    env=self.env,
                    capture_output=True,
                    text=True,
                    timeout=PATIENCE,
                    check=False,
                )
                assert done.returncode == 0, f"{line}\n{done.stderr}"
                self.printed += done.stderr
                return done.stdout
            case _:
                raise NotImplementedError(line)
        return ""

    def wait_for_members(self, ids: list[int]) -> None:
        self.type("kubectl -n ferry rollout status statefulset/ferry")
        assert [node["id"] for node in self.status()["nodes"]] == ids

    def status(self) -> dict:
        return json.loads(self.type("ferry cluster --json"))

    def assert_no_crash(self) -> None:
        """Checks that no container has been restarted, and that each one has stopped cleanly."""
        for pod in self.kubernetes.past_pods:
            assert [it.exit_code() for it in pod.containers] == [0], pod.name
        for pod in self.kubernetes.pods.values():
            assert [it.exit_code() for it in pod.containers] == [None], pod.name


@pytest.fixture
def operator(engine: Engine, tmp_path: Path) -> Iterator[Operator]:
    """Starts all pods at once, before their names resolve."""
    operator = Operator(Kubernetes(engine), tmp_path)
    try:
        # The variables of this Service resemble the settings http_hosts and http_listen.
        ports = [{"name": "https", "port": 443}]
        service = {"kind": "Service", "metadata": {"name": "ferry-http"}, "spec": {"ports": ports}}
        operator.kubernetes.apply(service)
        operator.follow("Start a cluster")
        operator.follow("Use it from your machine")
        operator.assert_no_crash()
        yield operator
    finally:
        operator.kubernetes.close()


@contextlib.contextmanager
def under_load(operator: Operator) -> Iterator[Load]:
    # Otherwise the tests know no names of pods, like the machine of an operator.
    operator.kubernetes.engine.share_names()
    with contextlib.closing(Load(ROUTES, operator.env, operator.folder)) as load:
        load.wait_for_progress()
        yield load
        load.verify()


def test_a_rolling_restart_with_new_addresses_fails_no_call(operator: Operator) -> None:
    pods = operator.kubernetes.pods
    environment = Path(f"/proc/{pods['ferry-0'].containers[0].pid}/environ").read_text()
    assert "FERRY_PORT=tcp://" in environment
    assert "FERRY_HTTP_SERVICE_PORT_HTTPS=443" in environment
    before = {name: pod.network.address for name, pod in pods.items()}
    with under_load(operator):
        operator.follow("Restart, upgrade or change a setting")
    assert all(pods[name].network.address != address for name, address in before.items())
    assert pods["ferry-0"].network.address == before["ferry-1"]
    operator.assert_no_crash()


def test_pods_swap_their_addresses_and_load_a_renewed_secret(operator: Operator) -> None:
    kubernetes = operator.kubernetes
    with under_load(operator) as load:
        # The remaining node remembers addresses at which the other node answers now.
        first, second = (kubernetes.pods[it].network.address for it in ["ferry-0", "ferry-1"])
        kubernetes.next_addresses = {"ferry-0": second, "ferry-1": first}
        operator.type("kubectl -n ferry delete pod/ferry-0 pod/ferry-1")
        operator.wait_for_members([1, 2, 3])
        assert kubernetes.pods["ferry-0"].network.address == second
        load.wait_for_progress()

        operator.follow("Renew the certificates")
        for node, host in enumerate(HOSTS, 1):
            new = (operator.folder / f"ferry-setup/node-{node}/certificate.pem").read_text()
            kubernetes.wait(host, lambda h=host, n=new: ssl.get_server_certificate((h, PORT)) == n)
    operator.assert_no_crash()


def test_a_leader_that_loses_its_volume_is_replaced_without_a_failed_call(
    operator: Operator, engine: Engine
) -> None:
    kubernetes = operator.kubernetes
    operator.type("ferry cluster transfer 2")
    with under_load(operator):
        with ENGINE_LOCK:
            lost = kubernetes.pods["ferry-1"]
            lost.delete()
            lost.containers[0].kill()
            kubernetes.claims["data-ferry-1"] = new_volume(engine)

        def message() -> str | None:
            pod = kubernetes.pods["ferry-1"]
            crashed = [it for it in pod.containers if pod is not lost and it.exit_code()]
            return crashed[0].logs() if crashed else None

        logs = kubernetes.wait("the crash of the new pod", message)
        assert "has seen node 2 with another disk" in logs
        assert "docs/operate/kubernetes.md" in logs
        operator.follow("Replace a lost volume")
        operator.wait_for_members([1, 3, 4])
    # The new node has all tasks, and can lead.
    operator.type("ferry cluster transfer 4")
    assert "hello" in operator.type("ferry dequeue mail")
    for command in re.findall(
        r"^kubectl.*pvc/data-ferry-1.*|^ferry cluster add.*y-1.*", PAGE, re.M
    ):
        assert command in operator.printed


def test_a_cluster_grows_to_five_nodes_and_shrinks_again(operator: Operator) -> None:
    with under_load(operator):
        operator.follow("Grow to five nodes")
        operator.wait_for_members([1, 2, 3, 4, 5])
        operator.follow("Shrink to three nodes")
        operator.wait_for_members([1, 2, 3])
    operator.assert_no_crash()


def test_a_backup_is_restored_in_a_new_namespace(operator: Operator, engine: Engine) -> None:
    operator.follow("Take a backup")
    operator.kubernetes.close()
    operator.kubernetes = Kubernetes(engine)
    shutil.rmtree(operator.folder / "ferry-setup")
    operator.follow("Restore a backup")
    operator.type("kubectl -n ferry port-forward service/ferry 7101 &")
    operator.type("ferry queues resume --all")
    assert "hello" in operator.type("ferry dequeue mail")
