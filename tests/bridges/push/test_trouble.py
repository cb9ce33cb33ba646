"""How it slows down. A busy machine only delays requests, so most bounds are lower ones."""

import time
from itertools import count, pairwise

import pytest

from cluster import wait_until
from queues import HTTP, Queue, seconds
from targets import Request, Target


def test_it_begins_with_one_request_and_a_slow_one_lets_another_start(queue, target, push):
    queue.fill(10)
    target.answer = Request.hold
    push()
    first, second = (seconds(it.task["started_at"]) for it in target.until_requests(2))
    assert second - first > 0.9


@pytest.mark.parametrize("status", [429, 502, 503, 504])
def test_successes_raise_the_concurrency_and_overload_lowers_it(status, queue, target, push):
    queue.fill(10)
    # Without fetching ahead, the number of leases is the number of requests.
    push("--concurrency=8", "--prefetch=0")
    queue.until_count("succeeded", 10)
    target.requests.clear()
    target.answer = Request.hold
    queue.fill(30)
    running = target.until_requests(8)
    assert queue.count("leased") == 8
    start = time.monotonic()
    for request in running:
        request.reply(status, b"", {"Retry-After": 600})
    queue.until_count("retrying", 8)
    target.until_requests(9)
    # Each second lets slow requests make room for others.
    assert queue.count("leased") <= 4 + 2 * int(time.monotonic() - start)


def test_an_outage_uses_no_attempt_and_keeps_the_positions(queue, push):
    queue.configure(max_attempts=1)
    queue.fill(20)
    target, first = Target(), queue.tasks()[0]["id"]
    options = ["--drain", "--max-pause=100ms", "--decline-for=1ms", "--concurrency=1"]
    pusher = push(*options, url=target.url)
    wait_until(lambda: len(queue.history(first, "leased")) > 12, "it has tried many times")
    assert "refused" in queue.task(first)["last_error"]
    with target:
        pusher.succeeds()
    assert [it.task["payload"] for it in target.requests] == list(range(20))
    assert {it.task["attempt"] for it in target.requests} == {1}


def test_a_broken_deploy_cannot_use_up_the_attempts_of_a_backlog(queue, target, push):
    queue.configure(max_attempts=1)
    queue.fill(60)
    target.answer = lambda request: request.reply(500 if len(target.requests) < 14 else 200)
    push("--drain", "--concurrency=1").succeeds()
    for number, (before, after) in enumerate(pairwise(target.requests[9:14])):
        assert after.time - before.time > 0.08 * 2**number
    assert queue.count("dead") == 13


def test_a_connection_that_is_lost_during_a_pause_uses_no_attempt(queue, target, push):
    queue.configure(max_attempts=1)
    queue.fill(15)
    target.answer = lambda request: len(target.requests) > 13 and request.reply()
    push("--drain", "--max-pause=100ms", "--concurrency=1").succeeds()
    assert (queue.count("dead"), queue.count("succeeded")) == (10, 5)


@pytest.mark.parametrize(
    ("tasks", "response"),
    [
        (2, [500]),
        (40, [422]),
        (40, [200, {"dead": True}, {"Ferry-Action": "nack"}]),
        (40, [200, {"decline_ms": 600_000}, {"Ferry-Action": "nack"}]),
    ],
)
def test_the_faults_of_tasks_cause_no_pause(tasks, response, queue, target, push):
    queue.fill(tasks)
    target.always(*response)
    push("--dead-on=422")
    # With pauses, this would take ten minutes.
    target.until_requests(40)


def test_a_429_counts_towards_the_rate_limit(cli, queue, target, push):
    cli("queues", "set", queue.name, "--rate=4/s", "--burst=1").succeeds()
    queue.fill(5)
    target.always(429, b"", {"Retry-After": 600})
    push()
    first, *_, last = (seconds(it.task["started_at"]) for it in target.until_requests(5))
    assert last - first > 0.9


@pytest.mark.parametrize("first", [200, 404])
def test_a_broken_type_does_not_stall_the_others(first, queue, target, push):
    queue.configure(max_attempts=1)
    queue.post({"tasks": [{"payload": it, "type": str(it)} for it in [first, *[500] * 19, 200]]})
    target.answer = lambda request: request.reply(request.task["payload"])
    push()
    target.until_requests(21)


@pytest.mark.parametrize("response", [[500], [200, {"error": "no"}, {"Ferry-Action": "nack"}]])
def test_several_broken_types_do_not_stall_the_others(response, queue, target, push):
    queue.configure(max_attempts=1)
    queue.post({"tasks": [{"payload": 0, "type": it} for it in ["welcome", "receipt"] * 500]})
    healthy = queue.enqueue(1, type="healthy")
    target.answer = lambda it: it.reply(200) if it.task["payload"] else it.reply(*response)
    push()
    queue.until(healthy, "succeeded")


def test_a_broken_deploy_reaches_about_one_task_of_each_type(queue, target, push):
    queue.configure(max_attempts=1)
    queue.post({"tasks": [{"payload": 0, "type": f"t{it % 50}"} for it in range(1000)]})
    last = queue.enqueue(type="last")
    target.always(500)
    push()
    queue.until(last, "dead")
    assert len(target.requests) < 200


@pytest.mark.parametrize("status", [500, 503])
def test_a_backlog_goes_on_soon_after_short_trouble(status, queue, target, push):
    queue.post({"tasks": [{"payload": 0, "type": "mail"}] * 150})
    target.always(status)
    push()
    target.until_requests(14)
    target.always(200)
    queue.until_count("succeeded", 150)


def test_a_broken_deploy_reaches_few_tasks_of_a_type_and_a_drain_tries_all(queue, target, push):
    queue.configure(max_attempts=1)
    queue.post({"tasks": [{"payload": 0, "type": "mail"}] * 100})
    target.always(500)
    pusher = push("--concurrency=1")
    *_, before, last = target.until_requests(15)
    assert last.time - before.time > 0.7
    pusher.stop()
    wait_until(lambda: not queue.count("retrying"), "the declined tasks are back")
    push("--drain").succeeds()
    assert queue.count("dead") == len(target.requests) == 100


@pytest.mark.parametrize("status", [502, 503])
def test_a_request_that_may_have_arrived_counts(status, queue, target, push):
    task = queue.enqueue(max_attempts=1, max_lost_leases=1)
    target.always(status)
    push("--drain").succeeds()
    assert (queue.task(task)["state"], len(target.requests)) == ("dead", 1)


def test_an_outage_of_an_hour_behind_a_proxy_kills_no_task(queue, target, push):
    task, waited = queue.enqueue(max_attempts=1), 0
    target.answer = Request.hold
    push()
    for request in count(1):
        target.until_requests(request)[-1].reply(503)
        wait_until(
            lambda n=request: queue.task(task)["state"] != "leased" or len(target.requests) > n,
            "it has ended",
        )
        document = queue.task(task)
        if document["state"] == "dead":
            break
        waited += max(seconds(document["run_at"]) - seconds(document["started_at"]), 0)
        HTTP.post(f"{queue.cluster.url(1)}/v1/tasks/{task}/run-now")
    assert waited > 3600 and document["lost_leases"] == request - 1


def test_retry_after_never_shortens_the_backoff(queue, target, push):
    task = queue.enqueue(retry={"initial_ms": 600_000, "jitter": 0})
    target.always(429, b"", {"Retry-After": 1})
    push()
    assert seconds(queue.until(task, "retrying")["run_at"]) - time.time() > 500


def test_a_wrong_secret_cannot_use_up_a_backlog_of_one_type(queue, target, push):
    queue.configure(max_attempts=1)
    push("--concurrency=1")
    queue.until(queue.enqueue(type="other"), "succeeded")
    target.always(401)
    queue.post({"tasks": [{"payload": 0, "type": "mail"}] * 14})
    *_, before, last = target.until_requests(15)
    assert last.time - before.time > 0.7


def test_after_a_pause_the_next_queue_has_its_turn(cluster, queue, target, push):
    other = Queue(cluster)
    other.enqueue()
    queue.configure(max_attempts=1)
    queue.fill(30)
    target.always(500)
    push(other.name, "--concurrency=1")
    wait_until(lambda: other.tasks()[0]["attempt"], "the other queue has its turn")


def test_requests_that_reach_their_time_limit_cause_a_pause(queue, target, push):
    queue.fill(10)
    pusher = push("--lease=2s")
    queue.until_count("succeeded", 10)
    target.answer = Request.hold
    queue.post({"tasks": [{"payload": 0, "time_limit_ms": 1000, "max_attempts": 1}] * 12})
    pusher.until_printed("keeps failing")
    queue.until_count("dead", 12)
    # Four failures alone cause no pause. Two can come from dequeues before the last pause.
    target.requests.clear()
    target.always(500)
    queue.post({"tasks": [{"payload": 0, "max_attempts": 1}] * 4})
    *_, before, last = target.until_requests(4)
    assert last.time - before.time > 0.15


def test_a_task_that_crashes_the_target_after_an_outage_uses_its_attempts(queue, push):
    target, task = Target(), queue.enqueue(max_attempts=2)
    target.answer = lambda request: None
    push("--max-pause=100ms", url=target.url)
    wait_until(lambda: "last_error" in queue.task(task), "it has tried")
    with target:
        assert [it.task["attempt"] for it in target.until_requests(2)] == [1, 2]


def test_a_slow_request_after_an_overload_lets_another_start(queue, target, push):
    queue.fill(3)
    target.answer = lambda it: it.reply(503) if it is target.requests[0] else it.hold()
    push("--max-pause=1h")
    target.until_requests(3)


def test_cancellations_are_no_failures_of_the_target(queue, target, push):
    queue.fill(10)
    pusher = push("--lease=2s")
    queue.until_count("succeeded", 10)
    target.answer = Request.hold
    queue.fill(10)
    running = target.until_requests(20)[10:]
    for request in running:
        queue.request("DELETE", f"/v1/tasks/{request.task['id']}")
    wait_until(lambda: all(it.is_closed for it in running), "the connections are closed")
    assert "keeps failing" not in pusher.stop().messages
