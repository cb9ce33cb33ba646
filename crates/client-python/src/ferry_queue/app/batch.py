"""Functions for many jobs at once."""

from __future__ import annotations

import functools
import inspect
import math
import typing
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Any, Protocol, TypeVar, Union, overload

from ferry_queue.app.context import Context
from ferry_queue.app.options import check_number
from ferry_queue.app.signature import hints_of
from ferry_queue.errors import NonRetryableError
from ferry_queue.introspection import signature_of
from ferry_queue.options import Duration, milliseconds
from ferry_queue.running.batches import Batch
from ferry_queue.warning import warn_caller

if TYPE_CHECKING:
    from ferry_queue.app.task import TaskFunction

T = TypeVar("T")

SLOTS_MAX = 1_000
RULE = "a batch function must return None, or a result or exception for each item"


class UnfitResult(NonRetryableError, TypeError):
    """Another attempt would repeat the work of a batch, and end the same way."""


class BatchDecorator(Protocol):
    """Declares a function for a list as a task for one item."""

    @overload
    def __call__(
        self, function: Callable[[list[Context], list[T]], Any], /
    ) -> TaskFunction[[T], Any]: ...
    @overload
    def __call__(self, function: Callable[[list[T]], Any], /) -> TaskFunction[[T], Any]: ...


def batch_of(function: Callable[..., Any], size: int, wait: Duration) -> Batch:
    """Checks a declaration. The function of the result takes the contexts and the items."""
    check_number("size", size, 1, SLOTS_MAX)
    check_number("wait", seconds := (milliseconds(wait) or 0) / 1000, 0.0, math.inf)
    count = len(signature_of(function).parameters)
    if count not in (1, 2):
        raise TypeError(
            f"{function.__name__} must take a list of items, or a list of contexts and one of items"
        )

    def call(contexts: list[Context], items: list[Any]) -> Any:
        return then(function(*(contexts, items)[-count:]), functools.partial(checked, len(items)))

    return Batch(call, size, seconds)


def for_one_item(function: Callable[..., Any], batch: Batch) -> Callable[..., Any]:
    """Returns the function that runs a batch of one job, with the annotations of an item."""

    def alone(task: Context, item: Any) -> Any:
        return then(batch.function([task], [item]), only)

    hints = hints_of(function.__name__, function)
    items = hints.get(list(signature_of(function).parameters)[-1])
    if (typing.get_origin(hints.get("return")) or hints.get("return")) in (int, bool, str, dict):
        warn_caller(f"the jobs of {function.__name__} would be dead: {RULE}")
    results = item_of(hints.get("return"))
    kinds = [
        it
        for it in alternatives(results)
        if not (inspect.isclass(it) and issubclass(it, BaseException))
    ]
    alone.__annotations__ = {
        "task": Context,
        "item": item_of(items),
        "return": Union[(*kinds, None)] if Any not in kinds else Any,
    }
    return alone


def alternatives(annotation: Any) -> tuple[Any, ...]:
    """Returns the members of a union, or else the annotation."""
    is_union = typing.get_origin(annotation) in (Union, type(int | str))
    return typing.get_args(annotation) if is_union else (annotation,)


def item_of(annotation: Any) -> Any:
    """Returns the annotation of the items of a list."""
    return (typing.get_args(alternatives(annotation)[0]) or (Any,))[0]


def checked(count: int, outcomes: Any) -> Sequence[Any]:
    """Returns an outcome for each item."""
    if outcomes is None:
        return [None] * count
    if isinstance(outcomes, Exception):
        raise outcomes
    if not isinstance(outcomes, (list, tuple)):
        return [UnfitResult(f"the result cannot be stored: {RULE}")] * count
    if len(outcomes) != count:
        # Only single calls can tell which items it has left out.
        raise UnfitResult(f"the result cannot be stored: {RULE}")
    return outcomes


def only(outcomes: Sequence[Any]) -> Any:
    """Returns or raises the outcome of a batch of one."""
    if isinstance(outcomes[0], BaseException):
        raise outcomes[0]
    return outcomes[0]


def then(value: Any, convert: Callable[[Any], Any]) -> Any:
    """Converts a value, or the result of an awaitable."""

    async def later(pending: Awaitable[Any]) -> Any:
        return convert(await pending)

    return later(value) if inspect.isawaitable(value) else convert(value)
