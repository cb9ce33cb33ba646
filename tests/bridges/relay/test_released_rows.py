"""The outbox tables that the libraries of releases have filled; see `record_outbox.py`."""

import json
from pathlib import Path

import pytest

from databases import Database
from postgres import Postgres
from record_outbox import delivered

TABLES = sorted(Path(__file__).parents[2].glob("releases/*/outbox.sql"))
assert TABLES


@pytest.mark.parametrize("table", TABLES, ids=lambda it: it.parent.name)
def test_the_rows_become_the_same_tasks_as_in_their_release(
    postgres: Postgres, table: Path
) -> None:
    with Database(postgres, table.read_text()) as database:
        assert delivered(database) == json.loads(table.with_suffix(".json").read_text())
