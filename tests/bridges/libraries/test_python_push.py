"""Declared tasks behind `ferry push`, in real servers."""

import contextlib
import runpy
import types
import uuid

import pytest
from python_servers import FOLDER, GUNICORN, UVICORN, pushed

from cluster import wait_until
from ferry_queue import NonRetryableError, group

SERVERS = {
    "fastapi": UVICORN + "python_site:with_middleware",
    "gunicorn": GUNICORN + "--workers 2 python_site:with_wsgi()",
}


@contextlib.contextmanager
def serving(server, cluster, folder):
    variables = {"SITE_QUEUE": f"q{uuid.uuid4().hex}", "FERRY_SERVER": cluster.url(1)}
    with pytest.MonkeyPatch.context() as patch:
        for name, value in variables.items():
            patch.setenv(name, value)
        site = types.SimpleNamespace(**runpy.run_path(str(FOLDER / "python_site.py")))
        site.app.declare()
    with pushed(server, site.app.queue, folder, variables) as site.server:
        yield site


@pytest.fixture(scope="module", params=SERVERS)
def site(request, cluster, tmp_path_factory):
    with serving(SERVERS[request.param], cluster, tmp_path_factory.mktemp("site")) as site:
        yield site


def test_results(site):
    for text in ("grüße \u2028 \0", "x" * (2**19 - 1)):
        assert site.double.enqueue(text).result(30) == text * 2


def test_workflow_with_a_retry(site):
    assert group(map(site.double.step, range(5))).then(site.total).enqueue().result(30) == 20


def test_final_error_and_its_handler(site, tmp_path):
    with pytest.raises(NonRetryableError, match="no such user"):
        site.refuse.enqueue(tmp_path / "failed").result(30)
    wait_until((tmp_path / "failed").exists, "the failure handler has run")


def test_result_that_the_cluster_rejects(site):
    job = site.nest.enqueue(80)
    wait_until(lambda: job.status().state not in ("ready", "leased"), "the attempt has ended")
    assert job.status().state == "dead"


def test_unknown_task_is_declined(site):
    job = site.app.named("newer").options(max_attempts=1).enqueue()
    wait_until(lambda: "no task named" in str(job.status().error), "the job is declined")
    assert job.cancel()


def test_durable_steps(site):
    job = site.order.enqueue()
    wait_until(lambda: job.status().progress == "waiting", "the job waits")
    job.signal("approved", "yes")
    assert job.result(30) == [True, 8, "yes"]


def test_output_arrives_although_the_handler_cannot_reach_the_cluster(site, cluster, tmp_path):
    queue = f"q{uuid.uuid4().hex}"
    job = site.count.options(queue=queue).enqueue()
    variables = {"SITE_QUEUE": queue, "FERRY_SERVER": "http://127.0.0.1:1"}
    with pushed(SERVERS["fastapi"], queue, tmp_path, variables, "--server", cluster.url(1)):
        assert [it.chunk.value for it in job.watch() if it.chunk] == [0, 1, 2]


def test_cancellation(site, tmp_path):
    jobs = [task.enqueue(tmp_path / task.name) for task in (site.spin, site.hang)]
    wait_until(lambda: len(list(tmp_path.iterdir())) == 2, "both run")
    assert all(job.cancel() for job in jobs)
    wait_until(lambda: not list(tmp_path.iterdir()), "both have stopped")


def test_shutdown_uses_no_attempt(cluster, tmp_path):
    with serving(UVICORN + "python_site:with_fastapi", cluster, tmp_path) as site:
        job = site.hang.enqueue(tmp_path / "started")
        wait_until((tmp_path / "started").exists, "the job runs")
        site.server.terminate()
        wait_until(lambda: job.status().state != "leased", "the attempt has ended")
        assert not job.status().finished, job.status().error
