"""Renders the chart with Helm, without a cluster."""

import json
import shutil

import pytest
import yaml
from cloudcoil.models.keda import v1alpha1 as keda
from cloudcoil.models.prometheus_operator import v1 as rules
from cloudcoil.models.prometheus_operator import v1alpha1 as scraping

from sandbox import REPOSITORY, sh

TEMPLATE = "helm template queue deploy/chart -n jobs --set-string image.repository=r,image.tag=1"
MODELS = {
    "keda.sh/v1alpha1": keda,
    "monitoring.coreos.com/v1": rules,
    "monitoring.coreos.com/v1alpha1": scraping,
}


def render(terminal, **values):
    (terminal.folder / "values.json").write_text(json.dumps(values))
    documents = yaml.safe_load_all(terminal.run(f"{TEMPLATE} -f values.json"))
    return {it["kind"]: it for it in documents if it}


def validate(document):
    """The models are generated from the custom resource definitions of the operators."""
    model = getattr(MODELS[document["apiVersion"]], document["kind"])
    model.model_validate_json(json.dumps(document), strict=True, extra="forbid", by_name=False)


def test_the_manifests_come_from_the_chart(tmp_path):
    shutil.copytree(REPOSITORY / "deploy", tmp_path / "deploy")
    sh(f"scripts/manifests {tmp_path}/deploy && diff -ru deploy {tmp_path}/deploy", cwd=REPOSITORY)
    sh(
        "helm lint --strict deploy/chart --set-string image.repository=r,image.tag=1",
        cwd=REPOSITORY,
    )


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ("replicas=5", "a number of pods changes no members"),
        ("replicaCount=0", "a number of pods changes no members"),
        ("podsInSecret=0", "'/podsInSecret': minimum"),
        ("storage.size=20", "'/storage/size': got number, want string"),
        ("backups.url=s3://a", "'backups' not allowed"),
        ("backup.url=https://a", "'/backup/url'"),
        ("backup.url=s3://a/b", "'/backup/url'"),
        ("backup.keep=0", "'/backup/keep': minimum"),
        ("backup.keep=some", "'/backup/keep'"),
        ("backup.schedule=hourly", "'/backup/schedule'"),
        ("push.mail.queue=mail", "missing property 'url'"),
        ("push.queue.queue=a,push.queue.url=http://a", "must differ from each other, from queue"),
        ("settings.members=1", "comes from `ferry setup`"),
        ("settings.LOG=debug", "'LOG'"),
        ("fullnameOverride=a.b", "must begin with a letter"),
    ],
)
def test_a_wrong_value_is_refused(terminal, values, message):
    assert message in terminal.refused(f"{TEMPLATE} --set {values}")


def test_the_chart_asks_for_an_image(terminal):
    assert "no image is published" in terminal.refused("helm template ferry deploy/chart")


def test_values_arrive_as_they_were_written(terminal):
    settings = {"disk_free_min_bytes": 20_000_000_000, "log": 'a="b", $(POD) #', "fsync": False}
    pod = render(terminal, settings=settings)["StatefulSet"]["spec"]["template"]["spec"]
    assert {it["name"]: it["value"] for it in pod["containers"][0]["env"][1:]} == {
        "FERRY_DISK_FREE_MIN_BYTES": "20000000000",
        "FERRY_FSYNC": "false",
        # Kubernetes reads $$ as $.
        "FERRY_LOG": 'a="b", $$(POD) #',
    }


@pytest.mark.parametrize("restore", [False, True])
def test_the_pods_for_s3_get_its_authority(terminal, restore):
    objects = render(terminal, restore=restore, backup={"url": "s3://a/", "authoritySecret": "ca"})
    pod = (
        objects["Pod"] if restore else objects["CronJob"]["spec"]["jobTemplate"]["spec"]["template"]
    )
    (container,) = pod["spec"]["containers"]
    mount, volume = container["volumeMounts"][-1], pod["spec"]["volumes"][-1]
    assert volume == {"name": mount["name"], "secret": {"secretName": "ca"}}
    path = f"{mount['mountPath']}/authority.pem"
    assert {"name": "SSL_CERT_FILE", "value": path} in container["env"]


def test_the_pod_of_push_outlasts_its_requests(terminal):
    push = {"mail": {"queue": "mail", "url": "http://web", "timeoutSeconds": 900}}
    pod = render(terminal, push=push)["Deployment"]["spec"]["template"]["spec"]
    assert pod["containers"][0]["command"][-2:] == ["--timeout", "900s"]
    assert pod["terminationGracePeriodSeconds"] > 900


def test_the_network_policy_admits_the_pods_of_the_chart_and_keeps_the_port_of_the_nodes(terminal):
    shop = {"namespaceSelector": {"matchLabels": {"name": "shop"}}}
    values = {"backup": {"url": "s3://a/"}, "relay": {"shop": {}}}
    objects = render(terminal, networkPolicy={"clients": [shop]}, **values)
    objects["CronJob"] = objects["CronJob"]["spec"]["jobTemplate"]
    peer, api = objects["NetworkPolicy"]["spec"]["ingress"]

    def admitted(rule):
        selector = rule["from"][0]["podSelector"]["matchLabels"].items()
        pods = {
            kind: it["spec"]["template"] for kind, it in objects.items() if "template" in it["spec"]
        }
        return {kind for kind, pod in pods.items() if selector <= pod["metadata"]["labels"].items()}

    assert (peer["ports"], admitted(peer)) == ([{"port": 7201}], {"StatefulSet"})
    assert admitted(api) == {"StatefulSet", "CronJob", "Deployment"}
    assert api["from"][1:] == [shop]


def test_the_objects_for_prometheus_follow_the_values(terminal):
    backup = {"url": "s3://a/", "alertAfterHours": 48}
    objects = render(terminal, monitoring={"enabled": True}, backup=backup, podsInSecret=5)
    validate(objects["ScrapeConfig"])
    validate(objects["PrometheusRule"])
    (listed,) = objects["ScrapeConfig"]["spec"]["staticConfigs"]
    assert listed["targets"] == [f"queue-{n}.queue-nodes.jobs.svc:7101" for n in range(5)]
    assert json.loads(objects["ConfigMap"]["data"]["ferry-dashboard.json"])["panels"]

    shipped = yaml.safe_load((REPOSITORY / "deploy/monitoring/ferry-rules.yml").read_text())
    both = [shipped, objects["PrometheusRule"]["spec"]]
    before, after = ([rule for it in file["groups"] for rule in it["rules"]] for file in both)
    old, never = (new for rule, new in zip(before, after, strict=True) if rule != new)
    assert old["expr"].endswith("> 48 * 3600") and "48 hours" in old["annotations"]["summary"]
    assert (never["alert"], never["for"]) == ("FerryNoBackup", "48h")


def test_the_objects_for_keda_are_valid_and_fit_the_workers():
    text = (REPOSITORY / "deploy/kubernetes/workers.yaml").read_text()
    workers, authentication, scaled = yaml.safe_load_all(text)
    validate(authentication)
    validate(scaled)
    with pytest.raises(ValueError, match="maxReplicas"):
        validate(scaled | {"spec": scaled["spec"] | {"maxReplicas": 1}})

    pod = workers["spec"]["template"]["spec"]
    command = pod["containers"][0]["command"]
    slots = int(command[command.index("--slots") + 1])
    minutes = int(command[command.index("--timeout") + 1].removesuffix("m"))
    forecast, running = (float(it["metadata"]["targetValue"]) for it in scaled["spec"]["triggers"])
    assert forecast < running == slots
    assert pod["terminationGracePeriodSeconds"] > minutes * 60
    assert scaled["spec"]["scaleTargetRef"]["name"] == workers["metadata"]["name"]
