"""Random histories of declarations and operators' changes, for the laws of applications."""

import httpx

from cluster import TLS

CRONS = ["0 9 1 1 *", "0 10 1 1 *"]


def random_code(chance):
    """Returns the settings of an application's queue, and its schedules."""
    options = {"max_concurrency": [4, 8], "max_lost_leases": [3, 5], "max_tasks": [100, 200]}
    settings = {name: chance.choice(it) for name, it in options.items() if chance.random() < 0.8}
    schedules = {
        name: {"cron": chance.choice(CRONS), "priority": chance.choice([None, 2, 7])}
        | {"input": chance.choice([2.0, "é\n", {"b": [1], "a": None}])}
        for name in "abc"
        if chance.random() < 0.7
    }
    return {"settings": settings, "schedules": schedules}


def random_change(chance):
    """Returns a function with which an operator changes an application."""
    kind, name, number = chance.randrange(3), chance.choice("abc"), chance.randint(1, 3)

    def change(url, queue):
        schedule = f"{url}/v1/schedules/{queue}.{name}"
        if kind == 0:
            httpx.patch(f"{url}/v1/queues/{queue}", json={"max_concurrency": number}, verify=TLS)
        elif kind == 1:
            httpx.delete(schedule, verify=TLS)
        elif task := httpx.get(schedule, verify=TLS).json().get("task"):
            body = {"cron": f"0 {number} 1 1 *", "queue": queue, "task": task, "paused": number > 2}
            httpx.put(schedule, json=body, verify=TLS).raise_for_status()

    return change


def state_of(cluster, queue):
    """Returns the settings and schedules of an application, without its name."""
    own = [
        it for it in cluster.get("/v1/schedules?limit=1000")["schedules"] if it["queue"] == queue
    ]
    schedules = {it["schedule"].split(".")[1]: (it["cron"], it["task"], it["paused"]) for it in own}
    return cluster.get(f"/v1/queues/{queue}")["settings"], schedules
