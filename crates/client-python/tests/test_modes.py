"""Batches and hooks in each mode of a worker, and the replacement of its processes."""

from __future__ import annotations

import pytest

from cluster import TIMEOUT
from workers import MODES, worker


@pytest.mark.parametrize("mode", MODES)
def test_a_bad_item_does_not_fail_its_batch(shop, name, tmp_path, mode):
    def run(task, *prices):
        step = shop.app.named(task).options(queue=f"{name}.batches").step
        return shop.app.enqueue_many(map(step, prices))

    with worker(tmp_path, "--mode", mode, "--queue", f"{name}.batches", app="mill") as process:
        for task in ("shares", "async_shares"):
            first, bad, last = run(task, 1, -1, 2)
            assert (first.result(TIMEOUT), last.result(TIMEOUT)) == ("3", "1.5")
            with pytest.raises(ValueError, match="negative"):
                bad.result(TIMEOUT)
            # After an exception, each job runs alone.
            first, bad, last = run(task, 1, 0, 2)
            assert (first.result(TIMEOUT), last.result(TIMEOUT)) == ("1", "0.5")
            with pytest.raises(ZeroDivisionError):
                bad.result(TIMEOUT)
        process.stop()
    assert process.log.count("opened ") == process.log.count("closed ") > 0


@pytest.mark.parametrize(("limit", "megabytes"), [("--max-jobs=2", 0), ("--max-memory=120MB", 120)])
def test_a_process_is_replaced_between_jobs(shop, name, tmp_path, limit, megabytes):
    jobs = shop.app.enqueue_many(map(shop.app.named("leak").step, [0, megabytes, 0]))
    flags = ["--mode=processes", "--slots=1", f"--queue={name}", limit]
    with worker(tmp_path, *flags, app="mill") as process:
        first, second, third = (job.result(TIMEOUT) for job in jobs)
        assert first == second != third
        process.wait_for(f"closed {first}")
        process.stop()
    assert f"closed {third}" in process.log
    assert f"opened {process.pid}" not in process.log
    assert [job.status().attempt for job in jobs] == [1, 1, 1]
