"""Generates results, exceptions and payloads that a worker could mishandle, from seeds."""

from __future__ import annotations

import asyncio
import dataclasses
import json
import random
from datetime import datetime

from ferry_queue import NonRetryableError, Snooze

TEXTS = [
    "",
    "plain",
    "a\u2028b\u2029\x85",
    "\x00\x1b[2J\r\n",
    "漢" * 3_000,
    '"\\' * 2_000,
    "😀" * 900,
]
BROKEN_TEXTS = ["caf\udce9", "\ud800" * 2_000]


class Unprintable(Exception):
    def __str__(self):
        raise KeyboardInterrupt


class Secretive(Exception):
    def __getattr__(self, name):
        raise RuntimeError(name)

    def __reduce__(self):
        raise SystemExit


class Empty(Exception):
    def __len__(self):
        return 0


@dataclasses.dataclass(frozen=True)
class Frozen(Exception):
    code: object


class Fatal(BaseException):
    pass


class Explosive(dict):
    def items(self):
        raise Fatal


EXCEPTIONS = [
    *(ValueError, KeyError, OSError, SyntaxError, MemoryError, RecursionError, TimeoutError),
    *(StopIteration, StopAsyncIteration, GeneratorExit, KeyboardInterrupt, SystemExit),
    *(asyncio.CancelledError, asyncio.InvalidStateError, NonRetryableError),
    *(Unprintable, Secretive, Empty, Frozen, Fatal),
]


def nested(levels, value=None):
    for _ in range(levels):
        value = [value]
    return value


def storable(rng, size=3):
    """Returns a JSON value that the cluster accepts."""
    kind = rng.randrange(5 if size else 3)
    if kind < 3:
        return rng.choice([TEXTS, [None, True, 0, -(10**300), 1e-300], [nested(50)]][kind])
    items = [storable(rng, size - 1) for _ in range(rng.randrange(4))]
    return items if kind == 3 else {rng.choice(TEXTS): item for item in items}


def unstorable(rng):
    """Returns a value that cannot be a result."""
    circle = []
    circle.append(circle)
    values = [*BROKEN_TEXTS, {"caf\udce9": 1}, "x" * (1 << 20), nested(70), nested(5_000), circle]
    values += [float("nan"), 10**5_000, {1}, b"", datetime.min, {(1,): 1}, Explosive(a=1), object()]
    return nested(rng.randrange(2), rng.choice(values))


def case(seed):
    """Returns "result" with a value, "unstorable" with a value, or "raise" with an exception."""
    rng = random.Random(seed)
    kind = rng.choice(["result", "unstorable", "raise", "raise"])
    if kind == "result":
        # The last ones fit into an ack, but not into a dequeue or into combined writes.
        edges = ["漢" * 200_000, nested(62), nested(63)]
        return kind, rng.choice(edges) if rng.random() < 0.2 else storable(rng)
    if kind == "unstorable":
        return kind, unstorable(rng)
    if rng.random() < 0.1:
        return kind, Snooze(rng.choice([float("nan"), float("inf"), 1e30, "soon", None]))
    argument = rng.choice([storable, unstorable, lambda _: rng.choice(BROKEN_TEXTS)])(rng)
    return kind, rng.choice(EXCEPTIONS)(argument)


def behave(seed):
    kind, value = case(seed)
    if kind == "raise":
        raise value
    return value


def check(seed, task):
    """Asserts that a task with one allowed attempt has ended as its seed says."""
    kind, value = case(seed)
    about = f"seed {seed}: {task['state']} {task.get('last_error', '')[:300]}"
    assert (task["attempt"], task.get("lost_leases", 0)) == (1, 0), about
    assert task["state"] == ("succeeded" if kind == "result" else "dead"), about
    if kind == "result":
        assert task.get("result") == value, about
    elif kind == "unstorable":
        assert "the result cannot be stored" in task["last_error"].split("\n")[0], about
    elif isinstance(value, Snooze):
        assert "Snooze needs seconds" in about or "delay_ms" in about, about
    else:
        # Python replaces StopIteration if it leaves a coroutine.
        assert type(value).__name__ in task["last_error"].split("\n")[0], about
        assert "exception" in json.loads(task["last_error"].split("\n")[-1]), about


def payload(seed):
    """Returns the fields of a task as JSON that the cluster accepts, whatever Python does."""
    rng = random.Random(seed)
    huge = "9" * 5_000
    payloads = [huge, f'{{"args":[{huge}]}}', "1e400", '"a\u2028b"', '{"a":1,"a":2}', "null", "[]"]
    payloads += ['{"args":1,"kwargs":[]}', '{"kwargs":{"":1}}', '{"args":[],"retry":[]}']
    payloads.append(json.dumps(storable(rng), ensure_ascii=False))
    name = rng.choice(["echo", "echo", "echo", "add", "no\nsuch", "os:", ":", "..:x"])
    field = rng.choice([f'"payload":{text}' for text in payloads] + ['"payload_base64":"/w=="'])
    return f'{{"type":{json.dumps(name)},"max_attempts":1,{field}}}'
