"""Sends the requests of KEDA to a node, and runs the pods of workers.yaml and bridges.yaml."""

import functools
import json
import math
import os
import re
import ssl
import subprocess
from pathlib import Path

import httpx
import pytest
import yaml

from containers import PATIENCE, Mount, wait_for
from image import REPOSITORY
from manual import commands
from postgres_in_network import PostgresInNetwork

MANIFEST = (REPOSITORY / "deploy/kubernetes/workers.yaml").read_text()
OBJECTS = {document["kind"]: document for document in yaml.safe_load_all(MANIFEST)}
POD = OBJECTS["Deployment"]["spec"]["template"]["spec"]
TRIGGERS = {trigger["name"]: trigger for trigger in OBJECTS["ScaledObject"]["spec"]["triggers"]}
BRIDGES = (REPOSITORY / "deploy/kubernetes/bridges.yaml").read_text()
PUSH, RELAY = (it["spec"]["template"]["spec"] for it in yaml.safe_load_all(BRIDGES))
SERVICE = "ferry.ferry.svc"

# Stores a Secret as the folder NAMESPACE/NAME.
KUBECTL = """
kubectl() {
    [ "$1" = create ] || return 0
    mkdir -p "$6/$4"
    for file in "${@:7}"; do file="${file#--from-file=}"; cp "${file#*=}" "$6/$4/${file%%=*}"; done
}
"""


class Example:
    """A node behind the name of the Service, prepared with the commands of the manual."""

    def __init__(self, engine, folder):
        self.engine = engine
        self.folder = folder
        setup = engine.volume()
        arguments = ["setup", "--cluster", "test", "node", "--name", SERVICE, "--to", "/setup"]
        engine.run(arguments, mounts=[Mount(setup, "/setup")])
        network = engine.attach()
        self.names = {"node": [network.address], SERVICE: [network.address]}
        engine.set_names(self.names)
        engine.share_names()
        mounts = [Mount(setup / "node-1", "/etc/ferry")]
        engine.start(["serve", "--config", "/etc/ferry/ferry.toml"], mounts=mounts, network=network)
        self.environment = {
            "PATH": os.environ["PATH"],
            "FERRY_BIN": str(Path(os.environ["FERRY_BIN"]).resolve()),
            "FERRY_SERVER": f"https://{SERVICE}:7101",
            "FERRY_AUTHORITY": str(setup / "client/authority.pem"),
            "FERRY_API_KEY_FILE": str(setup / "client/operator.key"),
        }
        self.shell(KUBECTL + commands("autoscaling.md", "Install the example"))

    def shell(self, script):
        ferry = 'ferry() { "$FERRY_BIN" --timeout-ms 60s "$@"; }\n'
        return subprocess.check_output(
            ["bash", "-eo", "pipefail", "-c", ferry + script],
            cwd=self.folder,
            env=self.environment,
            text=True,
        )

    def secret(self, kind, name, key):
        return (self.folder / OBJECTS[kind]["metadata"]["namespace"] / name / key).read_text()

    def metric(self, name):
        """Reads the value of a trigger as the scaler `metrics-api` does."""
        trigger, authentication = TRIGGERS[name], OBJECTS["TriggerAuthentication"]
        assert (trigger["type"], trigger["metadata"]["authMode"]) == ("metrics-api", "bearer")
        assert trigger["authenticationRef"]["name"] == authentication["metadata"]["name"]
        given = {
            it["parameter"]: self.secret("TriggerAuthentication", it["name"], it["key"])
            for it in authentication["spec"]["secretTargetRef"]
        }
        headers = {"Authorization": f"Bearer {given['token']}", "Accept-Encoding": "gzip"}
        with httpx.Client(
            verify=ssl.create_default_context(cadata=given["ca"]), trust_env=False, timeout=PATIENCE
        ) as client:
            request = httpx.Request("GET", trigger["metadata"]["url"], headers=headers)
            document = client.send(request).raise_for_status().json()
        path = trigger["metadata"]["valueLocation"].split(".")
        value = functools.reduce(dict.__getitem__, path, document)
        assert isinstance(value, int)
        return value

    def pods(self):
        """Returns the number of pods that the autoscaler would ask for."""
        assert {trigger["metricType"] for trigger in TRIGGERS.values()} == {"AverageValue"}
        targets = {name: float(it["metadata"]["targetValue"]) for name, it in TRIGGERS.items()}
        return max(math.ceil(self.metric(name) / target) for name, target in targets.items())

    def start(self, pod, network):
        (container,) = pod["containers"]
        volumes = {}
        for volume in pod["volumes"]:
            folder = volumes[volume["name"]] = self.engine.volume(like="/tmp")
            if not (secret := volume.get("secret")):
                continue
            keys = [path.name for path in self.folder.glob(f"*/{secret['secretName']}/*")]
            for item in secret.get("items", [{"key": key, "path": key} for key in keys]):
                text = self.secret("Deployment", secret["secretName"], item["key"])
                (folder / item["path"]).write_text(text)
                (folder / item["path"]).chmod(0o644)
        return self.engine.start(
            entrypoint=container["command"],
            env={it["name"]: it["value"] for it in container["env"]},
            mounts=[
                Mount(volumes[it["name"]], it["mountPath"], it.get("readOnly", False))
                for it in container["volumeMounts"]
            ],
            network=network,
            user="{runAsUser}:{runAsGroup}".format(**pod["securityContext"]),
            read_only=container["securityContext"]["readOnlyRootFilesystem"],
        )


def test_the_numbers_of_the_example_fit_together():
    command = POD["containers"][0]["command"]
    slots = int(command[command.index("--slots") + 1])
    minutes = int(command[command.index("--timeout") + 1].removesuffix("m"))
    assert float(TRIGGERS["forecast"]["metadata"]["targetValue"]) < slots
    assert float(TRIGGERS["running"]["metadata"]["targetValue"]) == slots
    assert POD["terminationGracePeriodSeconds"] > minutes * 60
    target = OBJECTS["ScaledObject"]["spec"]["scaleTargetRef"]["name"]
    assert target == OBJECTS["Deployment"]["metadata"]["name"]


def test_the_workers_scale_from_zero_and_finish_their_tasks_after_sigterm(engine, tmp_path):
    example = Example(engine, tmp_path)
    assert example.pods() == 0
    example.shell("ferry enqueue mail 1 --delay 1h")
    assert example.pods() == 0

    example.shell("ferry tasks cancel t1; ferry queues delete mail")
    with pytest.raises(httpx.HTTPStatusError, match="404"):
        example.pods()
    example.shell("for _ in {1..2000}; do echo 1; done | ferry enqueue mail -")
    assert (example.metric("forecast"), example.pods()) == (1, 1)

    worker = example.start(POD, engine.attach())
    wait_for("ten running tasks", lambda: example.metric("running") == 10)
    wait_for("a finished task", lambda: " done" in worker.logs())
    assert worker.stop() == 0
    counts = json.loads(example.shell("ferry queues show mail --json"))["counts"]
    assert counts["succeeded"] >= 10
    assert counts["succeeded"] + counts["ready"] == 2000
    assert "0 failed" in worker.stdout().decode() + worker.logs()

    # A slot finishes at most 30 tasks of a second within the 30 seconds of `slo_ms`.
    assert example.metric("forecast") >= counts["ready"] / 30
    assert example.pods() >= counts["ready"] / 30 / 8 > 1
    example.shell("ferry queues pause mail")
    assert example.pods() > 1


def test_the_pod_of_push_outlasts_its_requests():
    command = PUSH["containers"][0]["command"]
    minutes = int(command[command.index("--timeout") + 1].removesuffix("m"))
    assert PUSH["terminationGracePeriodSeconds"] > minutes * 60


def test_the_bridges_take_a_row_to_a_url(engine, tmp_path):
    example = Example(engine, tmp_path)
    network = engine.attach()
    engine.set_names(example.names | {"web.shop.svc": [network.address]})
    respond = r"printf 'HTTP/1.1 204 No Content\r\n\r\n'"
    target = ["busybox", "nc", "-l", "-p", "8000", "-e", "sh", "-c", f"read _; {respond}; cat >&2"]
    engine.start(entrypoint=target, network=network)
    push_secret, relay_secret = re.findall("kubectl create .*", BRIDGES)
    with PostgresInNetwork(["nsenter", f"--net=/run/netns/{network.name}"]) as database:
        sql = example.shell(f"""{KUBECTL}
            cp "$FERRY_AUTHORITY" authority.pem
            ferry push --new-secret > push.key
            echo {database.url} > database.url
            ferry api-keys create push --consume mail > api.key; {push_secret}
            ferry api-keys create relay --produce mail > api.key; {relay_secret}
            ferry relay --print-schema""")
        sql += """INSERT INTO ferry_outbox (queue, body) VALUES ('mail', '{"payload": 1}')"""
        database.execute(sql)
        pods = [example.start(pod, network) for pod in [PUSH, RELAY]]
        wait_for("the task", lambda: example.shell("ferry tasks --state succeeded --json"))
        assert [pod.stop() for pod in pods] == [0, 0]
