"""Calls the declared functions of an application, for any runner."""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Awaitable, Iterator
from typing import TYPE_CHECKING, Any

from ferry_queue.aio.functions import Arguments
from ferry_queue.app import tracing
from ferry_queue.app.context import Context
from ferry_queue.app.results import select
from ferry_queue.errors import NonRetryableError
from ferry_queue.running.attempt import Attempt, decode_payload
from ferry_queue.running.outcome import Outcome, unusable_result
from ferry_queue.transport.documents import result_of

if TYPE_CHECKING:
    from ferry_queue.app.app import App
    from ferry_queue.app.task import TaskFunction


class AppHandler:
    """A handler that runs only the tasks of one application."""

    def __init__(self, app: App) -> None:
        self._app = app

    def is_async(self, task: dict[str, Any]) -> bool:
        """Returns True for a coroutine function, unless the results of other steps must be read."""
        declared = self._app.tasks.get(task.get("type", ""))
        return declared is not None and declared.is_async and not has_inputs(task)

    def call(self, attempt: Attempt) -> Any:
        """Calls the function of a task, within the hooks of the application."""
        declared = self._find(attempt.task)
        bound = declared.signature().load(*self._arguments(attempt.task, declared))
        if declared.is_async:
            return self._call_async(attempt, declared, bound)
        with contextlib.ExitStack() as hooks:
            result = self._enter(hooks, attempt, declared, bound)
            return finish(result, hooks.pop_all()) if inspect.isawaitable(result) else result

    def succeeded(self, task: dict[str, Any], result: Any) -> Outcome:
        """Returns the outcome for a result."""
        try:
            return Outcome.of_result(self._find(task).signature().result.dump(result))
        except BaseException as error:
            return Outcome.of_error(unusable_result(error), retry=False)

    def failed(self, task: dict[str, Any], error: BaseException) -> Outcome:
        """Returns the outcome for an exception."""
        return Outcome.of_error(error)

    def _find(self, task: dict[str, Any]) -> TaskFunction[Any, Any]:
        name = task.get("type", "")
        if name not in self._app.tasks:
            # It is retried, because a worker with newer code may know it.
            raise LookupError(
                f"this worker has no task named {name!r}: check the type of the job, and that the "
                "worker has the current code and imports the module of the task"
            )
        return self._app.tasks[name]

    async def _call_async(
        self, attempt: Attempt, declared: TaskFunction[Any, Any], bound: inspect.BoundArguments
    ) -> Any:
        with contextlib.ExitStack() as hooks:
            return await self._enter(hooks, attempt, declared, bound)

    def _enter(
        self,
        hooks: contextlib.ExitStack[Any],
        attempt: Attempt,
        declared: TaskFunction[Any, Any],
        bound: inspect.BoundArguments,
    ) -> Any:
        context = Context(attempt)
        hooks.enter_context(tracing.processing(attempt.task))
        for hook in self._app._hooks:
            hooks.enter_context(hook(context))
        first = (context,) * declared.signature().has_context
        return declared.function(*first, *bound.args, **bound.kwargs)

    def _arguments(self, task: dict[str, Any], declared: TaskFunction[Any, Any]) -> tuple[Any, Any]:
        payload = decode_payload(task)
        if has_inputs(task):
            is_group = "inputs" in payload
            results = self._inputs(task, payload["inputs"] if is_group else [payload["input"]])
            return [results if is_group else next(results), *payload["args"]], payload["kwargs"]
        parameters = declared.signature().parameters.parameters.values()
        if payload is None and not any(map(is_required, parameters)):
            return (), {}
        arguments = Arguments.from_payload(payload)
        return arguments.args, arguments.kwargs

    def _inputs(self, task: dict[str, Any], positions: list[int]) -> Iterator[Any]:
        """Yields the results of steps. One that has failed is None if the task runs anyway."""
        items = self._app._producer.results("leases", task["lease"]["id"])
        for position, item in zip(positions, select(items, positions, position_of), strict=True):
            if item is not None and item["state"] == "succeeded":
                yield result_of(item)
            elif task.get("on_dependency_failure") == "run":
                yield None
            else:
                raise NonRetryableError(f"the result of step {position} has been deleted")


async def finish(pending: Awaitable[Any], hooks: contextlib.ExitStack[Any]) -> Any:
    """Awaits what an ordinary function has returned, and then leaves its hooks."""
    with hooks:
        return await pending


def has_inputs(task: dict[str, Any]) -> bool:
    """Returns True for a step that receives the results of other steps."""
    payload = task.get("payload")
    forms = ({"args", "kwargs", "input"}, {"args", "kwargs", "inputs"})
    return "workflow" in task and isinstance(payload, dict) and payload.keys() in forms


def position_of(item: dict[str, Any]) -> int:
    """Returns the position of a step in its workflow."""
    return int(item["ref"].partition("-")[0])


def is_required(parameter: inspect.Parameter) -> bool:
    """Returns True for a parameter that needs an argument."""
    is_variadic = parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
    return parameter.default is parameter.empty and not is_variadic
