"""Finds the conversion for the result of any callable."""

from __future__ import annotations

import collections.abc
import functools
import inspect
import types
import typing
from typing import Any

from ferry_queue.introspection import return_annotation_of
from ferry_queue.values.conversion import Converter

CACHED_MAX = 4_096
AWAITABLES = (collections.abc.Awaitable, collections.abc.Coroutine)

# By code and not by function, because each pass makes new closures.
converters: dict[tuple[Any, str, str], tuple[Any, Converter]] = {}


def converter_of(function: Any) -> Converter:
    """Returns the converter for a return annotation. Raises TypeError if it cannot work."""
    if not callable(function):
        raise TypeError(f"expected a function and its arguments, not {type(function).__name__}")
    while isinstance(function := inspect.unwrap(function), functools.partial):
        function = function.func
    if isinstance(function, type):
        annotation: Any = function
    else:
        function = function if inspect.isroutine(function) else function.__call__
        annotation = return_annotation_of(function)
    name = getattr(function, "__name__", "a function")
    key = getattr(function, "__code__", None), getattr(function, "__module__", ""), name
    cached = converters.get(key)
    if cached is None or cached[0] != annotation:
        if len(converters) >= CACHED_MAX:
            converters.clear()
        hint = evaluated(name, annotation, getattr(function, "__globals__", {}))
        cached = converters[key] = annotation, Converter(hint, f"the result of {name}")
    return cached[1]


def evaluated(name: str, annotation: Any, names: dict[str, Any]) -> Any:
    """Evaluates only the return annotation, because the arguments are never converted."""
    holder = types.SimpleNamespace(__annotations__={"return": annotation})
    try:
        hint = typing.get_type_hints(holder, names, include_extras=True)["return"]
    except NameError as error:
        advice = "import its type at the top level, and not only under TYPE_CHECKING"
        raise TypeError(f"cannot read the return annotation of {name}: {error}; {advice}") from None
    if typing.get_origin(hint) in AWAITABLES:
        return (Any, *typing.get_args(hint))[-1]
    return Any if hint is typing.NoReturn else hint
