"""Laws for `should_start_over` while deploys change a loop."""

import random
from concurrent.futures import ThreadPoolExecutor

import pytest

from ferry_queue import App, Context, NonRetryableError, Snooze
from ferry_queue.durable import length
from ferry_queue.testing import capture

PARTS = ["run", "numbered", "call", "sleep", "clock"]
PAGES, MESSAGES, ADVISED = 8, 70, 60


class Chat:
    """Loads pages, charges once, and then counts messages. `parts` are added to each round."""

    def __init__(self, *parts):
        self.app, self.parts, self.effects, self.lives = App(), parts, [], set()
        # The effect of a round in `outages` is interrupted by a deploy of other parts.
        self.keys, self.outages = {}, {}
        self.child = self.app.task(name="child")(lambda: 0)

        @self.app.task
        def chat(task: Context, count: int):
            self.lives.add(count)
            task.now()
            while count < PAGES:
                count = self.round(task, "page", count)
            if count == PAGES:
                task.run("charge", lambda: self.effects.append("charge"))
            while task.wait("say", "stop").name == "say":
                count = self.round(task, "answer", count)
            return count - PAGES

        self.task = chat

    def round(self, task, name, count):
        if "clock" in self.parts:
            task.now()
        task.run(name, lambda: self.effect(count, task.run_key))
        for part in self.parts:
            if part == "call":
                task.call("child", self.child.step())
            elif part == "sleep":
                task.sleep("nap", 1)
            elif part == "clock":
                task.now()
            else:
                task.run(f"audit-{count}" if part == "numbered" else part, int)
            if part == "inner":
                self.ask(task, count + 1)
        self.ask(task, count + 1)
        return count + 1

    def effect(self, count, key):
        assert self.keys.setdefault(count, key) == key
        if count in self.outages:
            self.parts = self.outages.pop(count)
            raise Snooze(0)
        self.effects.append(count)

    def ask(self, task, count):
        if task.should_start_over:
            summary = task.run("summary", lambda: count)
            task.wait("go")
            task.start_over(summary)

    def check(self, job):
        assert job.result(60) == MESSAGES
        assert self.effects == [*range(PAGES), "charge", *range(PAGES, PAGES + MESSAGES)]


@pytest.mark.parametrize("seed", range(16))
def test_deploys_lose_no_message_repeat_no_effect_and_only_delay_the_advice(seed, monkeypatch):
    monkeypatch.setattr(length, "RECORDS_ADVISED", ADVISED)
    chat, rng = Chat(), random.Random(seed)
    with capture(chat.app) as enqueued:
        job = chat.task.enqueue(0)
        for at in range(MESSAGES):
            job.signal("go")
            job.signal("say")
            if at < 20 and rng.randrange(4) == 0:
                enqueued.run()
                chat.parts = rng.sample([*PARTS, "inner"], rng.randrange(5))
        job.signal("stop")
        enqueued.run()
        chat.check(job)
    assert max(chat.lives) > PAGES + MESSAGES - ADVISED / 3


@pytest.mark.parametrize("at", [3, 7])
def test_added_steps_do_not_change_the_key_of_an_interrupted_run(at, ferry_node, monkeypatch):
    monkeypatch.setattr(length, "RECORDS_ADVISED", ADVISED)
    chat = Chat()
    chat.outages = {at: [f"added-{it}" for it in range(ADVISED // at)], at + 2: []}
    ferry_node.serve(chat.app)
    job = chat.task.enqueue(0)
    for name in ["say"] * MESSAGES + ["go"] * 10 + ["stop"]:
        job.signal(name)
    chat.check(job)


@pytest.mark.parametrize("part", PARTS)
@pytest.mark.parametrize("is_added", [False, True])
def test_a_yes_outlasts_a_deploy_and_its_rollback(part, is_added, monkeypatch):
    monkeypatch.setattr(length, "RECORDS_ADVISED", ADVISED)
    old, new = (["base"], ["base", part])[:: 1 if is_added else -1]
    chat = Chat(*old)
    with capture(chat.app) as enqueued:
        job = chat.task.enqueue(0)
        for chat.parts, signals in [
            (old, ["say"] * 15),
            (new, ["say", "go"]),
            (old, ["say", "go"] * (MESSAGES - 16) + ["stop"]),
        ]:
            for name in signals:
                job.signal(name)
            enqueued.run()
        chat.check(job)


@pytest.mark.parametrize("size", [2_000, 9_000, 100_000, 400_000])
def test_the_advice_comes_before_the_limit_of_signals(size):
    app = App()

    @app.task
    def listen(task: Context):
        total = 0
        while not task.should_start_over:
            total += len(task.wait("say").value)
        return total

    with capture(app) as enqueued:
        job = listen.enqueue()
        for _ in range(900_000 // size):
            job.signal("say", "x" * size)
        enqueued.run()
        assert job.result() > size


@pytest.mark.parametrize("place", ["map", "run", "thread"])
def test_only_the_function_itself_gets_advice(place):
    @App().task
    def poll(task: Context):
        def ask(*_):
            return task.should_start_over

        if place == "map":
            task.map("shards", [1, 2], ask)
        elif place == "run":
            task.run("ask", ask)
        else:
            with ThreadPoolExecutor() as pool:
                pool.submit(ask).result()

    with pytest.raises(NonRetryableError, match="outside of runs, maps and threads"):
        poll()


@pytest.mark.parametrize("new_size", range(1, 9))
@pytest.mark.parametrize("name", ["say", "say-{}"])
def test_another_length_of_a_life_counts_each_message_or_stops(new_size, name):
    app, size = App(), 8

    @app.task
    def listen(task: Context, count: int):
        for at in range(size):
            if task.wait("say", "stop", name=name.format(at)).name == "stop":
                return count + at
        task.sleep("replay", 1)
        task.start_over(count + size)

    with capture(app) as enqueued:
        job = listen.enqueue(0)
        for _ in range(5):
            job.signal("say")
        enqueued.run()
        size = new_size
        job.signal("stop")
        if size < 5:
            with pytest.raises(NonRetryableError, match="would drop a signal"):
                enqueued.run()
        else:
            enqueued.run()
            assert job.result() == 5


def test_a_list_that_has_shrunk_only_causes_a_warning(caplog):
    rows = ["a", "b"]

    def send(task, row):
        task.run("send", rows.remove, row)

    @App().task
    def sweep(task: Context, lives: int):
        task.map("rows", list(rows), send)
        task.sleep("replay", 1)
        return lives or task.start_over(1)

    assert sweep(0) == 1
    assert "drops the step rows/" in caplog.text
