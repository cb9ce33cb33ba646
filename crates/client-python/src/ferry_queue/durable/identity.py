"""Finds the records that belong to a step, by its name and by what it is."""

from __future__ import annotations

import dataclasses
import hashlib
import json
import logging
import math
import re
from collections import defaultdict, deque
from collections.abc import Callable, Sequence
from datetime import date, timedelta
from decimal import Decimal
from itertools import count
from typing import Any
from uuid import UUID

from ferry_queue.durable.history import History
from ferry_queue.durable.records import StepId
from ferry_queue.durable.step import Scope
from ferry_queue.errors import NonRetryableError
from ferry_queue.escape import escape_record
from ferry_queue.values.unset import is_model

NAME = re.compile(r"[^\x00-\x1f\x7f-\x9f\ud800-\udfff]+")
NAME_BYTES_MAX = 256
SCALARS = {type(None), bool, float, Decimal, UUID}
# A digest covers no more of the arguments, because each pass reads them again for each step.
VALUES_MAX = 256
LENGTH_MAX = 16 << 10

log = logging.getLogger("ferry_queue.worker")


class Diverged(NonRetryableError):
    """A pass cannot be matched with the records."""


class Identities:
    """The ids that one pass has given to its steps."""

    def __init__(self, history: History, job: str, code: Callable[[], str]) -> None:
        self.claimed: set[StepId] = set()
        # The index of each step of earlier passes that the function has not asked for.
        self.unasked: dict[StepId, int] = {}
        # The prefixes of all maps so far, with True for those that have ended.
        self.maps: dict[str, bool] = {}
        self.code = code
        # Hides the digests and the names of branches of a sealed job.
        self.blind: Callable[[str], str] = str
        self._history = history
        self._job = job
        self._lowest: dict[tuple[str, str], int] = {}
        self._repeats: dict[tuple[str, bytes], int] = {}
        # The methods and names whose only use has got the record of other arguments.
        self._changed: set[tuple[str, str]] = set()
        # By branch: the index of the newest record that it has replayed.
        self._newest: dict[str, int] = {}
        # By branch: the index of the last sleep or wait that it has replayed.
        self._paused: dict[str, int] = {}
        # The steps that come after such a wait, but have an older record.
        self._moved: set[StepId] = set()
        self._warnings: set[str] = set()

    def digest(self, name: str, arguments: str) -> str:
        """Returns the digest of a run. That of each repetition differs, to keep them apart."""
        hashed = hashlib.sha256(arguments.encode())
        key = name, hashed.digest()
        self._repeats[key] = self._repeats.get(key, 0) + 1
        hashed.update(b"%d" % self._repeats[key])
        return hashed.hexdigest()[:12]

    def claim(self, method: str, name: str, digest: str | None = None, branch: str = "") -> StepId:
        """Returns the id whose record has the digest, or else the lowest free one."""
        history, step = self._history, self._lowest_free(method, name)
        if (method, name) in self._changed:
            raise diverged(step._replace(occurrence=0))
        if self.unasked.get(step, math.inf) < self._paused.get(branch, 0):
            self._moved.add(step)
        if digest and method == "call":
            if history.children[step].get(0, (0, digest))[1] != digest:
                calls = history.by_child[name, digest]
                step = min((it for it in calls if it not in self.claimed), default=step)
        elif digest:
            if (own := history.by_digest.get((name, digest), step)) not in self.claimed:
                step = own
            if history.digests.get(step, digest) != digest:
                self._allow_change(step)
        self.claimed.add(step)
        return step

    def is_replayed(self, step: StepId, scope: Scope) -> bool:
        """Notes that a step has begun. Returns True if an earlier pass has recorded it."""
        if (index := self.unasked.pop(step, None)) is not None:
            for branch in ("", *(own for _, own in scope.path)):
                self._newest[branch] = max(self._newest.get(branch, 0), index)
            if step.method in ("sleep", "wait"):
                self._paused[scope.prefix] = index
        return index is not None

    def later_record(self, method: str, branch: str) -> StepId | None:
        """Returns a step of a branch that is newer than all that it has replayed."""
        for step, index in reversed(self.unasked.items()):
            if index < self._newest.get(branch, 0):
                break
            # A new wait may replace the old one. A sleep is verified by the step after it.
            has_passed = self._history.has_worked(step) or (method, step.method) == (
                "sleep",
                "wait",
            )
            if has_passed and step.name.startswith(branch):
                inner = (it for it in self.maps if len(it) > len(branch))
                if not any(map(step.name.startswith, inner)):
                    return step
        return None

    def reach(self, scope: Scope) -> str:
        """Returns the prefix of the steps that can see the failures of a branch."""
        return next((own for whole, own in reversed(scope.path) if not self.maps[whole]), "")

    def place(self, call: StepId, digests: Sequence[str]) -> list[int]:
        """Returns the recorded or new position of each child of a call."""
        recorded = {at: digest for at, (_, digest) in self._history.children[call].items()}
        # Release 0.1.0 has recorded no digests.
        places = {at: at for at, it in enumerate(digests) if recorded.get(at, "") in (it, None)}
        free: dict[str | None, deque[int]] = defaultdict(deque)
        for at in sorted(recorded.keys() - places.keys()):
            free[recorded[at]].append(at)
        for at, digest in enumerate(digests):
            if at not in places and free[digest]:
                places[at] = free[digest].popleft()
        unmatched = [at for at in range(len(digests)) if at not in places]
        if unmatched and (left := [at for it in free.values() for at in it]):
            if len(unmatched) + len(left) > 2:
                raise diverged(call)
            self._allow_change(call)
            places[unmatched.pop()] = left[0]
        places.update(zip(unmatched, (at for at in count() if at not in recorded), strict=False))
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

    def _allow_change(self, step: StepId) -> None:
        """Only a deploy may change the arguments of a step, and only if its name is used once."""
        second = step._replace(occurrence=1)
        is_repeated = step.occurrence or second in self.claimed or second in self._history.first
        # Behind a later sleep or wait, the record may be that of a removed step with this name.
        if is_repeated or step in self._moved or self._history.codes[step] == self.code():
            raise diverged(step)
        self._changed.add(step[:2])


def diverged(step: StepId) -> Diverged:
    """Returns the error for a record of other arguments."""
    # A repeated run would keep its key, and get the answer to the other arguments.
    is_call = step.method == "call"
    advice = f"use {step.retry_command()}" if is_call else "rename it and its later uses"
    use = f" (use {step.occurrence + 1})" if step.occurrence else ""
    return Diverged(
        f"the step {step.name} has other arguments than in an earlier pass{use}: restore the code "
        f"or data, and retry the job. To repeat the step, {advice}. Compute arguments in a run"
    )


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
    """Returns a text that is the same in each process, for the plain values among arguments."""
    parts: list[Any]
    values, parts = list(arguments), []
    for value in values:
        kind = type(value)
        if kind in SCALARS or (kind is int and value.bit_length() <= VALUES_MAX):
            parts.append(value)
        elif kind in (str, bytes):
            parts.append(value if len(value) <= LENGTH_MAX else [value[:LENGTH_MAX], len(value)])
        elif isinstance(value, (date, timedelta)):
            parts.append(str(value))
        elif kind in (list, tuple, dict):
            parts.append([len(value)])
            if len(values) + len(value) <= VALUES_MAX:
                is_dict = kind is dict
                values += sorted(value.items(), key=lambda it: str(it[0])) if is_dict else value
        elif is_model(value):
            values.append(vars(value))
        elif dataclasses.is_dataclass(kind):
            names = [it.name for it in dataclasses.fields(value)]
            # The object of an ORM has further attributes, and loads its fields when they are read.
            if not getattr(value, "__dict__", {}).keys() - names:
                values.append([getattr(value, it, None) for it in names])
    return ascii(parts) if parts else None
