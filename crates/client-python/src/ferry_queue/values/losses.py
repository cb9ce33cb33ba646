"""Finds the first difference between a value and what a worker would get. It shows no values."""

from __future__ import annotations

import dataclasses
import json
import logging
from collections import defaultdict, deque
from collections.abc import Iterable
from datetime import datetime, time
from decimal import Decimal
from functools import cached_property
from typing import Any

from ferry_queue.errors import LossyConversionWarning
from ferry_queue.introspection import signature_of
from ferry_queue.values.unset import is_model
from ferry_queue.warning import warn_caller

SCALARS = (int, str, bool, float, type(None))
SETTINGS: dict[type, str] = {
    deque: "maxlen",
    defaultdict: "default_factory",
    datetime: "fold",
    time: "fold",
}


@dataclasses.dataclass
class Loss:
    """A difference, with the names of the fields that lead to it."""

    text: str
    # True if a value would arrive as another one of the same type.
    is_other_value: bool = False
    path: str = ""
    # True if the object would be built from other arguments.
    is_refused: bool = False

    def __str__(self) -> str:
        return f"{self.path[1:]}: {self.text}" if self.path else self.text


def warn(subject: str, loss: Loss | None, is_result: bool) -> None:
    """Warns of a loss, at the line of the application that has caused it."""
    if loss is not None:
        try:
            warn_caller(f"{subject}: {loss}", LossyConversionWarning)
        except LossyConversionWarning as warning:
            if not is_result:
                raise
            logging.getLogger("ferry_queue.worker").warning("%s", warning)


def find(sent: Any, arrived: Any) -> Loss | None:
    """Returns the result of `between`, or None for values that cannot be compared."""
    try:
        return between(sent, arrived)
    except Exception:
        return None


def in_json(value: Any) -> Loss | None:
    """Returns the loss of a value without an annotation. Other code refuses what has no JSON."""
    try:
        return None if is_json(value) else between(value, json.loads(json.dumps(value)))
    except (TypeError, ValueError, RecursionError):
        return None


def is_json(value: Any) -> bool:
    """Returns True for a value that has only the types that JSON returns."""
    kind = type(value)
    if kind is dict:
        return set(map(type, value)) <= {str} and is_json(list(value.values()))
    if kind is list:
        return all(is_json(item) for item in value if type(item) not in SCALARS)
    return kind in SCALARS


def between(sent: Any, arrived: Any) -> Loss | None:
    """Returns the first difference that a function could notice."""
    kind = type(sent)
    if kind is not type(arrived):
        # An int is a valid float.
        if kind is int and type(arrived) is float and sent == arrived:
            return None
        return Loss(f"{kind.__name__} arrives as {type(arrived).__name__}")
    if kind in SCALARS or kind in (bytes, Decimal):
        return None if sent == arrived else Loss("the value changes", is_other_value=True)
    if isinstance(sent, (dict, list, tuple, deque)):
        if len(sent) != len(arrived):
            return Loss(
                f"{kind.__name__} arrives with another number of items", is_other_value=True
            )
        if not isinstance(sent, dict):
            return first_of(map(between, sent, arrived)) or in_settings(sent, arrived)
        if sent.keys() != arrived.keys():
            return Loss("dict arrives with other keys")
        loss = first_of(between(item, arrived[key]) for key, item in sent.items())
        return loss or between(set(sent), set(arrived)) or in_settings(sent, arrived)
    if isinstance(sent, (set, frozenset)) and sent == arrived:
        equal = {item: item for item in arrived}
        return first_of(between(item, equal[item]) for item in sent)
    if is_model(sent):
        return between_models(sent, arrived)
    if dataclasses.is_dataclass(sent):
        fields = dataclasses.fields(sent)
        losses = [in_field(it.name, sent, arrived, is_sent=it.init) for it in fields]
        return first_of([*losses, in_attributes(sent, arrived)])
    if isinstance(sent, (datetime, time)) and sent.tzinfo and sent.tzinfo.utcoffset(None) is None:
        is_moved = sent.replace(tzinfo=None) != arrived.replace(tzinfo=None)
        return Loss(f"the time zone {sent.tzinfo} arrives as a fixed offset", is_moved)
    # The values of some types, such as arrays, cannot be compared.
    if (sent == arrived) is False and sent.__eq__(arrived) is not NotImplemented:
        return Loss(f"{kind.__name__} arrives with another value", is_other_value=True)
    return in_settings(sent, arrived)


def in_settings(sent: Any, arrived: Any) -> Loss | None:
    """Compares the attribute that the equality of a standard type ignores."""
    name = SETTINGS.get(type(sent))
    if name is None or getattr(sent, name) == getattr(arrived, name):
        return None
    return Loss(f"{type(sent).__name__} arrives with another {name}")


def in_attributes(sent: Any, arrived: Any) -> Loss | None:
    """Compares the attributes of two dataclasses that are not passed to their constructor."""
    kind, passed = type(sent), {it.name for it in dataclasses.fields(sent) if it.init}
    for name, value in getattr(sent, "__dict__", {}).items():
        if name in passed or isinstance(getattr(kind, name, None), cached_property):
            continue
        if is_json(value) and value != getattr(arrived, name, None):
            has_hidden_argument = bool(signature_of(kind).parameters.keys() - passed)
            return Loss(f"the attribute {name} is not sent", is_refused=has_hidden_argument)
    return None


def between_models(sent: Any, arrived: Any) -> Loss | None:
    """Compares two Pydantic models of one class."""
    fields = type(sent).model_fields.items()
    loss = first_of(in_field(name, sent, arrived, is_sent=not it.exclude) for name, it in fields)
    if loss := loss or between(sent.model_extra, arrived.model_extra):
        return loss
    if names := sent.model_fields_set ^ arrived.model_fields_set:
        return Loss(f"model_fields_set arrives with a difference in {min(names)}")
    # Other private values can be locks, or lead back to this model.
    private = (sent.__pydantic_private__ or {}).items()
    if any(is_json(it) and it != getattr(arrived, name, None) for name, it in private):
        return Loss("private attributes are not sent")
    return None


def in_field(name: str, sent: Any, arrived: Any, *, is_sent: bool) -> Loss | None:
    """Compares a field of two objects."""
    loss = between(getattr(sent, name, None), getattr(arrived, name, None))
    return loss and Loss(
        loss.text,
        loss.is_other_value and is_sent,
        f".{name}{loss.path}",
        loss.is_refused and is_sent,
    )


def first_of(losses: Iterable[Loss | None]) -> Loss | None:
    """Returns the first of the most serious losses."""
    return max(
        filter(None, losses), key=lambda it: (it.is_refused, it.is_other_value), default=None
    )
