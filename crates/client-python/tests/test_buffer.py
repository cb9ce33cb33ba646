"""Enqueues that return futures."""

import contextlib
import json
import linecache
import os
import random
import socket
import subprocess
import sys
import threading

import pytest

from cluster import TIMEOUT, wait_until
from ferry_queue import (
    App,
    ClusterUnavailable,
    EnqueueBuffer,
    OutcomeUnknown,
    RequestRejected,
    UnconfirmedJobs,
)
from ferry_queue.testing import capture
from ferry_queue.transport.http import NotConnected
from ferry_queue.transport.sockets import Sockets
from workers import all_tasks


class Wire:
    """Calls `fault` before each blocking enqueue. It can return "refuse" or "lose"."""

    def __init__(self):
        self.fault = lambda: None
        self.requests = 0


@pytest.fixture
def wire(monkeypatch):
    wire, exchange = Wire(), Sockets.exchange

    def disturb(sockets, message, *limits):
        is_write = message.startswith(b"POST")
        wire.requests += is_write
        fault = is_write and wire.fault()
        if fault == "refuse":
            raise NotConnected("refused")
        response = exchange(sockets, message, *limits)
        if fault == "lose":
            raise ConnectionError("the response was lost")
        return response

    monkeypatch.setattr(Sockets, "exchange", disturb)
    return wire


def task_of(cluster, name, **options):
    return App(name, servers=cluster.servers, **options).named("note")


def numbers(cluster, name):
    return [task["payload"]["args"][0] for task in all_tasks(cluster, name)]


def test_a_loop_shares_requests_and_survives_a_killed_leader(own_cluster, name, wire):
    note, futures = task_of(own_cluster, name), []
    with EnqueueBuffer(500) as buffer:
        for number in range(3_000):
            futures.append(buffer.enqueue(note.step(number)))
            if number == 1_000:
                own_cluster.kill_leader()
    stored = {task["payload"]["args"][0]: task["id"] for task in all_tasks(own_cluster, name)}
    assert [future.result(0).id for future in futures] == [stored[it] for it in range(3_000)]
    assert sorted(numbers(own_cluster, name)) == list(range(3_000))
    assert wire.requests < 1_000


@pytest.mark.parametrize("seed", range(6))
def test_each_future_tells_the_truth_and_no_failure_is_silent(cluster, name, wire, seed):
    chance, faults = random.Random(seed), random.Random(seed)
    note, futures = task_of(cluster, name, timeout=0.3), {}
    patient = task_of(cluster, name)
    patient.enqueue(-1)
    wire.fault = lambda: faults.choice([None] * (seed % 3 + 1) + ["refuse", "lose"] * 4)
    buffer, steps = EnqueueBuffer(chance.choice([1, 7, 100])), []

    def flush(_=None):
        try:
            buffer.flush()
        except UnconfirmedJobs as error:
            return error.count
        return 0

    for number in range(60):
        options = chance.choice(
            [
                {},
                {"key": "k"},
                {"unique": "u"},
                {"priority": 99},
                {"idempotency_key": f"{name}{number}"},
            ]
        )
        steps.append(note.options(**options).step(number, "x" * chance.choice([0, 0, 70_000])))
        with contextlib.suppress(UnconfirmedJobs):
            futures[number] = buffer.enqueue(steps[-1])
            with contextlib.suppress(SystemExit):
                futures[number].add_done_callback(chance.choice([id, flush, sys.exit]))
            if chance.random() < 0.05:
                buffer.flush()
    raised = flush()
    wire.fault = lambda: None
    errors = {number: future.exception(0) for number, future in futures.items()}
    assert raised == sum(error is not None for error in errors.values())
    stored = numbers(cluster, name)[1:]
    assert len(set(stored)) == len(stored) and set(stored) <= futures.keys()
    keyed = [it for it in stored if steps[it].task.settings.get("key") and not errors[it]]
    assert keyed == sorted(keyed)
    for number, error in errors.items():
        if not isinstance(error, OutcomeUnknown):
            assert (number in stored) == (error is None), (number, error)
        elif not steps[number].task.settings.keys() & {"unique", "priority"}:
            step = steps[number]
            options = step.task.settings | {"idempotency_key": error.key}
            patient.options(**options).enqueue(*step.args)
            assert numbers(cluster, name).count(number) == 1


def test_a_refused_job_harms_no_other_and_is_logged(cluster, name, caplog):
    note = task_of(cluster, name)
    with pytest.raises(UnconfirmedJobs) as raised, EnqueueBuffer() as buffer:
        futures = [buffer.enqueue(note.options(unique=str(it % 3)).step(it)) for it in range(4)]
        workflow = buffer.enqueue(note.step(5).after(note.step(4)))
    assert raised.value.count == 1 and raised.value.__cause__ is futures[3].exception()
    assert isinstance(futures[3].exception(), RequestRejected) and "already_exists" in caplog.text
    assert workflow.result().status().state == "blocked"
    assert sorted(numbers(cluster, name)) == [0, 1, 2, 4, 5]


def test_a_full_buffer_makes_the_caller_wait(cluster, name, wire):
    note, gate, futures, buffer = task_of(cluster, name), threading.Event(), [], EnqueueBuffer(3)
    wire.fault = lambda: not gate.wait(TIMEOUT)
    unconfirmed = []

    def produce():
        for number in range(20):
            futures.append(buffer.enqueue(note.step(number)))
            unconfirmed.append(sum(not it.done() for it in futures))

    producer = threading.Thread(target=produce)
    producer.start()
    wait_until(lambda: len(unconfirmed) >= 3, "the buffer is full")
    gate.set()
    producer.join()
    buffer.flush()
    assert max(unconfirmed) == 3 and len(numbers(cluster, name)) == 20


def test_an_outage_ends_the_loop(cluster, name, wire):
    note, futures = task_of(cluster, name, timeout=0.2), []
    wire.fault = lambda: "refuse"
    with pytest.raises(UnconfirmedJobs) as raised, EnqueueBuffer(10) as buffer:
        futures.extend(buffer.enqueue(note.step(number)) for number in range(1_000))
    assert raised.value.count == len(futures) <= 10
    assert all(isinstance(it.exception(TIMEOUT), ClusterUnavailable) for it in futures)


def test_a_callback_can_add_a_job_to_a_full_buffer(cluster, name):
    note, buffer = task_of(cluster, name), EnqueueBuffer(1)
    buffer.enqueue(note.step(0)).add_done_callback(lambda _: buffer.enqueue(note.step(1)))
    buffer.flush()
    assert numbers(cluster, name) == [0, 1]


def test_an_interruption_at_any_line_of_an_enqueue_stalls_and_loses_nothing(cluster, name):
    note, buffer, futures = task_of(cluster, name), EnqueueBuffer(2), []

    def interrupt(frame, event, _):
        nonlocal lines
        # No signal arrives between the end of a block and the release of its lock.
        text = linecache.getline(frame.f_code.co_filename, frame.f_lineno)
        lines -= event == "line" and not text.lstrip().startswith("with ")
        if lines < 0:
            raise KeyboardInterrupt
        return interrupt if frame.f_code.co_filename.endswith("app/buffer.py") else None

    for number in range(60):
        lines, step = number, note.step(number)
        with contextlib.suppress(KeyboardInterrupt):
            sys.settrace(interrupt)
            try:
                futures.append(buffer.enqueue(step))
            finally:
                sys.settrace(None)
        futures.append(buffer.enqueue(note.step(-1)))
        buffer.flush()
        assert all(future.done() for future in futures)
    assert lines > 0


def test_a_capture_gets_the_jobs(cluster, name):
    note = task_of(cluster, name)
    with capture(note.app) as captured, EnqueueBuffer() as buffer:
        assert buffer.enqueue(note.step(1)).result(0).id
    assert captured == [note.step(1)]


PROGRAM = """
import atexit, json, os, sys, threading
from ferry_queue import App, EnqueueBuffer

note, buffer = App(sys.argv[1], servers=json.loads(sys.argv[2])).named("note"), EnqueueBuffer()
for number in range(300):
    buffer.enqueue(note.step(number))
if os.fork():
    os.wait()
    is_late = threading.Event()

    def add_late():
        is_late.wait()
        for number in range(1_001, 1_030):
            buffer.enqueue(note.step(number))

    daemon = threading.Thread(target=add_late, daemon=True)
    daemon.start()
    atexit.register(lambda: (is_late.set(), daemon.join()))
    atexit.register(lambda: buffer.enqueue(note.step(1_000)))
    for number in range(600, 1_000):
        buffer.enqueue(note.step(number))
else:
    for number in range(300, 600):
        buffer.enqueue(note.step(number))
"""


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
def test_each_process_sends_its_own_jobs_before_it_exits(cluster, name):
    command = [sys.executable, "-c", PROGRAM, name, json.dumps(cluster.servers)]
    subprocess.run(command, check=True, timeout=TIMEOUT)
    assert sorted(numbers(cluster, name)) == list(range(1_030))


THREADS = """
import atexit, json, sys, threading

# This runs after the hook of the library.
atexit.register(lambda: add(300, 310))
from ferry_queue import App, EnqueueBuffer

note, buffer = App(sys.argv[1], servers=json.loads(sys.argv[2])).named("note"), EnqueueBuffer()
has_begun = threading.Event()

def add(*numbers):
    for number in range(*numbers):
        buffer.enqueue(note.step(number))

def add_on_and_on():
    threading.main_thread().join()
    for _ in range(2_000):
        buffer.enqueue(note.step(-1))
        has_begun.set()

threading.Thread(target=add_on_and_on, daemon=True).start()
threading.Thread(target=lambda: (has_begun.wait(), add(200))).start()
atexit.register(add, 200, 300)
"""


def test_a_daemon_thread_takes_no_jobs_of_others_with_it_at_exit(cluster, name):
    command = [sys.executable, "-c", THREADS, name, json.dumps(cluster.servers)]
    subprocess.run(command, check=True, timeout=TIMEOUT)
    assert sorted(it for it in numbers(cluster, name) if it >= 0) == list(range(310))


# Python misses a single signal that comes just before a wait begins, so a timer repeats it.
INTERRUPTED = """
import signal, sys, threading
from ferry_queue import App, EnqueueBuffer
from ferry_queue.app.buffer import is_late

def interrupt_each_wait_once(*_):
    if waits and waits[0].is_set():
        del waits[0]
        raise KeyboardInterrupt

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM])
EnqueueBuffer().enqueue(App("q", servers=[sys.argv[1]]).named("note").step(1))
signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGALRM])
waits = [threading.Event(), is_late.get()]
threading._register_atexit(waits[0].set)
signal.signal(signal.SIGALRM, interrupt_each_wait_once)
signal.setitimer(signal.ITIMER_REAL, 0.02, 0.02)
"""


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs signals")
def test_an_interrupted_exit_says_how_many_jobs_are_not_confirmed():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        command = [sys.executable, "-c", INTERRUPTED, f"http://127.0.0.1:{silent.getsockname()[1]}"]
        ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT)
    assert "buffered jobs are not confirmed: 1" in ended.stderr
