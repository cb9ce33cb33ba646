"""Machines for the control plane: a kubelet and containerd, with their own files and cgroups.

They share the network namespace of the tests, and their pods are on its bridge.
"""

import itertools
import json
from pathlib import Path

from control_plane import HOME, KUBECONFIG, apply, start_proxy
from sandbox import FOLDER, HOST, PROGRAMS, sh, start, succeeds, wait_for

PAUSE = "localhost/pause:1"
ADDRESSES = HOME / "addresses"
"""The records of the addresses that pods have, for all machines."""
_volumes = itertools.count(1)


class Machines:
    def __init__(self):
        self.names = []
        self._archives = []
        default = {"storageclass.kubernetes.io/is-default-class": "true"}
        apply(
            {
                "apiVersion": "storage.k8s.io/v1",
                "kind": "StorageClass",
                "metadata": {"name": "local", "annotations": default},
                "provisioner": "kubernetes.io/no-provisioner",
                "volumeBindingMode": "WaitForFirstConsumer",
            }
        )

    def add_image(self, tag):
        """Passes an image from Podman to all machines, in place of a registry."""
        self._archives.append(archive := HOME / f"image-{len(self._archives)}.tar")
        sh(f"podman save --output {archive} {tag}")
        for name in self.names:
            self._import(name, archive)

    def add_pause_image(self, base):
        """Builds the image that holds the namespaces of each pod, and reaps its orphans."""
        (context := HOME / "pause").mkdir()
        (context / "Dockerfile").write_text(
            f'FROM {base}\nCOPY catatonit /\nENTRYPOINT ["/catatonit", "-P"]\nCMD []'
        )
        sh(f"cp {PROGRAMS}/bin/catatonit {context} && podman build --tag {PAUSE} {context}")
        self.add_image(PAUSE)

    def grow_to(self, count):
        new = [f"machine-{number + 1}" for number in range(len(self.names), count)]
        for name in new:
            self._start(name)
        for name in new:
            wait_for(name, lambda name=name: succeeds(f"{_ctr(name)} version"))
            for archive in self._archives:
                self._import(name, archive)
        self.names += new
        ready = f"kubectl wait --for condition=Ready node {' '.join(self.names)}"
        wait_for("the machines", lambda: succeeds(ready))
        if new == self.names:
            start_proxy(new[0])

    def add_volumes(self, count):
        """Gives each machine more folders that look like freshly formatted disks."""
        apply(*(_volume(name) for name in self.names for _ in range(count)))

    def _import(self, name, archive):
        sh(f"{_ctr(name)} images import --no-unpack {archive}")

    def _start(self, name):
        home, address = HOME / name, f"10.88.0.{10 + int(name.split('-')[1])}"
        for folder in ["lib", "log", "cni"]:
            (home / folder).mkdir(parents=True)
        _configure(home, address, cgroup := f"{FOLDER.name}-{name}")
        is_unified = Path("/sys/fs/cgroup/cgroup.controllers").exists()
        hierarchies = "/sys/fs/cgroup/" if is_unified else "/sys/fs/cgroup/*/"
        # Some of their paths cannot be configured.
        script = f"""
            ip address add {address}/16 dev bridge0
            for it in {hierarchies}; do mkdir -p $it/{cgroup}; done
            mount --bind {home}/lib /var/lib
            mount --bind {home}/log /var/log
            mount -t tmpfs tmpfs /run
            containerd --config {home}/containerd.toml 2>{FOLDER}/containerd-{name}.log &
            until {_ctr(name)} version; do sleep 0.2; done
            exec kubelet --config {home}/kubelet.json --kubeconfig {KUBECONFIG} \
                --hostname-override {name} --node-ip {address}"""
        (home / "start").write_text(script)
        start(name, f"exec unshare --mount --uts bash -e {home}/start")


def _ctr(name):
    return f"ctr --address {HOME}/{name}/socket --namespace k8s.io"


def _configure(home, address, cgroup):
    (home / "containerd.toml").write_text(f"""
        version = 2
        disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
        grpc.address = "{home}/socket"
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "{PAUSE}"
        disable_apparmor = true
        restrict_oom_score_adj = true
        cni = {{ bin_dir = "{PROGRAMS}/lib/cni", conf_dir = "{home}/cni" }}""")
    addresses = {"subnet": "10.88.0.0/16", "rangeStart": "10.88.1.1", "gateway": HOST}
    ipam = {"type": "host-local", "dataDir": str(ADDRESSES), "routes": [{"dst": "0.0.0.0/0"}]}
    bridge = {"type": "bridge", "bridge": "bridge0", "hairpinMode": True, "ipam": ipam | addresses}
    network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]}
    (home / "cni/pods.conflist").write_text(json.dumps(network))
    kubelet = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": address,
        "healthzPort": 0,
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "containerRuntimeEndpoint": f"unix://{home}/socket",
        "cgroupRoot": f"/{cgroup}",
        "clusterDNS": [HOST],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        "volumePluginDir": f"{home}/plugins",
        "makeIPTablesUtilChains": False,
        "failSwapOn": False,
        "oomScoreAdj": 0,
        # The disk is not the machine's own.
        "evictionHard": {"memory.available": "1Mi"},
        "imageGCHighThresholdPercent": 100,
        # Passes a changed Secret on sooner than after a minute.
        "syncFrequency": "10s",
    }
    (home / "kubelet.json").write_text(json.dumps(kubelet))


def _volume(machine):
    name = f"volume-{next(_volumes)}"
    (HOME / name / "lost+found").mkdir(mode=0o700, parents=True)
    is_there = {"key": "kubernetes.io/hostname", "operator": "In", "values": [machine]}
    spec = {
        "capacity": {"storage": "20Gi"},
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": "local",
        "local": {"path": str(HOME / name)},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [is_there]}]}},
    }
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name},
        "spec": spec,
    }
