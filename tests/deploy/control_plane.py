"""A stand-in for Kubernetes with one StatefulSet: its controller, names, Services and `kubectl`.

A new pod gets an address that another pod has had, if one is free.
"""

import contextlib
import copy
import itertools
import select
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TypeVar

import yaml

from containers import GATEWAY, Engine, wait_for
from kubelet import ENGINE_LOCK, Document, Pod, new_volume

LAG = 0.5
"""Seconds after which names and Services reflect a change of the pods."""

PORT = 7101
T = TypeVar("T")


def links(service: Document) -> dict[str, str]:
    """Returns the variables that a Service with an address adds to each pod of its namespace."""
    prefix = service["metadata"]["name"].upper().replace("-", "_")
    found = {"SERVICE_HOST": GATEWAY}
    for port in service["spec"]["ports"]:
        number, url = str(port["port"]), f"tcp://{GATEWAY}:{port['port']}"
        found = {"SERVICE_PORT": number, "PORT": url} | found
        found[f"SERVICE_PORT_{port['name'].upper()}"] = number
        for suffix, value in {"": url, "_PROTO": "tcp", "_PORT": number, "_ADDR": GATEWAY}.items():
            found[f"PORT_{number}_TCP{suffix}"] = value
    return {f"{prefix}_{name}": value for name, value in found.items()}


class Proxy:
    """Passes each connection to the next address of `targets`, and closes it if that fails."""

    def __init__(self, address: str, targets: Callable[[], list[str]]) -> None:
        self._listener = socket.create_server((address, PORT))
        self._targets = targets
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        """Stops accepting connections."""
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            for turn in itertools.count():
                client, _ = self._listener.accept()
                threading.Thread(target=self._copy, args=[client, turn], daemon=True).start()

    def _copy(self, client: socket.socket, turn: int) -> None:
        with client, contextlib.suppress(OSError):
            if not (targets := self._targets()):
                return
            with socket.create_connection((targets[turn % len(targets)], PORT)) as server:
                other = {client: server, server: client}
                for end in other:
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                while True:
                    for end in select.select(list(other), [], [])[0]:
                        if not (data := end.recv(1 << 16)):
                            return
                        other[end].sendall(data)


class Kubernetes:
    """Keeps the pods in the state that the applied manifests describe."""

    def __init__(self, engine: Engine) -> None:
        self.pods: dict[str, Pod] = {}
        self.past_pods: list[Pod] = []
        self.claims: dict[str, Path] = {}
        self.next_addresses: dict[str, str] = {}
        """Addresses for the next pods with these names. Such a pod waits until its one is free."""
        self.endpoints: list[str] = []
        """Addresses to which the Service sends new connections."""
        self.engine = engine
        self._namespace = "default"
        self._secrets: dict[str, Document] = {}
        self._services: dict[str, Document] = {}
        self._set: Document | None = None
        self._deleted_claims: set[str] = set()
        self._fresh = (f"10.88.1.{number}" for number in range(1, 255))
        self._changes: deque[tuple[float, dict[str, list[str]], list[str]]] = deque()
        self._error: BaseException | None = None
        self._closed = threading.Event()
        self._proxies = {GATEWAY: Proxy(GATEWAY, lambda: self.endpoints)}
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Ends all pods at once, and deletes their claims."""
        self._closed.set()
        self._thread.join()
        for pod in self.pods.values():
            pod.delete()
            for container in pod.containers:
                container.kill()
        wait_for("the end of the pods", lambda: all(pod.is_gone for pod in self.pods.values()))
        while self._proxies:
            self._proxies.popitem()[1].close()

    def wait(self, what: str, probe: Callable[[], T | None]) -> T:
        """Returns the first true value of `probe`. Fails if the stand-in itself has failed."""

        def checked() -> T | None:
            with ENGINE_LOCK:
                for error in [self._error, *(pod.error for pod in self.pods.values())]:
                    if error:
                        raise error
                return probe()

        return wait_for(what, checked)

    def apply(self, document: Document) -> None:
        """Creates or replaces an object."""
        name = document["metadata"]["name"]
        with ENGINE_LOCK:
            match document["kind"]:
                case "Secret":
                    assert document["metadata"]["namespace"] == self._namespace
                    self._secrets[name] = document
                    for pod in self.pods.values():
                        if pod.network:
                            pod.update(self._secrets)
                case "Service":
                    self._services[name] = document
                case "StatefulSet":
                    assert document["spec"]["podManagementPolicy"] == "Parallel"
                    self._set = document
                case "Pod":
                    claims = {
                        volume["name"]: self.claims[claim["claimName"]]
                        for volume in document["spec"]["volumes"]
                        if (claim := volume.get("persistentVolumeClaim"))
                    }
                    self.pods[name] = Pod(name, document, claims)
                case kind:
                    assert kind in ["Namespace", "PodDisruptionBudget"], kind

    def kubectl(self, words: list[str], folder: Path) -> None:
        """Plays a command in a folder. Fails on a command that it cannot play."""
        if words[0] == "-n":
            assert words[1] == self._namespace
            words = words[2:]
        match words:
            case ["apply", "-k", path]:
                self._kustomize(folder / path)
            case ["apply", "-f", path]:
                self._apply_file(folder / path)
            case ["scale", "statefulset/ferry", "--replicas", count]:
                self._spec()["replicas"] = int(count)
            case ["rollout", "restart", "statefulset/ferry"]:
                template = copy.deepcopy(self._spec()["template"])
                template["metadata"]["annotations"] = {"restartedAt": time.time()}
                self._spec()["template"] = template
            case ["rollout", "status", "statefulset/ferry"]:
                self.wait("the rollout", self._is_rolled_out)
            case ["port-forward", "service/ferry", "7101", "&"]:
                if "127.0.0.1" not in self._proxies:
                    self._proxies["127.0.0.1"] = Proxy("127.0.0.1", lambda: self.endpoints)
            case ["delete", *arguments]:
                self._delete(arguments)
            case ["wait", condition, *arguments]:
                self._wait_for_pods(condition.removeprefix("--for="), arguments)
            case ["exec", "-i", pod, "--", *command, "<", path]:
                container = self.pods[pod].execute(command, (folder / path).read_bytes())
                assert container.wait() == 0, container.logs()
            case _:
                raise NotImplementedError(words)

    def _spec(self) -> Document:
        assert self._set
        return self._set["spec"]

    def _apply_file(self, path: Path) -> None:
        for document in yaml.safe_load_all(path.read_text()):
            self.apply(document)

    def _kustomize(self, folder: Path) -> None:
        kustomization = yaml.safe_load((folder / "kustomization.yaml").read_text())
        with ENGINE_LOCK:
            self._namespace = kustomization["namespace"]
            for resource in kustomization["resources"]:
                self._apply_file(folder / resource)
            self._spec()["replicas"] = kustomization["replicas"][0]["count"]

    def _delete(self, arguments: list[str]) -> None:
        objects = [word.split("/") for word in arguments if not word.startswith("--")]
        with ENGINE_LOCK:
            self._deleted_claims |= {name for kind, name in objects if kind == "pvc"}
            pods = [self.pods[name] for kind, name in objects if kind == "pod"]
            for pod in pods:
                pod.delete()
        if "--wait=false" not in arguments:
            self.wait("the pods to end", lambda: all(pod in self.past_pods for pod in pods))
            self.wait("the claims to go", lambda: not self._deleted_claims)

    def _wait_for_pods(self, condition: str, arguments: list[str]) -> None:
        is_met = {
            "create": lambda name: name in self.pods,
            "delete": lambda name: name not in self.pods,
            "condition=Ready": lambda name: self.pods[name].is_ready,
        }[condition]
        names = [word.removeprefix("pod/") for word in arguments if word.startswith("pod/")]
        self.wait(condition, lambda: all(map(is_met, names)))

    def _wanted(self) -> list[str]:
        if not self._set:
            return []
        name = self._set["metadata"]["name"]
        return [f"{name}-{ordinal}" for ordinal in range(self._spec()["replicas"])]

    def _is_current(self, pod: Pod) -> bool:
        return pod.template is self._spec()["template"] and pod.is_ready and not pod.is_deleted

    def _is_rolled_out(self) -> bool:
        is_complete = set(self.pods) == set(self._wanted())
        pods = self.pods.values()
        return is_complete and all(map(self._is_current, pods)) and bool(self.endpoints)

    def _run(self) -> None:
        try:
            while not self._closed.wait(0.05):
                with ENGINE_LOCK:
                    self._reconcile()
                    self._publish()
        except BaseException as error:
            self._error = error

    def _reconcile(self) -> None:
        for name, pod in list(self.pods.items()):
            if pod.is_gone:
                self.past_pods.append(self.pods.pop(name))
            elif name not in self._wanted() and "kind" not in pod.template:
                pod.delete()
        # A claim stays until its pod is gone.
        for claim in [it for it in self._deleted_claims if it.split("-", 1)[1] not in self.pods]:
            self._deleted_claims.remove(claim)
            del self.claims[claim]
        for name in self._wanted():
            if name not in self.pods:
                self.pods[name] = Pod(name, self._spec()["template"], dict(self._claims_of(name)))
        for pod in self.pods.values():
            if not pod.network and not pod.is_deleted:
                self._start(pod)
        # A rollout replaces the pods from the last one, each when the one before is ready.
        for pod in [self.pods[name] for name in reversed(self._wanted())]:
            if pod.template is not self._spec()["template"]:
                pod.delete()
            if not self._is_current(pod):
                break

    def _claims_of(self, pod: str) -> Iterator[tuple[str, Path]]:
        for template in self._spec()["volumeClaimTemplates"]:
            volume = template["metadata"]["name"]
            if f"{volume}-{pod}" not in self.claims:
                self.claims[f"{volume}-{pod}"] = new_volume(self.engine)
            yield volume, self.claims[f"{volume}-{pod}"]

    def _start(self, pod: Pod) -> None:
        if any(source["secretName"] not in self._secrets for source in pod.secrets().values()):
            return
        used = {other.network.address for other in self.pods.values() if other.network}
        if self.next_addresses.get(pod.name) in used:
            return
        last_users = {past.network.address: past.name for past in self.past_pods if past.network}
        free = (at for at, name in last_users.items() if name != pod.name and at not in used)
        address = self.next_addresses.pop(pod.name, None) or next(free, None) or next(self._fresh)
        variables = {}
        for service in self._services.values():
            variables |= links(service) if service["spec"].get("clusterIP") != "None" else {}
        pod.start(self.engine, address, variables, self._secrets)

    def _selected(self, service: Document) -> dict[str, str]:
        """Returns the addresses of the pods of a Service, by their names."""
        spec = service["spec"]
        return {
            name: pod.network.address
            for name, pod in self.pods.items()
            if pod.network
            and spec["selector"].items() <= pod.template["metadata"].get("labels", {}).items()
            and (spec.get("publishNotReadyAddresses") or (pod.is_ready and not pod.is_deleted))
        }

    def _publish(self) -> None:
        if not self._set:
            return
        headless, domain = self._spec()["serviceName"], f"{self._namespace}.svc"
        pods = self._selected(self._services[headless])
        names = {f"{pod}.{headless}.{domain}": [address] for pod, address in pods.items()}
        endpoints = list(self._selected(self._services["ferry"]).values())
        self._changes.append((time.monotonic(), names | {f"ferry.{domain}": [GATEWAY]}, endpoints))
        while self._changes[0][0] < time.monotonic() - LAG:
            _, names, self.endpoints = self._changes.popleft()
            self.engine.set_names(names)
