"""Finds the records that belong to a step, by its name and by what it is."""

from __future__ import annotations

import asyncio
import dataclasses
import hashlib
import json
import logging
import re
import threading
from collections import defaultdict, deque
from collections.abc import Callable, Sequence
from datetime import date, timedelta
from decimal import Decimal
from itertools import count
from typing import Any
from uuid import UUID

from ferry_queue.durable.history import History
from ferry_queue.durable.records import StepId
from ferry_queue.errors import NonRetryableError
from ferry_queue.escape import escape_record
from ferry_queue.values.unset import is_model

NAME = re.compile(r"[^\x00-\x1f\x7f-\x9f\ud800-\udfff]+")
NAME_BYTES_MAX = 256
SCALARS = {type(None), bool, float, Decimal, UUID}
# Larger arguments get no digest, because each pass would read them again for each step.
VALUES_MAX = 256
LENGTH_MAX = 16 << 10
ADVICE = "use task.map, or put the item into the name"

log = logging.getLogger("ferry_queue.worker")


class Diverged(NonRetryableError):
    """A pass cannot be matched with the records."""


class Identities:
    """The ids that one pass has given to its steps."""

    def __init__(self, history: History, job: str) -> None:
        self.claimed: set[StepId] = set()
        self.has_map = False
        self._history = history
        self._job = job
        self._lowest: dict[tuple[str, str], int] = {}
        self._repeats: dict[tuple[str, bytes], int] = {}
        # The method, name and digest of records that went to other arguments.
        self._given_away: dict[tuple[str, str, str | None], StepId] = {}
        # By name: the other threads and asyncio tasks at the time of the first of these.
        self._rivals: dict[str, set[object]] = {}
        self._warnings: set[str] = set()

    def digest(self, name: str, arguments: str) -> str:
        """Returns the digest of a run. That of each repetition differs, to keep them apart."""
        hashed = hashlib.sha256(arguments.encode())
        key = name, hashed.digest()
        self._repeats[key] = self._repeats.get(key, 0) + 1
        hashed.update(b"%d" % self._repeats[key])
        return hashed.hexdigest()[:12]

    def claim(
        self, method: str, name: str, digest: str | None = None, seeks: Callable[[], bool] = bool
    ) -> StepId:
        """Returns the lowest free id. With `seeks`, prefers one whose record has the digest."""
        history = self._history
        step = self._lowest_free(method, name)
        own = history.by_digest.get((name, digest), step) if digest else step
        if own != step and own not in self.claimed and seeks():
            step = own
        else:
            if digest and history.digests.get(step, digest) != digest:
                self._give_away(step, history.digests[step])
            if step not in history.results and step not in history.failures:
                self._check_is_new(step, digest)
        self.claimed.add(step)
        return step

    def claim_call(self, name: str, digest: str | None, seeks: Callable[[], bool]) -> StepId:
        """Returns the lowest free id, unless it has another child, and a later one has this."""
        step = self._lowest_free("call", name)
        first = self._history.children[step].get(0)
        if digest and first and first[1] not in (None, digest) and seeks():
            calls = self._history.by_child[name, digest]
            step = min((it for it in calls if it not in self.claimed), default=step)
        self.claimed.add(step)
        return step

    def is_shared(self, step: StepId) -> bool:
        """Returns True if several steps have the method and the name of this one."""
        second = step._replace(occurrence=1)
        return step.occurrence > 0 or second in self.claimed or second in self._history.first

    def is_displaced(self, step: StepId, rank: int) -> bool:
        """Returns True if a trial uses a number earlier than the failed pass did.

        The loser of a failed race has then won, and has taken the number of another branch's step.
        """
        causes = self._history.causes
        if (previous := causes.get(step._replace(occurrence=step.occurrence - 1))) is None:
            return False
        return rank < causes.get(step, 0 if step in self._history.first else previous + 1)

    def place(self, call: StepId, digests: Sequence[str]) -> list[int]:
        """Returns the recorded or new position of each child of a call."""
        recorded = {at: digest for at, (_, digest) in self._history.children[call].items()}
        places = {at: at for at, digest in enumerate(digests) if recorded.get(at) == digest}
        free: dict[str | None, deque[int]] = defaultdict(deque)
        for at in sorted(recorded.keys() - places.keys()):
            free[recorded[at]].append(at)
        for at, digest in enumerate(digests):
            if at not in places and free[digest]:
                places[at] = free[digest].popleft()
        has_moved = any(at != place for at, place in places.items())
        unmatched = [at for at in range(len(digests)) if at not in places]
        if has_moved and unmatched and any(free.values()):
            raise Diverged(
                f"the step {call.name} has other children than before, in another order: "
                "make its list inside a run"
            )
        unused = (at for at in count() if at not in recorded)
        for at in unmatched:
            places[at] = next(unused) if has_moved else at
            if places[at] not in recorded:
                self._check_is_new(call, digests[at])
            elif other := recorded[at]:
                self._give_away(call, other)
        return [places[at] for at in range(len(digests))]

    def warn(self, text: str, level: int = logging.WARNING) -> None:
        """Logs a likely mistake of the function, once in a pass."""
        if text not in self._warnings:
            self._warnings.add(text)
            log.log(level, "task %s: %s", self._job, escape_record(text))

    def _lowest_free(self, method: str, name: str) -> StepId:
        occurrence = self._lowest.get((method, name), 0)
        while (method, name, occurrence) in self.claimed:
            occurrence += 1
        self._lowest[method, name] = occurrence
        return StepId(method, name, occurrence)

    def _give_away(self, step: StepId, digest: str) -> None:
        self._given_away[step.method, step.name, digest] = step
        if step.name not in self._rivals and not self.has_map:
            others = asyncio.all_tasks() if asyncio._get_running_loop() else threading.enumerate()
            self._rivals[step.name] = {*others} - {current_branch()}
        self.warn(
            f"the step {step.name} gets a record that was made for other arguments; "
            f"if they stand for another item, {ADVICE}"
        )

    def _check_is_new(self, step: StepId, digest: str | None) -> None:
        """A plain loop may choose another argument in each pass, so it is never stopped."""
        is_repeated = self._given_away.get((step.method, step.name, digest), step) != step
        if is_repeated and (self.has_map or current_branch() in self._rivals[step.name]):
            raise Diverged(
                f"the step {step.name} would run twice with the same arguments, "
                f"because its uses come in another order than before: {ADVICE}"
            )


def current_branch() -> object:
    """Returns the asyncio task of the caller, or else its thread."""
    return asyncio.current_task() if asyncio._get_running_loop() else threading.current_thread()


def is_name(name: object) -> bool:
    """Returns True if the cluster accepts a name for a record."""
    if not isinstance(name, str) or not NAME.fullmatch(name):
        return False
    return len(name.encode()) <= NAME_BYTES_MAX


def digest_of(value: Any, prefix: str = "") -> str:
    """Returns the digest of a JSON value, as all libraries compute it."""
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"), sort_keys=True)
    return hashlib.sha256((prefix + text).encode()).hexdigest()[:12]


def plain_text(arguments: Sequence[Any]) -> str | None:
    """Returns a text that is the same in each process, if all arguments are small, plain values."""
    parts: list[Any]
    values, parts = list(arguments), []
    for value in values:
        kind = type(value)
        if (
            (kind in (str, bytes) and len(value) <= LENGTH_MAX)
            or (kind is int and value.bit_length() <= VALUES_MAX)
            or kind in SCALARS
        ):
            parts.append(value)
        elif isinstance(value, (date, timedelta)):
            parts.append(str(value))
        elif kind in (list, tuple, dict) and len(values) + len(value) <= VALUES_MAX:
            parts.append([len(value)])
            values += sorted(value.items(), key=lambda it: str(it[0])) if kind is dict else value
        elif is_model(value):
            values.append(vars(value))
        elif dataclasses.is_dataclass(kind):
            names = [it.name for it in dataclasses.fields(value)]
            # The object of an ORM has further attributes, and loads its fields when they are read.
            if getattr(value, "__dict__", {}).keys() - names:
                return None
            values.append([getattr(value, it, None) for it in names])
        else:
            return None
    return ascii(parts) if parts else None
