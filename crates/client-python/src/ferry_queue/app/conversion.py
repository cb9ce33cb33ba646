"""Converts arguments and results to JSON and back, as the annotations of their function say.

A payload never names a class, so a producer cannot make a worker create other objects.
"""

from __future__ import annotations

import collections.abc
import functools
import inspect
import json
import types
import typing
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Literal

from ferry_queue.app.context import Context
from ferry_queue.running.exceptions import message_of
from ferry_queue.transport.documents import encode_strictly

SIMPLE = (int, str, bool, float, type(None))
LAZY = (collections.abc.Iterable, collections.abc.Iterator)
# Stands for the results that a step of a workflow receives.
INPUT = object()


class Converter:
    """Converts the values of one type. Errors are a TypeError that begins with `subject`."""

    def __init__(self, annotation: Any, subject: str) -> None:
        self.annotation = annotation
        self._subject = subject
        self._simple = annotation if annotation in SIMPLE else None
        self._is_union = typing.get_origin(annotation) in (typing.Union, types.UnionType)
        # Only the adapter for JSON takes a string for base64.
        self._adapter = functools.cache(self._new_adapter)
        if self._simple is None and annotation is not Any:
            self._adapter("utf8")

    def dump(self, value: Any) -> Any:
        """Returns a value as JSON values."""
        if type(value) is self._simple or self.annotation is Any:
            return value
        adapter = self._adapter("utf8")
        try:
            checked = adapter.validate_python((value,))
            content = adapter.dump_json(checked, by_alias=True, round_trip=True, warnings="error")
        except ValueError as error:
            raise self._mismatch(error) from None
        (dumped,) = json.loads(content)
        arrives = type(self.load(dumped) if self._is_union else checked[0])
        # Any sequence may arrive as a list.
        if arrives is not list and not isinstance(checked[0], arrives):
            raise TypeError(
                f"{self._subject}: this {type(value).__name__} would arrive as {arrives.__name__}, "
                "because both have the same JSON; remove one of them from the annotation"
            )
        return dumped

    def load(self, value: Any) -> Any:
        """Reverses `dump`."""
        if type(value) is self._simple or self.annotation is Any:
            return value
        try:
            return self._adapter("base64").validate_json(encode_strictly([value]))[0]
        except ValueError as error:
            raise self._mismatch(error) from None

    def _new_adapter(self, bytes_from: Literal["utf8", "base64"]) -> Any:
        # Imported late, because this takes longer than the rest of the package.
        import pydantic

        config = pydantic.ConfigDict(
            ser_json_bytes="base64", val_json_bytes=bytes_from, ser_json_inf_nan="constants"
        )
        try:
            # Inside a tuple, because a model accepts no configuration.
            return pydantic.TypeAdapter(tuple[self.annotation], config=config)  # type: ignore[name-defined]
        except pydantic.PydanticSchemaGenerationError:
            raise TypeError(
                f"{self._subject} has the type {inspect.formatannotation(self.annotation)}, which "
                "cannot be sent as JSON: use an id, a dataclass or a Pydantic model"
            ) from None
        except pydantic.PydanticUserError as error:
            raise TypeError(f"{self._subject}: {error.message}") from None

    def _mismatch(self, error: Any) -> TypeError:
        if not hasattr(error, "errors"):
            return TypeError(f"{self._subject}: {' '.join(message_of(error).split())}")
        # Without the values, which may be secret.
        problems = [
            ": ".join(filter(None, [".".join(map(str, problem["loc"][1:])), problem["msg"]]))
            for problem in error.errors()[:5]
        ]
        return TypeError(f"{self._subject}: {'; '.join(problems)}")


class Signature:
    """The parameters and the result of a task."""

    def __init__(self, name: str, function: Callable[..., Any]) -> None:
        """Raises TypeError if an annotation cannot be evaluated or converted."""
        self._name = name
        try:
            hints = typing.get_type_hints(function, include_extras=True)
        except NameError as error:
            advice = "import its types at the top level, and not only under TYPE_CHECKING"
            raise TypeError(f"cannot read the annotations of {name}: {error}; {advice}") from None
        parameters = list(inspect.signature(function).parameters.values())
        self.has_context = bool(parameters) and hints.get(parameters[0].name) is Context
        self.parameters = inspect.Signature(parameters[self.has_context :])
        self.result = Converter(hints.get("return", Any), f"the result of {name}")
        self._converters = {}
        # Converters for the items of parameters that receive the results of a group one by one.
        self._items = {}
        for parameter in self.parameters.parameters:
            annotation, subject = hints.get(parameter, Any), f"the argument {parameter} of {name}"
            if typing.get_origin(annotation) in LAZY:
                (item,) = typing.get_args(annotation) or (Any,)
                self._items[parameter], annotation = Converter(item, subject), list[item]  # type: ignore[valid-type]
            self._converters[parameter] = Converter(annotation, subject)

    def dump(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> inspect.BoundArguments:
        """Checks the arguments of a call, and returns them as JSON values."""
        return self._convert(args, kwargs, lambda name, it: self._converters[name].dump(it))

    def load(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> inspect.BoundArguments:
        """Reverses `dump`. An iterator of results stays lazy if its parameter allows that."""
        return self._convert(args, kwargs, self._load)

    def _load(self, name: str, value: Any) -> Any:
        is_lazy = isinstance(value, collections.abc.Iterator)
        if name in self._items and (is_lazy or isinstance(value, list)):
            return map(self._items[name].load, value)
        return self._converters[name].load(list(value) if is_lazy else value)

    def _convert(
        self, args: Sequence[Any], kwargs: Mapping[str, Any], convert: Callable[[str, Any], Any]
    ) -> inspect.BoundArguments:
        try:
            bound = self.parameters.bind(*args, **kwargs)
        except TypeError as error:
            raise TypeError(f"{self._name}(): {error}") from None
        for name, value in bound.arguments.items():
            kind = self.parameters.parameters[name].kind
            if kind is inspect.Parameter.VAR_POSITIONAL:
                value = tuple(item if item is INPUT else convert(name, item) for item in value)
            elif kind is inspect.Parameter.VAR_KEYWORD:
                value = {key: convert(name, item) for key, item in value.items()}
            elif value is not INPUT:
                value = convert(name, value)
            bound.arguments[name] = value
        return bound
