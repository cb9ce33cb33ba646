"""Calls the declared functions of an application, for any runner."""

from __future__ import annotations

import contextlib
import copy
import inspect
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any

from ferry_queue.aio.functions import Arguments
from ferry_queue.app import databases
from ferry_queue.app.batch import then
from ferry_queue.app.context import CANCELLED, FAILED, Context
from ferry_queue.app.results import select
from ferry_queue.app.signature import MISSING
from ferry_queue.durable.ending import Waiting
from ferry_queue.durable.replay import package_of
from ferry_queue.durable.store import ClusterStore, Store
from ferry_queue.durable.version import version_of
from ferry_queue.errors import NonRetryableError
from ferry_queue.running import tracing
from ferry_queue.running.attempt import Attempt, current, declining, decode_payload
from ferry_queue.running.batches import MEMBERS
from ferry_queue.running.exceptions import format_error, members_of
from ferry_queue.running.outcome import DECLINE_MS_MAX, Outcome, unusable_result
from ferry_queue.transport.documents import STORED, result_of

if TYPE_CHECKING:
    from ferry_queue.app.app import App
    from ferry_queue.app.task import TaskFunction


class AppHandler:
    """A handler that runs only the tasks of one application."""

    def __init__(self, app: App, deploy_wait: float | None = None) -> None:
        """`deploy_wait` has the seconds for which a job may wait for a worker that can run it.

        A capture has none. It also leaves the database connections of its test open.
        """
        self._app = app
        self._deploy_wait = deploy_wait
        self.new_store: Callable[[Attempt], Store] = lambda it: ClusterStore(app._producer, it)
        if deploy_wait is not None:
            # Later imports, and files that a deploy replaces, must not change the version.
            for declared in list(app.tasks.values()):
                version_of(package_of(declared))

    def is_async(self, task: dict[str, Any]) -> bool:
        """Returns True for a coroutine function, unless its input must first be fetched."""
        declared = self._declared(task)
        return (
            declared is not None
            and declared.is_async
            and not (has_inputs(task) or STORED in task)
            and declared.batch is None
        )

    def call(self, attempt: Attempt) -> Any:
        """Calls the function of a task, within the hooks of the application."""
        task, has_orm = attempt.task, self._deploy_wait is not None and databases.has_django()
        with declining(attempt):
            declared = self._find(task)
            bound = [self._bind(attempt, each, declared) for each in task.get(MEMBERS, (task,))]
        pending = None
        if declared.is_async:
            pending = self._call_async(attempt, declared, bound)
        else:
            with (
                databases.fresh_connections() if has_orm else tracing.NOTHING,
                contextlib.ExitStack() as hooks,
            ):
                result = self._enter(hooks, attempt, declared, bound)
                if not inspect.isawaitable(result):
                    return result
                pending = finish(result, hooks.pop_all())
        # Nothing is pending if a hook has suppressed an exception.
        return databases.with_own_connections(pending) if pending and has_orm else pending

    def succeeded(self, task: dict[str, Any], result: Any) -> Outcome:
        """Returns the outcome for a result."""
        if type(result) is Waiting:
            return Outcome(result.action, result.fields, decline_ms=self._decline_ms())
        if MEMBERS in task:
            if result is None:
                return Outcome.failed("a hook has suppressed the exception of the batch")
            pairs = zip(task[MEMBERS], result, strict=False)
            parts = [
                (self.failed if isinstance(it, BaseException) else self.succeeded)(each, it)
                for each, it in pairs
            ]
            return Outcome("batch", parts=parts)
        try:
            converter = self._find(task).signature().result
            return Outcome.of_result(converter.dump(result), self._app._has_store)
        except BaseException as error:
            return Outcome.of_error(unusable_result(error), retry=False)

    def failed(self, task: dict[str, Any], error: BaseException) -> Outcome:
        """Returns the outcome for an exception."""
        attempt = current.get()
        describe = partial(format_error, note=attempt.failed_step if attempt else "")
        outcome = Outcome.of_error(error, describe, retry=not (attempt and attempt.is_final))
        if len(task.get(MEMBERS, ())) > 1 and members_of(error)[0] is not error:
            # A delay in a group may be meant for one item. Only single calls can tell.
            return Outcome.failed(describe(error))
        is_retried = outcome.action == "nack" and not outcome.fields["dead"]
        is_retried &= "decline_ms" not in outcome.fields
        if is_retried and self._deploy_wait and attempt is not None and attempt.is_declined:
            outcome.fields["decline_ms"] = self._decline_ms()
        elif is_retried and "delay_ms" not in outcome.fields and self._declared(task):
            outcome.fields["dead"] = not self._find(task).is_retried(error)
        return outcome

    def _decline_ms(self) -> int:
        return int(min((self._deploy_wait or 0) * 1000, DECLINE_MS_MAX))

    def _bind(
        self, attempt: Attempt, task: dict[str, Any], declared: TaskFunction[Any, Any]
    ) -> Context:
        if STORED in task:
            self._app._producer.cluster.codec.complete(task)
        context, (args, kwargs) = Context(attempt, task), self._arguments(task, declared)
        if MEMBERS in attempt.task and not has_inputs(task):
            # The function may change its items and then fail, after which each job runs again.
            args, kwargs = copy.deepcopy(args), copy.deepcopy(kwargs)
        context.args, context.kwargs = declared.signature().load(
            args, kwargs, has_input=has_inputs(task)
        )
        return context

    def _declared(self, task: dict[str, Any]) -> TaskFunction[Any, Any] | None:
        tasks, name = self._app.tasks, task.get("type", "")
        if "failed" in task and task["failed"].get("cancelled"):
            return tasks.get(name.removesuffix(FAILED) + CANCELLED) or tasks.get(name)
        return tasks.get(name)

    def _find(self, task: dict[str, Any]) -> TaskFunction[Any, Any]:
        name = task.get("type", "")
        if (declared := self._declared(task)) is None:
            raise LookupError(
                f"this worker has no task named {name!r}: check the type of the job, and that the "
                "worker has the current code and imports the module of the task"
            )
        return declared

    async def _call_async(
        self, attempt: Attempt, declared: TaskFunction[Any, Any], bound: list[Context]
    ) -> Any:
        with contextlib.ExitStack() as hooks:
            return await self._enter(hooks, attempt, declared, bound)

    def _enter(
        self,
        hooks: contextlib.ExitStack[Any],
        attempt: Attempt,
        declared: TaskFunction[Any, Any],
        bound: list[Context],
    ) -> Any:
        context = bound[0]
        hooks.enter_context(tracing.processing(attempt.task))
        for hook in self._app._hooks.of_attempt:
            hooks.enter_context(hook(context))
        if declared.batch is not None and len(bound) > 1:
            result = declared.batch.function(
                bound, [it.args[0] if it.args else it.kwargs["item"] for it in bound]
            )
        elif not declared.signature().has_context:
            result = declared.function(*context.args, **context.kwargs)
        elif declared.batch is not None:
            result = declared.function(context, *context.args, **context.kwargs)
        else:
            result = context._pass(self.new_store, declared, context.args, context.kwargs)
        return then(result, partial(with_result, bound)) if self._app._hooks.of_attempt else result

    def _arguments(self, task: dict[str, Any], declared: TaskFunction[Any, Any]) -> tuple[Any, Any]:
        payload = decode_payload(task)
        if has_inputs(task):
            is_group = "inputs" in payload
            results = self._inputs(task, payload["inputs"] if is_group else [payload["input"]])
            if "failed" in task:
                return [first_or_missing(results, is_group), *payload["args"]], payload["kwargs"]
            return [results if is_group else next(results), *payload["args"]], payload["kwargs"]
        parameters = declared.signature().parameters.parameters.values()
        if payload is None and not any(map(is_required, parameters)):
            return (), {}
        arguments = Arguments.from_payload(payload)
        return arguments.args, arguments.kwargs

    def _inputs(self, task: dict[str, Any], positions: list[int]) -> Iterator[Any]:
        """Yields the results of steps. One that has failed is None if the task runs anyway."""
        producer = self._app._producer
        if is_handler := "failed" in task:
            task = producer.run(producer.document(task["failed"].get("id", "")))
            items = producer.results("workflows", task["workflow"])
        else:
            items = producer.results("leases", task["lease"]["id"])
        for position, item in zip(positions, select(items, positions, position_of), strict=True):
            if item is not None and item["state"] == "succeeded":
                yield result_of(item)
            elif task.get("on_dependency_failure") == "run":
                yield None
            elif item is not None and is_handler:
                yield MISSING
            else:
                raise NonRetryableError(f"the result of step {position} has been deleted")


def with_result(bound: list[Context], result: Any) -> Any:
    """Shows the result of the first job to the hooks, which have its context."""
    if type(result) is Waiting:
        bound[0].is_waiting = True
    elif len(bound) == 1:
        bound[0].result = result
    elif not isinstance(result[0], BaseException):
        bound[0].result = result[0]
    return result


def first_or_missing(results: Iterator[Any], is_group: bool) -> Any:
    """Returns the input of a failed step. It has none if an earlier step has not succeeded."""
    values = list(results)
    if any(it is MISSING for it in values):
        return MISSING
    return iter(values) if is_group else values[0]


async def finish(pending: Awaitable[Any], hooks: contextlib.ExitStack[Any]) -> Any:
    """Awaits what an ordinary function has returned, and then leaves its hooks."""
    with hooks:
        return await pending


def has_inputs(task: dict[str, Any]) -> bool:
    """Returns True for a step that receives the results of other steps."""
    payload = task.get("payload")
    forms = ({"args", "kwargs", "input"}, {"args", "kwargs", "inputs"})
    return (
        ("workflow" in task or "failed" in task)
        and isinstance(payload, dict)
        and payload.keys() in forms
    )


def position_of(item: dict[str, Any]) -> int:
    """Returns the position of a step in its workflow."""
    return int(item["ref"].partition("-")[0])


def is_required(parameter: inspect.Parameter) -> bool:
    """Returns True for a parameter that needs an argument."""
    is_variadic = parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
    return parameter.default is parameter.empty and not is_variadic
