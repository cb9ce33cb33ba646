"""Durable steps in captures and direct calls."""

import asyncio
import contextlib
import functools
import sys

import orders
import pytest

from ferry_queue import App, ChildFailed, Context, NonRetryableError, RunFailed
from ferry_queue.testing import capture, memory


async def fail():
    raise ConnectionError("no stock")


def test_a_direct_call_runs_children_and_skips_time(capsys):
    assert orders.order(2) == asyncio.run(orders.aorder(2)) == [[1, 2], None]
    assert orders.order(0) == [[], None]
    assert capsys.readouterr().out == "charged 2\ncharged 2\ncharged 0\n"
    with pytest.raises(ChildFailed, match="is dead: ValueError") as raised:
        orders.order(32)
    assert raised.value.position == 31


@pytest.mark.parametrize("order", [orders.order, orders.aorder])
def test_a_capture_takes_signals(order):
    with capture(orders.app) as enqueued:
        job = order.options(unique="cart").enqueue(1)
        enqueued.run(timeouts=False)
        assert enqueued[1:] == [orders.deliver.step(1)]
        with pytest.raises(TimeoutError, match="waits"):
            job.result()
        assert order.signal("refused", 5, unique="cart")
        enqueued.run()
        assert job.result() == [[1], 5]
        assert not job.signal("refused")


def test_a_wait_holds_up_its_workflow_cannot_be_caught_and_is_no_failure_for_hooks():
    app, seen = App(), []

    @app.around
    @contextlib.contextmanager
    def hook(task):
        yield
        seen.append((task.is_waiting, task.result))

    @app.task
    def ask(task: Context):
        with contextlib.suppress(BaseException):
            try:
                return task.wait("go").value
            finally:
                task.run("clean", seen.append, "clean")

    double = app.task(name="double")(lambda it: it * 2)
    with capture(app) as enqueued:
        job = ask.options(unique="a").step().then(double).then(double).enqueue()
        enqueued.run()
        assert job.status().state == "blocked"
        ask.signal("go", 1, unique="a")
        enqueued.run()
    assert seen == [(True, None), "clean", (False, 1), (False, 2), (False, 4)]


def test_the_annotation_of_any_callable_converts_its_result():
    class Shop:
        def __call__(self) -> orders.Payment:
            return orders.Payment((1,))

    @App().task
    def pay(task: Context):
        functions = Shop(), Shop().__call__, functools.partial(orders.charge, 1)
        paid = [task.run("pay", it) for it in functions]
        assert task.run("task", orders.deliver, 3).day == 3
        return [*paid, task.run("class", orders.Payment, (1,))]

    assert pay() == [orders.Payment((1,))] * 4


@pytest.mark.parametrize(
    ("body", "kind", "text"),
    [
        (lambda it: it.wait("go"), RuntimeError, "waits for a signal"),
        (lambda it: [it.sleep("a", 1) for _ in range(9)], RuntimeError, "still waits"),
        (lambda it: it.run("a", lambda: it.sleep("b", 1)), NonRetryableError, "inside the run a"),
        (lambda it: it.run("a", lambda: object()), NonRetryableError, "return annotation"),
        (lambda it: it.run("a", fail), NonRetryableError, "use arun"),
        (lambda it: it.run("a", 5), TypeError, "expected a function"),
        (lambda it: it.run("a\n", int), NonRetryableError, "needs a name"),
        (lambda it: it.wait("go", 60), NonRetryableError, "is a string.*timeout=60"),
        (lambda it: it.wait(["a", "b"]), NonRetryableError, "is a string"),
        (lambda it: it.map("a", [object()], print), TypeError, "pass a `key`"),
        (lambda it: it.map("a", [1], print, limit=0), ValueError, "at least 1"),
        (lambda it: it.map("a", [1], lambda *_: fail()), TypeError, "use amap"),
        (lambda it: it.start_over(), RuntimeError, "has started over"),
        (lambda it: it.failed_results(), LookupError, "failure handler"),
        (lambda it: it.run_key, LookupError, "only inside"),
    ],
)
def test_mistakes_are_explained(body, kind, text, monkeypatch):
    monkeypatch.setattr(memory, "TIMERS_MAX", 5)

    @App().task
    def wrong(task: Context):
        body(task)

    with pytest.raises(kind, match=text):
        wrong()


def test_a_batch_takes_no_steps():
    app = App()
    bulk = app.batch(size=2)(lambda tasks, items: tasks[0].sleep("a", 1))
    with capture(app) as enqueued, pytest.raises(RuntimeError, match="not a batch"):
        bulk.enqueue(1)
        enqueued.run()


async def in_task_group(*coroutines):
    if sys.version_info < (3, 11):
        return await asyncio.gather(*coroutines)
    async with asyncio.TaskGroup() as tasks:
        for coroutine in coroutines:
            tasks.create_task(coroutine)


@pytest.mark.parametrize("together", [asyncio.gather, in_task_group])
def test_a_branch_neither_holds_up_another_nor_makes_its_failure_final(together):
    seen = []

    @App().task
    async def both(task: Context):
        async def branch(name, seconds):
            for at in range(2):
                await task.asleep(f"{name} {at}", seconds)
                await task.arun(f"{name} {at}", seen.append, name)

        await together(branch("slow", 100), branch("fast", 1))
        with pytest.raises(RunFailed, match="ConnectionError: no stock"):
            await task.arun("caught", fail)
        await task.asleep("replay", 1)
        await together(task.await_signal("go"), task.arun("a", fail), task.arun("b", int))

    with pytest.raises(ConnectionError):
        asyncio.run(both())
    assert seen == ["fast", "fast", "slow", "slow"]


def test_a_run_that_its_function_has_given_up_does_not_run_again():
    seen = []

    @App().task
    async def impatient(task: Context):
        async def pay():
            seen.append("pay")
            paying.cancel()
            await asyncio.Event().wait()

        try:
            await (paying := asyncio.create_task(task.arun("pay", pay)))
        except asyncio.CancelledError:
            await task.arun("refund", seen.append, "refund")
        await task.asleep("replay", 1)

    with pytest.raises(NonRetryableError, match="inside the run"):
        asyncio.run(impatient())
    assert seen == ["pay", "refund"]


def test_a_run_that_is_given_up_while_its_result_is_stored_stays_failed(monkeypatch):
    arun = memory.MemoryStore.arun

    async def slow(store, operation):
        return await asyncio.sleep(0, await arun(store, operation))

    @App().task
    async def impatient(task: Context):
        async def pay():
            paying.cancel()

        with contextlib.suppress(asyncio.CancelledError):
            await (paying := asyncio.create_task(task.arun("pay", pay)))
        await task.asleep("replay", 1)

    monkeypatch.setattr(memory.MemoryStore, "arun", slow)
    with pytest.raises(NonRetryableError, match="inside the run"):
        asyncio.run(impatient())


def test_a_loop_can_repeat_steps_that_begin_together():
    @App().task
    async def rounds(task: Context):
        for at in range(3):
            inner = in_task_group(task.arun("b", int), task.asleep("nap", 1))
            found = await asyncio.gather(task.arun("a", int, at), inner, task.arun("c", int))
            assert found[0] == at

    asyncio.run(rounds())
