"""The worker of the manual passes the shared scenarios of its features."""

import sys

import pytest

import test_contract as contract
from cluster import wait_until
from conftest import Queue
from from_the_manual import SOURCE

REJECTED = [("return too much", 1, "at most"), ("return too deep", 1, "levels")]


@pytest.fixture
def queue(cluster, policy, tmp_path):
    queue = Queue(cluster, "manual", tmp_path)
    queue.programs = {"manual": [sys.executable, "-I", "-S", "from_the_manual.py"]}
    settings = {"assign": policy, "retry": {"initial_ms": 1}}
    queue.request("PUT", f"/v1/queues/{queue.name}", settings)
    yield queue
    queue.close()


def test_it_is_short():
    assert len(SOURCE.splitlines()) <= 150


@pytest.mark.parametrize(
    "scenario",
    [
        contract.test_values_arrive_and_return_unchanged,
        contract.test_a_lease_is_extended_and_carries_the_progress,
        contract.test_a_handler_is_interrupted_by_a_cancellation_a_time_limit_and_a_lost_lease,
        contract.test_slots_limit_the_handlers_and_sigterm_lets_them_finish,
        contract.test_the_task_of_a_killed_worker_runs_on_another_one,
        contract.test_tasks_run_once_although_the_leader_is_killed,
    ],
)
def test_a_shared_scenario(scenario, queue):
    scenario(queue)


def test_failures(queue):
    contract.check_failures(queue, [*contract.FAILURES[:2], *REJECTED])


@pytest.mark.parametrize("policy", ["pull"])
def test_only_the_task_that_crashes_it_dies(queue):
    others = [queue.order_to_wait(max_lost_leases=3, lease_ms=1000) for _ in range(3)]
    culprit, worker = queue.order("abort", max_lost_leases=3, lease_ms=1000), queue.start_worker()

    def has_settled():
        nonlocal worker
        if worker.poll() is not None:
            queue.gate.touch()
            worker = queue.start_worker()
        return queue.counts()["dead"] + queue.counts()["succeeded"] == 4

    wait_until(has_settled, "all tasks have ended")
    assert [queue.task(it)["state"] for it in [*others, culprit]] == ["succeeded"] * 3 + ["dead"]
