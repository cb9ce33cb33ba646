"""Changed times, late changes and conditions, with older features."""

from subject import HOUR


def test_a_new_time_to_live_is_retroactive_only_on_request(ferry):
    for flag in ("true", "false"):
        ferry.must("PUT", f"queues/{flag}", {"ttl_ms": HOUR})
        ferry.enqueue(flag)
        ferry.must("PATCH", f"queues/{flag}?retroactive_ttl={flag}", {"ttl_ms": 9 * HOUR})
    ferry.restart()
    ferry.pass_time(2)
    assert (len(ferry.lease("true")), ferry.lease("false")) == (1, [])


def test_a_late_change_leaves_a_named_worker_alone(ferry):
    task = ferry.enqueue("mail")
    (old,) = ferry.lease("mail")
    ferry.must("POST", f"leases/{old}/release", {"lost": True})
    ferry.must("POST", "queues/mail/dequeue", {"worker": "w", "lease_ms": HOUR})
    for action in ("extend", "release"):
        answer = ferry.send("POST", f"/v1/leases/{old}/{action}", {"late": True})
        assert answer.body["code"] == "lease_lost"
    assert ferry.task(task)["lease"]["worker"] == "w"


def test_a_write_needs_the_annotation_that_it_names(ferry):
    ferry.must("PUT", "queues/mail", {"annotations": {"v": "1"}})
    for method, path, body in [("POST", "mail/tasks", {"payload": 1}), ("PATCH", "mail", {})]:
        codes = [
            ferry.send(method, f"/v1/queues/{path}?if_annotation={it}", body).body.get("code")
            for it in ("v=1", "other=", "v=2", "v")
        ]
        assert codes == [None, None, "precondition_failed", "invalid_argument"]
    assert len(ferry.lease("mail", 9)) == 2


def test_a_repeated_dequeue_names_the_queue_from_which_a_task_has_moved(ferry):
    ferry.enqueue("first")
    ferry.must("PUT", "queues/second", {})

    def dequeue():
        answer = ferry.send("POST", "/v1/dequeue", {"queues": ["first", "second"]}, key="once")
        return answer.body["tasks"][0]

    ferry.must("POST", f"leases/{dequeue()['lease']['id']}/release")
    ferry.must("POST", "queues/first/move", {"to": "second"})
    assert dequeue()["queue"] == "first"
