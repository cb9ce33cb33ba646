"""A Prometheus with the shipped rules and scrape configurations, in which time runs faster."""

import re
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Any

import httpx
import yaml

from nodes import TIMEOUT, Cluster, wait_for
from shipped import CONFIGURATIONS, RULES_FILE

SPEED = 30
MILLISECONDS = {"s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}

# The name of an alert, and its instance or queue if it has one.
Alert = tuple[str, ...]


def faster(text: str) -> str:
    """Divides all durations, such as `15m`, by `SPEED`."""
    return re.sub(
        r"\b(\d+)([smhd])\b", lambda it: f"{int(it[1]) * MILLISECONDS[it[2]] // SPEED}ms", text
    )


class Prometheus:
    """Scrapes each of two clusters with one of the shipped configurations."""

    def __init__(self, folder: Path, address: str, clusters: list[Cluster]) -> None:
        (folder / RULES_FILE.name).write_text(faster(RULES_FILE.read_text()))
        jobs = []
        for path, cluster in zip(CONFIGURATIONS, clusters, strict=True):
            text = faster(path.read_text()).replace(" ferry/", f" {cluster.name}/client/")
            configuration = yaml.safe_load(text)
            [job] = configuration["scrape_configs"]
            [group] = job["static_configs"]
            group["targets"] = list(cluster.addresses.values())
            group["labels"]["cluster"] = cluster.name
            key = cluster.ferry("api-keys", "create", "prometheus", "--read", "*")
            (folder / job["authorization"]["credentials_file"]).write_text(key)
            jobs.append(job)
        file = folder / "prometheus.yml"
        file.write_text(yaml.safe_dump({**configuration, "scrape_configs": jobs}))
        self.data = folder / "prometheus"
        command = ["prometheus", f"--config.file={file}", f"--web.listen-address={address}"]
        command += [f"--storage.tsdb.path={self.data}", f"--query.lookback-delta={faster('5m')}"]
        with (folder / "prometheus.log").open("w") as log:
            self.process = subprocess.Popen(command, stderr=log)
        self.http = httpx.Client(base_url=f"http://{address}", timeout=TIMEOUT, trust_env=False)

    def wait_until_scraped(self, nodes: int) -> None:
        """Waits until this number of nodes has reported to be ready."""

        def ready_nodes() -> int:
            with suppress(httpx.TransportError):
                if self.http.get("/-/ready").is_success:
                    return len(self.query("ferry_ready == 1"))
            return 0

        wait_for(ready_nodes, nodes)

    def get(self, path: str, **parameters: str) -> Any:
        """Returns the data of a response of the HTTP API."""
        response = self.http.get(f"/api/v1/{path}", params=parameters)
        assert response.is_success, response.text
        return response.json()["data"]

    def query(self, expression: str) -> list[Any]:
        """Returns the current series of an expression."""
        series: list[Any] = self.get("query", query=expression)["result"]
        return series

    def alerts(self, cluster: Cluster, state: str = "firing", ever: bool = False) -> set[Alert]:
        """Returns the alerts of a cluster in this state, now or since the start."""
        selector = f'ALERTS{{cluster=~"{cluster.name}|", alertstate=~"{state}"}}'
        series = self.query(f"last_over_time({selector}[1h])" if ever else selector)
        names = ("alertname", "instance", "queue")
        alerts = {
            tuple(it["metric"][name] for name in names if name in it["metric"]) for it in series
        }
        # These nodes use the disk of the machine, and rightly warn if it is nearly full.
        disk = shutil.disk_usage(self.data)
        is_low = disk.free < 0.11 * disk.total
        return {alert for alert in alerts if not (is_low and alert[0] == "FerryDiskLow")}

    def close(self) -> None:
        """Kills the process."""
        self.process.kill()
        self.process.wait()
        self.http.close()
