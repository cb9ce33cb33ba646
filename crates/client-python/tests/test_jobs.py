"""Selecting jobs from code, and the checks of declarations."""

from __future__ import annotations

import asyncio
from datetime import datetime, timedelta, timezone

import pytest

from cluster import TIMEOUT, wait_until
from ferry_queue import App, Context, RequestRejected, Retry
from ferry_queue.testing import capture


@pytest.fixture
def app(cluster, name):
    return App(name, servers=cluster.servers)


def test_jobs_are_selected_and_changed(app):
    assert (app.jobs().list(), app.jobs().first(), app.jobs(state="dead").purge()) == ([], None, 0)
    mail = app.named("mail").options(unique="ada", labels={"to": "a,b"}).enqueue(1, copy=True)
    later = app.named("bill").options(delay=3600).enqueue()
    for selection in ({"name": "mail"}, {"unique": "ada"}, {"labels": {"to": "a,b"}}):
        (found,) = app.jobs(**selection).list()
        assert (found.id, list(found.args), found.kwargs) == (mail.id, [1], {"copy": True})
    assert asyncio.run(app.jobs(state="scheduled").afirst()).id == later.id
    assert app.jobs().run_now() == 1
    assert app.jobs(unique="bob").cancel() == 0
    assert asyncio.run(app.jobs(unique="ada").acancel()) == 1
    assert [it.state for it in app.jobs().list()] == ["cancelled", "ready"]
    with pytest.raises(ValueError, match="needs a state"):
        app.jobs(name="bill").purge()
    with pytest.raises(ValueError, match="needs a state"):
        asyncio.run(app.jobs().apurge())
    assert [app.jobs(state=it).purge() for it in ("cancelled", "ready")] == [1, 1]
    with pytest.raises(ValueError, match="unique must not be None"):
        app.jobs(unique=None)


def test_a_list_has_several_pages(app):
    jobs = app.enqueue_many(map(app.named("mail").step, range(1_002)))
    assert [it.id for it in app.jobs().list(1_001)] == [it.id for it in jobs[:-1]]


def test_a_selection_is_changed_in_pages_and_paused_by_key(app, name):
    jobs = app.enqueue_many(map(app.named("mail").options(key="acme").step, range(10_001)))
    assert app.jobs().dry_run().update(priority=9, retry=Retry(attempts=2, delay=5)) == len(jobs)
    assert app.jobs().dry_run().cancel() == len(jobs)
    assert asyncio.run(app.jobs().aupdate(delay=3600)) == len(jobs)
    app.jobs(key="acme").pause()
    [key] = app.jobs(name="mail").count_by_key()
    assert (key["key"], key["paused"], key["counts"]["scheduled"]) == ("acme", True, len(jobs))
    assert app.jobs(labels={"a": "b,c"}, state="dead").count_by_key()[0]["counts"]["scheduled"] == 0
    asyncio.run(app.jobs(key="acme").aresume())
    assert not app.jobs(key="acme").count_by_key()[0]["paused"]
    with pytest.raises(ValueError, match="only a key and a queue"):
        app.jobs(key="acme", name="mail").pause()
    with pytest.raises(RequestRejected, match="does not exist"):
        app.jobs().move(f"{name}-missing")


def test_jobs_run_again_from_a_step_or_as_copies(ferry_node, caplog):
    app, calls, rate = App(), [], {"tax": 0}
    start = datetime.now(timezone.utc) - timedelta(minutes=1)

    @app.task(max_attempts=1)
    def bill(task: Context, amount: int) -> int:
        task.run("reserve", lambda: calls.append(amount))
        assert amount, "no amount"
        return amount // task.run("rate", lambda: rate["tax"])

    ferry_node.serve(app)
    jobs = [bill.enqueue(amount) for amount in (0, 8)]
    wait_until(lambda: len(app.jobs(state="dead").list()) == 2, "both jobs are dead")
    rate["tax"] = 2
    assert app.jobs(since=start).retry(from_step="rate") == 1
    assert (jobs[1].result(TIMEOUT), sorted(calls)) == (4, [0, 8])
    assert (
        f"1 jobs without a record of that step; a plain retry runs it: {jobs[0].id}" in caplog.text
    )
    assert app.jobs(since=start, until=start + timedelta(seconds=1)).copy() == 0
    assert app.jobs(since=start).copy() == 1
    assert app.jobs(labels={"copy_of": jobs[1].id}).first().result(TIMEOUT) == 4
    assert sorted(calls) == [0, 8, 8]


def test_dead_jobs_free_their_key_and_are_retried(ferry_node):
    app, stock = App(), {}

    @app.task(max_attempts=1, unique="one", unique_ends="death")
    def count(item: str) -> int:
        return stock[item]

    ferry_node.serve(app)
    for item in ("tea", "rum"):
        job = count.enqueue(item)
        with pytest.raises(KeyError, match=item):
            job.result(TIMEOUT)
    stock["rum"] = 3
    assert app.jobs(error="'rum'").retry() == 1
    assert job.result(TIMEOUT) == 3


def test_a_job_that_has_started_frees_its_key(ferry_node):
    app = App()

    @app.task(unique="one", unique_ends="start", on_conflict="return")
    def refresh(again: bool) -> str:
        return refresh.enqueue(False).id if again else ""

    job = refresh.enqueue(True)
    assert refresh.enqueue(True).id == job.id
    ferry_node.serve(app)
    assert job.result(TIMEOUT) != job.id


def test_a_limited_key_delays_no_other(ferry_node):
    app = App("calls")
    app.declare_queue("calls", key_rate=0.001, key_burst=2)

    @app.task
    def call(task: Context) -> str | None:
        return task.key

    ferry_node.serve(app)
    jobs = [call.options(key=key).enqueue() for key in "aaab"]
    wait_until(lambda: len(app.jobs(state="succeeded").list()) >= 3, "three jobs have run")
    assert [job.status().result for job in jobs] == ["a", "a", None, "b"]


@pytest.mark.parametrize(
    ("declare", "message"),
    [
        (lambda app: app.task(priority=10)(len), "priority must be a whole number from 0 to 9"),
        (lambda app: app.task(retry=Retry(jitter=2))(len), "retry.jitter must be"),
        (lambda app: app.task(unique_ends="end")(len), "must be one of start, death"),
        (lambda app: app.task(queue="a b")(len), "a queue name has"),
        (lambda app: app.task(ttl="5s")(len), "ttl must be a number"),
        (lambda app: app.task(retry_on="OSError")(len), "retry_on must be classes"),
        (lambda app: app.task(on_failure=print)(len), "@your_task.on_failure"),
        (lambda app: app.batch(size=0)(len), "size must be"),
        (lambda app: app.batch(size=2)(lambda: None), "must take a list"),
        (lambda app: app.declare_queue("a", key_rate=0), "key_rate must be"),
        (lambda app: app.declare_queue("a", key_burst=1), "key_burst needs key_rate"),
        (lambda app: app.declare_queue("a b"), "a queue name has"),
        (lambda app: app.cron(1, overlap="no")(len), "overlap must be one of"),
        (lambda app: app.on("done"), "needs some of the events"),
        (lambda _: App(defaults={"max_attempts": -1}), "max_attempts must be"),
        (lambda _: App("a b"), "a queue name has"),
    ],
)
@pytest.mark.filterwarnings("error::UserWarning")
def test_a_bad_option_is_reported_where_it_is_declared(declare, message):
    with pytest.raises((TypeError, ValueError, UserWarning), match=message):
        declare(App())


def test_a_capture_runs_batches_and_failure_handlers():
    app, seen = App(), []

    @app.batch(size=10)
    def lower(numbers: list[int]) -> list[int]:
        return [it - 1 for it in numbers]

    @app.task
    def invert(number: int) -> float:
        return 1 / number

    @invert.on_failure
    def apologize(task: Context, number: int) -> None:
        seen.append((number, task.failure.name, type(task.failure.error)))

    @app.task
    def undo(order: str) -> None:
        seen.append(order)

    with capture(app) as captured:
        lower.step(1).then(invert).enqueue(on_failure=undo.step("tea"))
        with pytest.raises(ZeroDivisionError):
            captured.run()
        captured.run()
        with pytest.raises(RuntimeError, match="a capture cannot select jobs"):
            app.jobs(state="dead").purge()
    assert set(seen) == {"tea", (0, "invert", ZeroDivisionError)}


def test_a_failure_handler_cannot_require_an_optional_argument():
    @App().task
    def charge(order: int, currency: str = "EUR") -> None: ...

    def refund(task: Context, order: int, currency: str) -> None: ...

    with pytest.raises(TypeError, match="needs a default for currency"):
        charge.on_failure(refund)
    charge.on_failure(lambda order, currency="EUR": (order, currency))
