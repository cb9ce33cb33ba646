"""TLS nodes in their own network namespaces, behind a router that delays and drops packets."""

import fcntl
import heapq
import itertools
import os
import random
import select
import signal
import ssl
import struct
import subprocess
import tempfile
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import httpx

from cluster import binary, wait_until

TUNSETIFF, TUN_WITHOUT_HEADERS = 0x400454CA, 0x1001
# The last byte of the address of the test and its clients.
CLIENTS = 100


def address(host):
    return f"10.73.0.{host}"


def link_up(host):
    return f"ip address add {address(host)}/24 dev tun{host} && ip link set tun{host} up"


class Router(threading.Thread):
    def __init__(self, hosts, round_trip):
        super().__init__()
        self.round_trip, self.dropped, self.is_closed = round_trip, set(), False
        self.devices = {host: os.open("/dev/net/tun", os.O_RDWR) for host in hosts}
        for host, device in self.devices.items():
            fcntl.ioctl(
                device, TUNSETIFF, struct.pack("16sH22x", b"tun%d" % host, TUN_WITHOUT_HEADERS)
            )
        # The largest packet that a node can send.
        self.bytes_max = {}
        self.start()

    def run(self):
        packets, last, jitter, order = [], {}, random.Random(1), itertools.count()
        while not self.is_closed:
            wait = max(packets[0][0] - time.monotonic(), 0) if packets else 0.1
            for device in select.select(self.devices.values(), [], [], wait)[0]:
                # A device fails before its node starts, and after it ends.
                with suppress(OSError):
                    packet = os.read(device, 1 << 16)
                    link = packet[15], packet[19]
                    if len(packet) > self.bytes_max.get(link[0], len(packet)):
                        continue
                    if packet[0] >> 4 == 4 and link[1] in self.devices and link not in self.dropped:
                        delay = (
                            (CLIENTS not in link) * self.round_trip / 2 * jitter.uniform(0.8, 1.2)
                        )
                        last[link] = max(last.get(link, 0), time.monotonic() + delay)
                        heapq.heappush(packets, (last[link], next(order), packet))
            while packets and packets[0][0] <= time.monotonic():
                *_, packet = heapq.heappop(packets)
                with suppress(OSError):
                    os.write(self.devices[packet[19]], packet)

    def close(self):
        self.is_closed = True
        self.join()
        for device in self.devices.values():
            os.close(device)


class Machines(ExitStack):
    def __init__(self, count=3, round_trip=0, **settings):
        super().__init__()
        self.nodes = range(1, count + 1)
        try:
            self.start(round_trip, settings)
        except BaseException:
            self.close()
            raise

    def start(self, round_trip, settings):
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory())) / "setup"
        setup = [binary(), "setup", "--cluster=far", f"--to={self.folder}"]
        subprocess.run([*setup, *map(address, self.nodes)], check=True, capture_output=True)
        self.router = Router([*self.nodes, CLIENTS], round_trip)
        self.callback(self.router.close)
        subprocess.run(link_up(CLIENTS), shell=True, check=True)
        self.processes = {node: self.start_node(node, settings) for node in self.nodes}
        authority, key = self.folder / "client/authority.pem", self.folder / "client/operator.key"
        self.environment = {
            "FERRY_SERVER": ",".join(map(self.url, self.nodes)),
            "FERRY_AUTHORITY": str(authority),
            "FERRY_API_KEY_FILE": str(key),
        }
        headers = {"authorization": f"Bearer {key.read_text().strip()}"}
        tls = ssl.create_default_context(cafile=authority)
        self.http = self.enter_context(
            httpx.Client(headers=headers, verify=tls, timeout=30, trust_env=False)
        )
        wait_until(self.is_whole, "the cluster is ready")

    def start_node(self, node, settings):
        folder = self.folder / f"node-{node}"
        script = f'echo && read moved && {link_up(node)} && exec "$@" >{folder}/log 2>&1'
        serve = [binary(), "serve", f"--config={folder}/ferry.toml", f"--data-dir={folder}/data"]
        serve += [f"--{name.replace('_', '-')}={value}" for name, value in settings.items()]
        process = self.spawn(["unshare", "--net", "sh", "-c", script, "-", *serve])
        process.stdout.readline()
        subprocess.run(["ip", "link", "set", f"tun{node}", "netns", str(process.pid)], check=True)
        process.stdin.write("\n")
        return process

    def spawn(self, command, **options):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
        process = self.enter_context(subprocess.Popen(command, **pipes, **options))
        self.callback(process.kill)
        return process

    def url(self, node):
        return f"https://{address(node)}:7101"

    def must(self, node, method, path, body=None):
        answer = self.http.request(method, f"{self.url(node)}/v1/{path}", json=body)
        assert answer.is_success, answer.text
        return answer.json()

    def status(self):
        return self.must(1, "GET", "cluster")

    def is_whole(self):
        with suppress(httpx.TransportError):
            return all(
                self.http.get(f"{self.url(it)}/readyz").is_success and not self.lost(it)
                for it in self.nodes
            )

    def lost(self, witness):
        """The last release lacks this route."""
        return self.http.get(f"{self.url(witness)}/v1/cluster/liveness").json().get("lost")

    @contextmanager
    def frozen(self, node):
        self.processes[node].send_signal(signal.SIGSTOP)
        yield
        self.processes[node].send_signal(signal.SIGCONT)

    @contextmanager
    def dropped(self, node, others=None):
        """Drops the packets between a node and the others, by default also those of clients."""
        others = others or self.router.devices
        self.router.dropped = {link for it in others for link in [(node, it), (it, node)]}
        yield
        self.router.dropped = set()

    def cut_off(self, node):
        return self.dropped(node, self.nodes)

    def hidden_from_clients(self, node):
        return self.dropped(node, [CLIENTS])
