"""Nodes and applications as in production: with host names, TLS and narrow API keys."""

import contextlib
import hashlib
import os
import signal
import ssl
import subprocess
import sys
import uuid
from pathlib import Path
from typing import Any

import httpx

from cluster import NODES, TIMEOUT, binary, claim_ports, wait_until

PYTHON = Path(__file__).parent / "python"
NODE = Path(os.environ["FERRY_NODE_PROJECT"])
# A further name of the nodes, which only a test's own hosts file resolves.
NAME = "ferry.test"
SECRET = "whsec_" + "c2l0" * 8


def start(stack: contextlib.ExitStack, command: str, **options: Any) -> subprocess.Popen[bytes]:
    """Runs a shell command. It is killed with its children when the stack closes."""

    def kill() -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)

    process = subprocess.Popen(command, shell=True, start_new_session=True, **options)
    stack.enter_context(process)
    stack.callback(kill)
    return process


class Nodes:
    """A cluster from `ferry setup`."""

    def __init__(self, folder: Path, stack: contextlib.ExitStack) -> None:
        reservation, first = claim_ports()
        stack.enter_context(reservation)
        self.ports = range(first, first + NODES)
        self.urls = [f"https://localhost:{port}" for port in self.ports]
        self.authority = folder / "client/authority.pem"
        hosts = [f"127.0.0.1:{port}" for port in self.ports]
        options = ["--cluster=programs", "--name=localhost", f"--name={NAME}", f"--to={folder}"]
        subprocess.run([binary(), "setup", *options, *hosts], check=True, capture_output=True)
        for node in folder.glob("node-*"):
            start(stack, 'exec "$FERRY_BIN" serve --config ferry.toml >log 2>&1', cwd=node)
        key = (folder / "client/operator.key").read_text().strip()
        self._http = httpx.Client(
            headers={"authorization": f"Bearer {key}"},
            verify=ssl.create_default_context(cafile=self.authority),
            timeout=TIMEOUT,
            trust_env=False,
        )
        stack.enter_context(self._http)
        wait_until(self._are_ready, "the nodes are ready")

    def request(self, method: str, path: str, **body: object) -> Any:
        """Sends a request as the operator."""
        response = self._http.request(method, f"{self.urls[0]}/v1/{path}", json=body or None)
        assert response.is_success, response.text
        return response.json()

    def _are_ready(self) -> bool:
        with contextlib.suppress(httpx.TransportError):
            return all(self._http.get(f"{url}/readyz").is_success for url in self.urls)
        return False


class Application:
    """Programs whose queues begin with the name `queue`."""

    def __init__(self, nodes: Nodes, folder: Path, stack: contextlib.ExitStack) -> None:
        self.nodes, self.folder, self.stack = nodes, folder, stack
        self.queue = f"q-{uuid.uuid4().hex}"

    def start(
        self, project: Path, command: str, permissions: str, **variables: object
    ) -> subprocess.Popen[bytes]:
        """Runs a shell command, with a key that has only these permissions for its queues."""
        paths = [Path(sys.executable).parent, NODE / "node_modules/.bin", os.environ["PATH"]]
        environment = {
            **os.environ,
            "PATH": os.pathsep.join(map(str, paths)),
            "HOME": self.folder,
            "FERRY_SERVER": ",".join(self.nodes.urls),
            "FERRY_AUTHORITY": self.nodes.authority,
            "FERRY_API_KEY_FILE": self._key_file(permissions.split()),
            "QUEUE": self.queue,
            "PUSH_SECRET": SECRET,
            "NEXT_TELEMETRY_DISABLED": 1,
            **variables,
        }
        texts = {name: str(value) for name, value in environment.items()}
        return start(self.stack, command, cwd=project, env=texts)

    def jobs(self, suffix: str = "") -> list[dict[str, Any]]:
        return self.nodes.request("GET", f"tasks?queue={self.queue}{suffix}&limit=1000")["tasks"]

    def _key_file(self, permissions: list[str]) -> Path:
        name, secret = uuid.uuid4().hex, uuid.uuid4().hex
        digest = hashlib.sha256(secret.encode()).hexdigest()
        queues = {permission: [f"{self.queue}*"] for permission in permissions}
        self.nodes.request("PUT", f"api-keys/{name}", secret_sha256=[digest], **queues)
        file = self.folder / f"{name}.key"
        file.write_text(secret)
        return file
