"""The law of undo: nothing that an operator does runs a part of an undone task again."""

import random

import pytest

from subject import HOUR
from test_laws import SEEDS

ROOTS = 6
DEPTH_MAX = 3


def dequeue(ferry):
    return ferry.must("POST", "queues/sms/dequeue", {"max": 100, "lease_ms": HOUR})["tasks"]


def grow(ferry, rng):
    """Returns random trees of leased tasks, whose roots have `undo`. A payload is a depth."""
    for _ in range(ROOTS):
        ferry.enqueue("sms", payload=0, type="order", undo=True)
    family = []
    while tasks := dequeue(ferry):
        family += tasks
        for task in tasks:
            if rng.randrange(DEPTH_MAX) >= task["payload"]:
                children = [{"payload": task["payload"] + 1}] * rng.randint(1, 2)
                call = {"name": "parts", "queue": "sms", "tasks": children}
                ferry.must("POST", f"leases/{task['lease']['id']}/children", call)
    return family


@pytest.mark.parametrize("seed", SEEDS[::8])
def test_no_descendant_of_an_undone_task_runs_again(ferry, seed):
    rng = random.Random(seed)
    family = grow(ferry, rng)
    for task in rng.sample(family, len(family)):
        if rng.random() < 0.2:
            ferry.send("DELETE", f"/v1/tasks/{task['id']}")
        ferry.send("POST", f"/v1/leases/{task['lease']['id']}/nack", {"dead": True})
    for root in rng.sample(family[:ROOTS], ROOTS // 2):
        ferry.must("POST", f"tasks/{root['id']}/delete")
    ferry.run("queues", "move", "failed")
    ferry.run("queues", "redrive", "sms")
    assert [it.get("type") for it in dequeue(ferry)] == ["order:failed"] * ROOTS
