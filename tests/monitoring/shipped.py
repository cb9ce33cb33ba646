"""The files of deploy/monitoring."""

import json
from pathlib import Path
from typing import Any

import yaml

REPOSITORY = Path(__file__).resolve().parents[2]
FOLDER = REPOSITORY / "deploy/monitoring"
RULES_FILE = FOLDER / "ferry-rules.yml"
CONFIGURATIONS = [FOLDER / "prometheus.yml", FOLDER / "prometheus-kubernetes.yml"]

RULES: list[dict[str, Any]] = [
    rule for group in yaml.safe_load(RULES_FILE.read_text())["groups"] for rule in group["rules"]
]
ALERTS = [rule for rule in RULES if "alert" in rule]
DASHBOARD: dict[str, Any] = json.loads((FOLDER / "ferry-dashboard.json").read_text())
QUERIES: list[str] = [
    target["expr"] for panel in DASHBOARD["panels"] for target in panel.get("targets", [])
]
