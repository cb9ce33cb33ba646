"""Distinguishes a validator that spoils a value by running twice from one that does no harm.

One that multiplies or hashes builds on its own output. One that stamps a value ignores its input,
and one that passes items through a set changes only their order.
"""

from __future__ import annotations

import json
import re
from typing import Any

# The parts in which two times or two UUIDs differ. Two salted hashes also differ in letters.
STAMP = re.compile(r'"[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}"|[\d.]')
SEPARATORS = re.compile(r"[\s,;|]+")


def drifts(once: Any, twice: Any, once_more: Any) -> bool:
    """Compares the JSON of a value after one trip, after two, and after a repetition of the first.

    The repetition must come last, so that a clock cannot change `twice` alone.
    """
    if once == twice or unordered(once) == unordered(twice):
        return False
    trips = once, twice, once_more
    if all(isinstance(it, dict) and it.keys() == once.keys() for it in trips):
        return any(drifts(*(it[key] for it in trips)) for key in once)
    if all(isinstance(it, list) and len(it) == len(once) for it in trips):
        return any(map(drifts, *trips))
    return not are_stamps(*trips)


def are_stamps(first: Any, other: Any, repeated: Any) -> bool:
    """Returns True for times or ids. `first` and `repeated` were made from the same input."""
    forms = {STAMP.sub("", json.dumps(it)) for it in (first, other, repeated)}
    return first != repeated and len(forms) == 1


def unordered(value: Any) -> Any:
    """Returns the items of a list, or of a text that joins them, in a fixed order."""
    if isinstance(value, str):
        return sorted(SEPARATORS.split(value))
    return sorted(map(json.dumps, value)) if isinstance(value, list) else value
