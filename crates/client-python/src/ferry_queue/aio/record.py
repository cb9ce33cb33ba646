"""The record of what code has declared, which the cluster keeps with each queue.

`docs/internals/decisions/0028-deploys.md` has its format, which the libraries share.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
from collections.abc import Container, Mapping
from typing import Any

VERSIONS_MAX = 20
# Number of them that differ only in their payloads.
ALIKE_MAX = 5
# Number of schedules that are remembered although the code no longer declares them.
DROPPED_MAX = 100
RECORD_BYTES_MAX = 64 << 10
COMPOUND = ("task", "rate", "key_rate", "retry")


class Record:
    """A queue as it is, with the digests of the values that were last declared for it."""

    def __init__(self, queue: dict[str, Any] | None) -> None:
        self.exists = queue is not None
        self.actual: dict[str, Any] = (queue or {}).get("settings", {})
        # None if the cluster keeps no records.
        self._text: str | None = self.actual.get("declared")
        self._stored: dict[str, Any] = {}
        with contextlib.suppress(ValueError, TypeError):
            self._stored = {**json.loads(self._text or "{}")}
        self.settings: dict[str, str] = self._stored.setdefault("settings", {})
        # Only the queue of an application has the rest.
        self.schedules: dict[str, dict[str, str]] = self._stored.setdefault("schedules", {})
        self.dropped: list[str] = self._stored.setdefault("dropped", [])
        self.versions: list[str] = self._stored.setdefault("versions", [])
        self._read = self._encode()

    def identify(self, version: str) -> str:
        """Returns the earlier version that differs only in its payloads, or else this one.

        A payload can differ in each process, for example if it contains a set or a time.
        """
        start = version.partition("-")[0]
        if version in self.versions or self._stored.get("current", "").startswith(start):
            return version
        return next((it for it in reversed(self.versions) if it.startswith(start)), version)

    def newer_than(self, version: str) -> list[str]:
        """Returns the versions that came after one, if one of them was applied last."""
        later = (
            self.versions[self.versions.index(version) + 1 :] if version in self.versions else []
        )
        return later if self._stored.get("current") in later else []

    def set_version(self, version: str, schedules: Container[str], existing: set[str]) -> None:
        """Notes the version of the application that was applied, and the schedules that it has."""
        if version not in self.versions:
            # Code without declarations came before all others.
            versions = [*(self.versions or [version_of({}, {})]), version]
            alike = [it for it in versions if it.startswith(version.partition("-")[0])]
            self.versions[:] = [it for it in versions if it not in alike[:-ALIKE_MAX]][
                -VERSIONS_MAX:
            ]
        self._stored["current"] = version
        dropped = [name for name in self.schedules if name not in schedules]
        # One that an operator has deleted before must stay deleted if it is declared again.
        restorable = existing.union(self.dropped)
        self.dropped[:] = [name for name in dropped[-DROPPED_MAX:] if name in restorable]
        for name in dropped[:-DROPPED_MAX]:
            del self.schedules[name]

    def patch(self) -> dict[str, str]:
        """Returns the setting that stores the changes of the record, if there are any."""
        # Workers then apply the remaining schedules at every start.
        while len(self._encode()) > RECORD_BYTES_MAX and self.schedules:
            for name in list(self.schedules)[len(self.schedules) * 9 // 10 :]:
                del self.schedules[name]
        text = self._encode()
        is_new, self._read = text != self._read, text
        return {"declared": text} if is_new and self._text is not None else {}

    def _encode(self) -> str:
        return json.dumps(self._stored, separators=(",", ":"))


def version_of(queues: Mapping[str, Any], schedules: Mapping[str, Any]) -> str:
    """Returns the digest of a declaration without its payloads, and that of its schedules."""
    bare = {name: {**it, "task": {**it["task"], "payload": None}} for name, it in schedules.items()}
    settings = {name: it for name, it in queues.items() if it}
    return f"{digest([settings, bare])}-{digest(schedules)}"


def is_among(version: str, newer: list[str], own: str) -> bool:
    """Returns True for a newer version, even if the record has forgotten its payloads."""
    start = version.partition("-")[0]
    return version in newer or (
        not own.startswith(start) and any(it.startswith(start) for it in newer)
    )


def digest(value: Any) -> str:
    """Returns a short text that changes with a JSON value."""
    text = json.dumps(value, sort_keys=True, ensure_ascii=False, separators=(",", ":"))
    return hashlib.sha256(text.encode()).hexdigest()[:10]


def digests(fields: Mapping[str, Any]) -> dict[str, str]:
    """Returns the digest of each field."""
    return {name: digest(value) for name, value in flattened(fields).items()}


def flattened(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Gives the parts of some fields their own names, such as `rate.burst`."""
    flat = {name: value for name, value in fields.items() if name not in COMPOUND}
    for name in COMPOUND:
        flat.update({f"{name}.{part}": it for part, it in (fields.get(name) or {}).items()})
    return flat


def nested(flat: Mapping[str, Any]) -> dict[str, Any]:
    """Reverses `flattened`."""
    fields: dict[str, Any] = {}
    for path, value in flat.items():
        name, _, part = path.partition(".")
        fields[name] = {**fields.get(name, {}), part: value} if part else value
    return fields
