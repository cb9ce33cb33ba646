"""Encodes and decodes JSON. The cluster and Python each accept values that the other rejects."""

from __future__ import annotations

import json
import math
from typing import Any

from ferry_queue.errors import ValueDamaged, ValueUnavailable

ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))
# Replaces a payload or a result that Python cannot decode.
UNREADABLE = object()
UNREADABLE_REASON = "it contains an integer with more digits than Python accepts"
ENVELOPE = "$ferry:value"
# Fields that a document gets: the names of its values that are still in the store, and the reason
# why one cannot be opened, with True if it is damaged.
STORED, UNOPENED = "$ferry:stored", "$ferry:unopened"
SCALARS = frozenset({int, str, bool, float, type(None)})
# The types whose values are all JSON.
FINITE = SCALARS - {float}
NOT_FINITE = "NaN or infinity"
FOR_NOT_FINITE = "use None or a string"
PLAIN = "use only None, bool, int, float, str, list, and dict with str keys"


def check_json(
    value: Any, subject: str, remedy: str = PLAIN, safe: frozenset[object] = SCALARS
) -> Any:
    """Returns a value, or raises TypeError if JSON lacks or would change one of its types.

    With `FINITE` as the `safe` types, it also finds NaN, for which encoding raises ValueError.
    """
    try:
        flaw = None if type(value) in safe else flaw_of(value, safe)
    except RecursionError:
        raise ValueError(f"{subject} contains itself, or has too many levels") from None
    if flaw is None:
        return value
    path, kind = flaw
    remedy = FOR_NOT_FINITE if kind == NOT_FINITE else remedy
    raise TypeError(f"{subject}{path and ' at '}{path}: {kind} is not JSON serializable; {remedy}")


def flaw_of(value: Any, safe: frozenset[object]) -> tuple[str, str] | None:
    """Returns the place and the kind of the first part of a value that JSON would not return."""
    kind = type(value)
    if kind is float:
        return None if math.isfinite(value) else ("", NOT_FINITE)
    if kind is dict:
        for key, item in value.items():
            if type(key) is not str:
                return "", f"a key of type {type(key).__name__}"
            if type(item) not in safe and (flaw := flaw_of(item, safe)):
                return place_of(key) + flaw[0], flaw[1]
        return None
    if kind is list:
        for item in value:
            if type(item) not in safe and (flaw := flaw_of(item, safe)):
                index = next(at for at, it in enumerate(value) if it is item)
                return place_of(index) + flaw[0], flaw[1]
        return None
    return "", f"a value of type {kind.__name__}"


def place_of(key: Any) -> str:
    """Returns a key or an index as a part of a path."""
    return f"[{key!r:.40}]" if type(key) in (str, int) else "[...]"


def encode(value: Any) -> bytes:
    """Returns a value as JSON; raises TypeError or ValueError if it is not JSON-serializable.

    Lone surrogates become escapes, which the cluster rejects.
    """
    return ENCODER.encode(value).encode(errors="backslashreplace")


def encode_strictly(value: Any) -> bytes:
    """Returns a value as JSON like `encode`, but raises ValueError for a lone surrogate."""
    try:
        return ENCODER.encode(value).encode()
    except UnicodeEncodeError as error:
        character = error.object[error.start]
        raise ValueError(f"it contains {character!a}, which is not a Unicode character") from None


def repair(text: str) -> str:
    """Replaces lone surrogates, as in the names of some files, with their escapes."""
    return str.encode(text, errors="backslashreplace").decode()


def depth(value: Any) -> int:
    """Returns the number of lists and dicts that are nested in each other."""
    levels, values = 0, [value]
    while containers := [item for item in values if isinstance(item, (dict, list))]:
        levels += 1
        values = [item for outer in containers for item in items_of(outer)]
    return levels


def decode(content: bytes) -> Any:
    """Decodes a response. A payload or result that Python rejects becomes `UNREADABLE`."""
    try:
        return json.loads(content.decode())
    except ValueError:
        return json.loads(content.decode(), parse_int=parse_int, object_hook=mark_unreadable)


def check_opened(document: dict[str, Any]) -> None:
    """Raises the reason why a value of a task or a record could not be opened."""
    if UNOPENED in document:
        reason, is_damaged = document[UNOPENED]
        raise (ValueDamaged if is_damaged else ValueUnavailable)(reason)


def result_of(task: dict[str, Any]) -> Any:
    """Returns the result in the document of a task; raises ValueError if it is unreadable."""
    check_opened(task)
    result = task.get("result")
    if result is UNREADABLE:
        raise ValueError(f"cannot read the result of task {task['id']}: {UNREADABLE_REASON}")
    return result


def parse_int(digits: str) -> object:
    """Returns an integer, or `UNREADABLE` if it exceeds `sys.get_int_max_str_digits()`."""
    try:
        return int(digits)
    except ValueError:
        return UNREADABLE


def mark_unreadable(document: dict[str, Any]) -> dict[str, Any]:
    """Replaces the whole payload or result of a document if a part of it is unreadable."""
    for name in ("payload", "result"):
        if has_unreadable(document.get(name)):
            document[name] = UNREADABLE
    return document


def has_unreadable(value: Any) -> bool:
    """Returns True if a value is or contains `UNREADABLE`."""
    return value is UNREADABLE or any(map(has_unreadable, items_of(value)))


def items_of(value: Any) -> list[Any]:
    """Returns the items of a list or the values of a dict, and nothing for other values."""
    if isinstance(value, dict):
        return list(value.values())
    return value if isinstance(value, list) else []
