"""Distinguishes a validator that spoils a value by running twice from one that does no harm.

One that multiplies, hashes or reverses builds on its own output. A clock or a new UUID ignores its
input, and a set gives no meaning to the order of its items. Each must prove that by its behaviour.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any

UUID = re.compile(r"^[0-9a-f]{32}$|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
NUMBER = re.compile(r"\d+(?:\.\d+)?")
SEPARATOR = re.compile(r"[\s,;|]+")

# Returns the JSON of a value after it has passed its validators. Raises TypeError if it is invalid.
Trip = Callable[[Any], Any]


def drifts(trip: Trip, once: Any, twice: Any, once_more: Any) -> bool:
    """Compares the JSON of a value after one trip, after two, and after a repetition of the first.

    The trips must have happened in this order.
    """
    if once == twice or is_set(trip, once, twice):
        return False
    values = once, twice, once_more
    if all(isinstance(it, dict) and it.keys() == once.keys() for it in values):
        keys = list(once)
    elif all(isinstance(it, list) and len(it) == len(once) for it in values):
        keys = list(range(len(once)))
    else:
        return once == once_more or not are_stamps([str(it) for it in values])
    return any(drifts(trip_of(key, once, trip), *(it[key] for it in values)) for key in keys)


def trip_of(key: str | int, whole: Any, trip: Trip) -> Trip:
    """Returns the trip of one part of a value."""

    def with_part(part: Any) -> Any:
        changed = whole.copy()
        changed[key] = part
        return trip(changed)[key]

    return with_part


def are_stamps(texts: list[str]) -> bool:
    """Returns True if texts differ only in UUIDs, or in numbers that rise like a clock."""
    texts = [UUID.sub("", it) for it in texts]
    readings = [list(map(float, NUMBER.findall(it))) for it in texts]
    return len({NUMBER.sub("", it) for it in texts}) == 1 and readings == sorted(readings)


def is_set(trip: Trip, once: Any, twice: Any) -> bool:
    """Returns True if a trip changes only the order of items, and drops a repeated one."""
    items = items_of(once)
    if len(items) < 2 or sorted(map(json.dumps, items)) != sorted(map(json.dumps, items_of(twice))):
        return False
    repeated = [*items[:-1], items[0]]
    separator = SEPARATOR.search(once) if isinstance(once, str) else None
    try:
        return len(items_of(trip(separator[0].join(repeated) if separator else repeated))) < len(
            items
        )
    except (TypeError, LookupError):
        return False


def items_of(value: Any) -> list[Any]:
    """Returns the items of a list, or of a text that joins them."""
    if isinstance(value, str):
        return SEPARATOR.split(value)
    return value if isinstance(value, list) else []
