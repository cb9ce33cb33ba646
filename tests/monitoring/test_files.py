"""The form of the rules, the configurations and the dashboard, and their manual."""

import json
import re
import shutil
import subprocess
from itertools import combinations

import pytest
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.cog.plugins import register_default_plugins
from grafana_foundation_sdk.models.dashboard import Dashboard

from shipped import ALERTS, CONFIGURATIONS, DASHBOARD, FOLDER, REPOSITORY


@pytest.mark.parametrize("path", CONFIGURATIONS, ids=lambda path: path.name)
def test_promtool_accepts_the_configuration_and_its_rules(path, tmp_path):
    shutil.copytree(FOLDER, tmp_path, dirs_exist_ok=True)
    (tmp_path / "ferry").mkdir()
    for name in ("authority.pem", "prometheus.key"):
        (tmp_path / "ferry" / name).touch()
    command = ["promtool", "check", "config", "--lint=all", "--lint-fatal", tmp_path / path.name]
    run = subprocess.run(command, capture_output=True, text=True)
    assert run.returncode == 0, run.stdout + run.stderr
    assert "rules found" in run.stdout


def test_each_alert_has_one_section_in_the_manual():
    page = (REPOSITORY / "docs/operate/alerts.md").read_text()
    sections = re.findall(r"^### (\w+)\n\n(.*?)(?=^#|\Z)", page, re.MULTILINE | re.DOTALL)
    assert [name for name, _ in sections] == list(dict.fromkeys(it["alert"] for it in ALERTS))
    for alert in ALERTS:
        name = alert["alert"]
        assert alert["annotations"]["manual"] == f"docs/operate/alerts.md#{name.lower()}"
        assert alert["annotations"]["summary"]
        assert f"**{alert['labels']['severity'].capitalize()}" in dict(sections)[name]


def lost_values(written, read, path=""):
    """Returns the paths of the values of `written` that `read` does not have."""
    if isinstance(written, dict) and isinstance(read, dict):
        pairs = [(key, value, read.get(key)) for key, value in written.items()]
    elif isinstance(written, list) and isinstance(read, list):
        pairs = [(index, *pair) for index, pair in enumerate(zip(written, read, strict=True))]
    else:
        return [] if written == read else [path]
    return [
        lost for key, left, right in pairs for lost in lost_values(left, right, f"{path}/{key}")
    ]


def unknown_fields(dashboard):
    """Returns the fields that are lost when Grafana's models read and write a dashboard."""
    register_default_plugins()
    written = JSONEncoder().encode(Dashboard.from_json(dashboard))
    return lost_values(dashboard, json.loads(written))


def test_the_models_of_grafana_know_every_field_of_the_dashboard():
    assert unknown_fields(DASHBOARD) == []
    for field in ("colorMode", "fillOpacity", "legendFormat", "includeAll"):
        misspelled = json.loads(json.dumps(DASHBOARD).replace(field, "misspelled"))
        assert unknown_fields(misspelled), field


def test_the_panels_have_their_own_ids_and_places():
    def cells(panel):
        x, y, width, height = (panel["gridPos"][key] for key in "xywh")
        assert x + width <= 24
        return {(column, row) for column in range(x, x + width) for row in range(y, y + height)}

    for first, second in combinations(DASHBOARD["panels"], 2):
        assert first["id"] != second["id"]
        assert not cells(first) & cells(second)
