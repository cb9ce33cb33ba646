"""Django's tasks go from a transaction through `ferry relay` and `ferry push` to a view."""

import os
import subprocess
import sys

import pytest
from python_servers import FOLDER, GUNICORN, SECRET, UVICORN, pushed, relay

from cluster import binary
from ferry_queue import App

SERVERS = {
    "wsgi": GUNICORN + "django.core.wsgi:get_wsgi_application()",
    "asgi": UVICORN + "django.core.asgi:get_asgi_application",
}


def test_migration_has_the_schema_of_the_relay(database):
    printed = subprocess.check_output([binary(), "relay", "--print-schema"], text=True)
    migration = manage(database, "sqlmigrate", "ferry_outbox", "0001")
    assert words(migration) == ["BEGIN;", *words(printed), "COMMIT;"]


@pytest.mark.parametrize("server", SERVERS)
def test_committed_tasks_run(cluster, database, tmp_path, server):
    database.execute("DROP TABLE ferry_outbox")
    manage(database, "shell", "--command", "import django_site.orders")
    relay(cluster, database)
    app = App(database.name, servers=cluster.servers)
    jobs = [app.job(it.id) for it in app.jobs().list()]
    variables = {**settings(database), "FERRY_SERVER": cluster.url(1)}
    with pushed(SERVERS[server], app.queue, tmp_path, variables):
        assert sorted(job.result(30) for job in jobs) == [2, 4, 6, 8]


def settings(database):
    return {"DJANGO_SETTINGS_MODULE": "django_site.settings", "SITE_DATABASE": database.url}


def manage(database, *arguments):
    env = {**os.environ, **settings(database), "PUSH_SECRET": SECRET}
    command = [sys.executable, "-m", "django", *arguments]
    return subprocess.check_output(command, cwd=FOLDER, env=env, text=True, timeout=60)


def words(sql):
    return [word for line in sql.splitlines() for word in line.partition("--")[0].split()]
