"""Jobs that run again after their work was undone, and workers that may not take a step."""

import subprocess

import pytest

from cluster import binary, create_key, wait_until
from conftest import only_pull
from test_durable import GO, call, first_child, follow, ran, result, run, script, signal, until_waiting

pytestmark = [pytest.mark.usefixtures("typed_tasks"), only_pull]


def saga(queue, undo=()):
    """Returns a job that charges, and then dies unless the gate exists."""
    steps = script(run("charge"), run("ship", "give up unless", queue.gate))
    return queue.enqueue("saga", {**steps, "undo": script(*undo)}, max_attempts=1, undo=True)


def charges(queue):
    return [it["key"] for it in queue.reports("ran") if it["name"] == "charge"]


def ferry(queue, *arguments):
    command = [binary(), *map(str, arguments)]
    subprocess.run(command, env=queue.environment, check=True)


def retry(queue, task):
    queue.request("POST", f"/v1/tasks/{task}/retry")


def retry_from_a_step(queue, task):
    queue.request("POST", f"/v1/tasks/{task}/retry", {"from": "charge"})


def redrive(queue, _):
    ferry(queue, "queues", "redrive", queue.name)


def move_back(queue, _):
    ferry(queue, "queues", "move", queue.side)


def retry_and_import(queue, task):
    file = queue.gate.with_name("export")
    ferry(queue, "queues", "pause", queue.name)
    retry(queue, task)
    ferry(queue, "export", queue.name, "--output", file)
    ferry(queue, "tasks", "cancel", task)
    ferry(queue, "import", file)
    ferry(queue, "queues", "resume", queue.name)


@pytest.mark.parametrize("way", [retry, retry_from_a_step, redrive, move_back, retry_and_import])
def test_a_job_that_was_undone_charges_again_with_a_new_key(queue, way):
    if way is move_back:
        queue.request("PUT", f"/v1/queues/{queue.side}", {})
        queue.request("PATCH", f"/v1/queues/{queue.name}", {"dead_letter_queue": queue.side})
    queue.start_worker(SAGA=1, FERRY_API_KEY=create_key(queue.cluster, queue.name, "consume"))
    task = saga(queue)
    assert queue.until_reported("undone", task) == [{"id": task, "runs": ["charge"]}]
    queue.gate.touch()
    way(queue, task)
    wait_until(lambda: queue.counts().get("succeeded"), "the job succeeds")
    assert len(charges(queue)) == len(set(charges(queue))) == 2
    assert len(queue.reports("undone")) == 1


def test_a_retry_waits_for_the_handler_and_each_death_undoes_only_its_own_runs(queue):
    queue.start_worker(SAGA=1)
    task = saga(queue, undo=[GO])
    for deaths in (1, 2):
        wait_until(lambda n=deaths: len(charges(queue)) == n, "a charge")
        queue.until(task, "dead")
        retry(queue, task)
        wait_until(lambda: "waits to start over" in queue.task(task).get("last_error", ""), "it")
        assert queue.task(task)["undone"] and len(charges(queue)) == deaths
        if deaths == 2:
            queue.gate.touch()
        signal(queue, f"t{queue.task(task)['last_error'].split('task t')[1].split()[0]}")
    assert "undone" not in queue.until(task, "succeeded")
    assert [it["runs"] for it in queue.reports("undone")] == [["charge"], ["charge"]]
    assert len(set(charges(queue))) == 3


def test_a_job_with_another_failure_handler_continues_with_its_records(queue):
    queue.start_worker()
    steps = run("charge"), run("ship", "give up unless", queue.gate)
    task = follow(queue, *steps, max_attempts=1, on_failure=True)
    queue.until(task, "dead")
    queue.gate.touch()
    retry(queue, task)
    queue.until(task, "succeeded")
    assert len(charges(queue)) == 1


def test_a_worker_that_may_not_start_children_leaves_the_job_to_another(queue):
    worker = queue.start_worker(FERRY_API_KEY=create_key(queue.cluster, queue.name, "consume"))
    task = follow(queue, run("a"), call(run("b")), max_attempts=1)
    wait_until(lambda: "produce" in queue.task(task).get("last_error", ""), "the refusal")
    assert queue.task(task)["state"] != "dead"
    worker.terminate()
    queue.start_worker()
    assert result(queue, task) == ["a", [["b"]]]


def test_a_redrive_does_not_run_the_children_of_an_undone_job(queue):
    queue.start_worker(SAGA=1)
    steps = script(run("charge"), call(run("ship", "give up unless", queue.gate)))
    task = queue.enqueue("saga", {**steps, "undo": script()}, undo=True)
    queue.until_reported("undone", task)
    queue.until(first_child(queue, task), "cancelled")
    queue.gate.touch()
    redrive(queue, task)
    assert result(queue, task) == ["charge", [[str(queue.gate)]]]
    assert ran(queue) == ["charge", "ship"] * 2


def test_a_cancellation_is_undone_too(queue):
    queue.start_worker(SAGA=1)
    task = queue.enqueue("saga", {**script(run("charge"), GO), "undo": script()}, undo=True)
    until_waiting(queue, task)
    queue.request("DELETE", f"/v1/tasks/{task}")
    assert queue.until_reported("undone", task) == [{"id": task, "runs": ["charge"]}]
