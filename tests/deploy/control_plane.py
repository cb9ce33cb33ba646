"""A Kubernetes cluster of real programs: etcd, the API server, its controllers, the scheduler,
kube-proxy and CoreDNS. `machines` adds the kubelets."""

import json
import os
import secrets

from sandbox import FOLDER, HOST, sh, start, succeeds, wait_for

HOME = FOLDER / "kubernetes"
KUBECONFIG = HOME / "kubeconfig"
# As kubeadm writes it, including the time for which clients may get old addresses.
COREFILE = f""".:53 {{
    bind {HOST}
    errors
    kubernetes cluster.local {{
        kubeconfig {KUBECONFIG} test
        ttl 30
    }}
    cache 30
}}
svc:53 {{
    bind {HOST}
    template ANY ANY {{
        rcode NXDOMAIN
    }}
}}"""


def start_control_plane():
    """Also points `kubectl` and `helm` to it, in this process and its children."""
    HOME.mkdir()
    token = secrets.token_hex(16)
    (HOME / "tokens").write_text(f"{token},admin,admin,system:masters\n")
    (HOME / "Corefile").write_text(COREFILE)
    cluster = {"server": f"https://{HOST}:6443", "certificate-authority": f"{HOME}/apiserver.crt"}
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    KUBECONFIG.write_text(json.dumps(config))
    KUBECONFIG.chmod(0o600)
    os.environ["KUBECONFIG"] = str(KUBECONFIG)
    sh(f"openssl ecparam -genkey -name prime256v1 -noout -out {HOME}/accounts.key")

    start("etcd", "exec etcd --data-dir /run/etcd --logger zap")
    start(
        "kube-apiserver",
        f"""exec kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir {HOME} \
        --advertise-address {HOST} --service-cluster-ip-range 10.96.0.0/24 \
        --token-auth-file {HOME}/tokens --authorization-mode RBAC \
        --service-account-issuer test --service-account-key-file {HOME}/accounts.key \
        --service-account-signing-key-file {HOME}/accounts.key \
        --kubelet-preferred-address-types InternalIP \
        --feature-gates SizeBasedListCostEstimate=false""",
    )
    wait_for("the API server", lambda: succeeds("kubectl get --raw /readyz"))
    options = f"--kubeconfig {KUBECONFIG} --leader-elect=false --secure-port 0"
    start("kube-scheduler", f"exec kube-scheduler {options}")
    start(
        "kube-controller-manager",
        f"exec kube-controller-manager {options} --flex-volume-plugin-dir {HOME}/plugins",
    )
    start("coredns", f"exec coredns -conf {HOME}/Corefile")


def start_proxy(machine):
    """Makes Services work. All machines share a network namespace, so one proxy is enough."""
    # The limit of connections belongs to the whole kernel.
    start(
        "kube-proxy",
        f"""exec kube-proxy --kubeconfig {KUBECONFIG} --hostname-override {machine} \
        --proxy-mode iptables --masquerade-all --conntrack-max-per-core 0 --oom-score-adj 0""",
    )


def get(what):
    """Returns objects of the namespace `ferry`."""
    return json.loads(sh(f"kubectl --namespace ferry get {what} --output json"))


def apply(*objects):
    listed = {"apiVersion": "v1", "kind": "List", "items": objects}
    sh("kubectl apply --filename -", input=json.dumps(listed))


def accept(group, *kinds):
    """Lets the API server store the objects of an operator that does not run, such as `KIND/v1`."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    for kind, version in (it.split("/") for it in kinds):
        names = {"kind": kind, "plural": f"{kind.lower()}s"}
        versions = [{"name": version, "served": True, "storage": True, "schema": schema}]
        apply(
            {
                "apiVersion": "apiextensions.k8s.io/v1",
                "kind": "CustomResourceDefinition",
                "metadata": {"name": f"{names['plural']}.{group}"},
                "spec": {
                    "group": group,
                    "scope": "Namespaced",
                    "names": names,
                    "versions": versions,
                },
            }
        )
    sh("kubectl wait --for condition=Established crd --all")


def empty_namespace():
    """Deletes the namespace `ferry`, and gives its pods no time to stop."""
    sh("""
        kubectl -n ferry delete statefulsets,deployments,replicasets,jobs --all --cascade=orphan
        kubectl -n ferry delete pods --all --grace-period 1
        kubectl delete namespace ferry --ignore-not-found""")
