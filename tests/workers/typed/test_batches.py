"""A function takes up to three jobs, each of which has its own outcome."""

import pytest

from conftest import only_pull, parse_time

pytestmark = [only_pull, pytest.mark.usefixtures("typed_tasks")]
HOUR = 3600


def enqueue(queue, actions, raises=False, **fields):
    orders = [{"do": it, "text": f"item {n}", "raises": raises} for n, it in enumerate(actions)]
    return [queue.enqueue("bulk", order, queue=queue.side, **fields) for order in orders]


def sizes(queue, task):
    """Returns the size of each batch that had a job."""
    return [len(it["ids"]) for it in queue.reports("batch") if task in it["ids"]]


def test_full_batches_run_at_once_and_a_stop_runs_the_rest(queue):
    *tasks, rest = enqueue(queue, ["return"] * 7)
    worker = queue.start_worker(slots=1, BATCH_WAIT=HOUR)
    results = [queue.until(task, "succeeded")["result"] for task in tasks]
    assert results == [f"item {n}" for n in range(6)]
    assert [sizes(queue, task) for task in tasks] == [[3]] * 6
    queue.until(rest, "leased")
    queue.until(queue.enqueue("echo", 1, delay_ms=200), "succeeded")
    assert sizes(queue, rest) == []
    worker.terminate()
    assert worker.wait(30) == 0
    assert (queue.task(rest)["state"], sizes(queue, rest)) == ("succeeded", [1])


@pytest.mark.parametrize(("wait", "limit"), [(1.5, HOUR), (HOUR, 3)])
def test_a_smaller_batch_runs_after_its_wait_or_half_the_time_limit(queue, wait, limit):
    tasks = enqueue(queue, ["return"] * 2, time_limit_ms=limit * 1000)
    queue.start_worker(BATCH_WAIT=wait)
    first, _ = [queue.until(task, "succeeded") for task in tasks]
    assert [sizes(queue, task) for task in tasks] == [[2], [2]]
    assert (parse_time(first["finished_at"]) - parse_time(first["started_at"])).seconds >= 1


def test_each_job_has_its_own_outcome_and_is_retried_alone(queue):
    expected = {
        "return": ("succeeded", 1, [3]),
        "give up": ("dead", 1, [3]),
        "snooze": ("scheduled", 0, [3]),
        "retry later": ("retrying", 1, [3]),
        "return too much": ("dead", 1, [3]),
        "fail": ("dead", 2, [3, 1]),
    }
    tasks = enqueue(queue, expected, max_attempts=2, retry={"initial_ms": 1})
    queue.start_worker(BATCH_WAIT=HOUR)
    for task, (state, attempt, batches) in zip(tasks, expected.values(), strict=True):
        assert (queue.until(task, state)["attempt"], sizes(queue, task)) == (attempt, batches)
        queue.until_reported("event", task, len(batches))
    assert "item 5" in queue.task(tasks[5])["last_error"]


def test_an_item_that_is_left_out_dies_alone_and_at_once(queue):
    tasks = enqueue(queue, ["return", "omit", "return"])
    queue.start_worker(BATCH_WAIT=HOUR)
    for task, state in zip(tasks, ["succeeded", "dead", "succeeded"], strict=True):
        assert (queue.until(task, state)["attempt"], sizes(queue, task)) == (1, [3, 1])


def test_an_item_that_raises_fails_alone_but_a_delay_applies_to_all(queue):
    queue.start_worker(BATCH_WAIT=HOUR)
    for action in ("fail", "give up", "crash"):
        first, bad, last = enqueue(queue, ["return", action, "return"], raises=True, max_attempts=1)
        assert "item 1" in queue.until(bad, "dead")["last_error"]
        results = [queue.until(task, "succeeded")["result"] for task in (first, last)]
        assert results == ["item 0", "item 2"]
        assert [sizes(queue, task) for task in (first, bad, last)] == [[3, 1]] * 3
    for action, state in [("snooze", "scheduled"), ("retry later", "retrying")]:
        for task in enqueue(queue, ["return", action, "return"], raises=True):
            queue.until(task, state)
            assert sizes(queue, task) == [3]


@pytest.mark.parametrize("language", ["rust"])
def test_a_call_goes_on_while_one_of_its_jobs_has_time(queue, tmp_path):
    order = {"do": "wait", "text": str(tmp_path / "go")}
    first, patient, last = [
        queue.enqueue("bulk", order, queue=queue.side, time_limit_ms=it * 1000, max_attempts=1)
        for it in (2, HOUR, 2)
    ]
    queue.start_worker(BATCH_WAIT=HOUR)
    for task in (first, last):
        queue.until_reported("event", task)
    (tmp_path / "go").touch()
    queue.until(patient, "succeeded")
    assert sizes(queue, patient) == [3]
