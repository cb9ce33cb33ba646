"""A Django project with a `DjangoApp`."""

from __future__ import annotations

import subprocess
import sys

import pytest

from cluster import TIMEOUT
from workers import worker

SETTINGS = """
INSTALLED_APPS = ["store"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3"}}
"""
JOBS = """
import os
from ferry_queue.django import DjangoApp
app = DjangoApp(os.environ["SHOP_QUEUE"])
"""
TASKS = """
from django.db import connection
from jobs import app

@app.task
def double(number: int) -> int:
    return connection.cursor().execute("select 2 * %s", [number]).fetchone()[0]

@app.cron(1)
def tick() -> None:
    print("ticked")
"""
VIEW = """
from django.db import transaction
from jobs import app
double = app.named("store.tasks.double")
assert double(1) == 2
with transaction.atomic():
    double.enqueue_on_commit(100)
    transaction.set_rollback(True)
with transaction.atomic():
    double.enqueue_on_commit(1)
    double.step(2).then(double).enqueue_on_commit()
    assert not app.jobs().list()
"""


@pytest.mark.parametrize("mode", ["threads", "processes"])
def test_tasks_are_found_and_enqueued_on_commit(shop, tmp_path, monkeypatch, mode):
    (tmp_path / "store").mkdir()
    files = {"settings": SETTINGS, "jobs": JOBS, "store/__init__": "", "store/tasks": TASKS}
    for name, text in files.items():
        (tmp_path / f"{name}.py").write_text(text)
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
    subprocess.run([sys.executable, "-m", "django", "shell", "-c", VIEW], cwd=tmp_path, check=True)
    jobs = shop.app.jobs(name="store.tasks.double").list()
    with worker(tmp_path, "--mode", mode, "--slots=1", app="jobs", cwd=tmp_path) as process:
        assert [shop.app.job(it.id).result(TIMEOUT) for it in jobs] == [2, 4, 8]
        process.wait_for("ticked")
        process.stop()
