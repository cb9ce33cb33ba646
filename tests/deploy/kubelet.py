"""Runs one pod as a kubelet does: volumes, variables, probes, restarts and termination."""

import base64
import http.client
import itertools
import os
import re
import ssl
import threading
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from containers import Container, Engine, Mount, Network

SPEEDUP = 5
"""Divides the periods of probes and the pause before a restart, but no time limits."""

PRE_STOP_MAX = 1.0
"""Seconds to which a preStop hook is shortened. Twice the delay of names and Services."""

Document = dict[str, Any]

ENGINE_LOCK = threading.RLock()
_versions = itertools.count()
# A kubelet does not verify the certificate of a pod.
_UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
_UNVERIFIED.check_hostname = False
_UNVERIFIED.verify_mode = ssl.CERT_NONE


def new_volume(engine: Engine) -> Path:
    """Returns a folder like a freshly formatted disk."""
    volume = engine.volume(like=None)
    (volume / "lost+found").mkdir(mode=0o700)
    return volume


def project(secret: Document, folder: Path, mode: int, group: int) -> None:
    """Writes the files of a Secret, and switches to them at once with the link `..data`."""
    version = folder / f"..{next(_versions)}"
    version.mkdir()
    for name, content in secret["data"].items():
        (version / name).write_bytes(base64.b64decode(content))
        os.chown(version / name, 0, group)
        (version / name).chmod(mode)
    (folder / "..data_tmp").symlink_to(version.name)
    (folder / "..data_tmp").rename(folder / "..data")
    linked = {path.name for path in folder.iterdir() if not path.name.startswith("..")}
    for name in set(secret["data"]) - linked:
        (folder / name).symlink_to(f"..data/{name}")
    for name in linked - set(secret["data"]):
        (folder / name).unlink()


class Pod:
    """A pod with one container. It runs in a thread from `start` until `delete` has ended it."""

    def __init__(self, name: str, template: Document, claims: Mapping[str, Path]) -> None:
        self.name = name
        self.template = template
        self.spec = template["spec"]
        (self._container_spec,) = self.spec["containers"]
        self.network: Network | None = None
        self.containers: list[Container] = []
        self.is_ready = False
        self.error: BaseException | None = None
        self._volumes = dict(claims)
        self._deleted = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    @property
    def is_deleted(self) -> bool:
        """True from the moment at which the pod is asked to terminate."""
        return self._deleted.is_set()

    @property
    def is_gone(self) -> bool:
        """True when the pod has terminated, and has given up its address."""
        return self.is_deleted and not self._thread.is_alive()

    def secrets(self) -> dict[str, Document]:
        """Returns the Secrets that the pod mounts, by the names of their volumes."""
        return {it["name"]: it["secret"] for it in self.spec["volumes"] if "secret" in it}

    def start(
        self, engine: Engine, address: str, links: dict[str, str], secrets: Mapping[str, Document]
    ) -> None:
        """Starts the pod. `links` are the variables of the Services."""
        self._engine, self._links = engine, links
        self._volumes |= {name: engine.volume(like=None) for name in self.secrets()}
        group = self.spec["securityContext"]["fsGroup"]
        for name in set(self._volumes) - set(self.secrets()):
            for path in [self._volumes[name], *self._volumes[name].rglob("*")]:
                os.chown(path, -1, group)
                path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))
        self.update(secrets)
        self.network = engine.attach(address)
        self._thread.start()

    def update(self, secrets: Mapping[str, Document]) -> None:
        """Passes the current Secrets to the pod."""
        group = self.spec["securityContext"]["fsGroup"]
        for name, source in self.secrets().items():
            secret = secrets[source["secretName"]]
            project(secret, self._volumes[name], source["defaultMode"], group)

    def delete(self) -> None:
        """Begins the termination."""
        self._deleted.set()

    def execute(self, command: Sequence[str] | None = None, stdin: bytes = b"") -> Container:
        """Starts the container, or another command with its volumes and settings."""
        container = self._container_spec
        security = self.spec["securityContext"] | container["securityContext"]
        env = dict(self._links)

        def expand(text: str) -> str:
            return re.sub(r"\$\((\w+)\)", lambda found: env.get(found[1], found[0]), text)

        for variable in container.get("env", []):
            if "value" in variable:
                env[variable["name"]] = expand(variable["value"])
            else:
                field = variable["valueFrom"]["fieldRef"]["fieldPath"]
                env[variable["name"]] = {"metadata.name": self.name}[field]
        mounts = [
            Mount(self._volumes[it["name"]], it["mountPath"], it.get("readOnly", False))
            for it in container["volumeMounts"]
        ]
        with ENGINE_LOCK:
            return self._engine.start(
                [] if command else [expand(word) for word in container.get("args", [])],
                entrypoint=command or container.get("command"),
                env=env,
                mounts=mounts,
                network=self.network,
                hostname=self.name,
                user=f"{security['runAsUser']}:{security['runAsGroup']}",
                groups=[security["fsGroup"]],
                read_only=security["readOnlyRootFilesystem"],
                stdin=stdin,
            )

    def _run(self) -> None:
        try:
            while not self.is_deleted:
                self.containers.append(self.execute())
                self._watch(self.containers[-1])
                self.is_ready = False
                self._terminate(self.containers[-1])
                self._deleted.wait(10 / SPEEDUP)
            assert self.network
            self.network.detach()
        except BaseException as error:
            self.error = error

    def _watch(self, container: Container) -> None:
        """Runs the probes until the container has to end."""
        probes = ["startupProbe", "livenessProbe", "readinessProbe"]
        due = {kind: 0.0 for kind in probes if kind in self._container_spec}
        failures = dict.fromkeys(due, 0)
        self.is_ready = not due
        while container.exit_code() is None and not self._deleted.wait(0.05):
            for kind in ["startupProbe"] if "startupProbe" in due else list(due):
                probe = self._container_spec[kind]
                if time.monotonic() < due[kind]:
                    continue
                due[kind] = time.monotonic() + probe["periodSeconds"] / SPEEDUP
                failures[kind] = 0 if self._succeeds(probe) else failures[kind] + 1
                has_failed = failures[kind] >= probe["failureThreshold"]
                if kind == "readinessProbe":
                    self.is_ready = failures[kind] == 0 or (self.is_ready and not has_failed)
                elif has_failed:
                    return
                elif kind == "startupProbe" and failures[kind] == 0:
                    del due[kind]

    def _succeeds(self, probe: Document) -> bool:
        assert self.network
        get = probe["httpGet"]
        assert get["scheme"] == "HTTPS"
        ports = {it["name"]: it["containerPort"] for it in self._container_spec["ports"]}
        address, timeout = (self.network.address, ports[get["port"]]), probe["timeoutSeconds"]
        connection = http.client.HTTPSConnection(*address, timeout=timeout, context=_UNVERIFIED)
        try:
            headers = {"Accept": "*/*", "User-Agent": "kube-probe/1.34", "Connection": "close"}
            connection.request("GET", get["path"], headers=headers)
            return 200 <= connection.getresponse().status < 400
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()

    def _terminate(self, container: Container) -> None:
        hook = self._container_spec.get("lifecycle", {}).get("preStop")
        pause = hook["sleep"]["seconds"] if hook else 0
        if container.exit_code() is None:
            time.sleep(min(pause, PRE_STOP_MAX))
        container.stop(self.spec["terminationGracePeriodSeconds"] - pause)
