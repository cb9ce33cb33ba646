"""The methods of a Context for durable steps."""

from __future__ import annotations

import copy
import math
import uuid
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from datetime import datetime, timezone
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, NoReturn, ParamSpec, TypeVar, overload
from uuid import UUID

from ferry_queue.durable import children as calls
from ferry_queue.durable import runs, waits
from ferry_queue.durable.callers import block
from ferry_queue.durable.identity import plain_text
from ferry_queue.durable.invocation import NO_STEPS, Invocation, must_await
from ferry_queue.durable.maps import Map
from ferry_queue.durable.records import Signal, unix_ms
from ferry_queue.durable.replay import Method, Replay
from ferry_queue.durable.results import converter_for, converter_of
from ferry_queue.durable.step import Scope, current_scope, running
from ferry_queue.durable.store import Child, Declared, Store, running_loop
from ferry_queue.durable.sums import Sums, batches_of, total
from ferry_queue.options import Duration, Retry, milliseconds
from ferry_queue.running.attempt import Attempt

if TYPE_CHECKING:
    from typing_extensions import Self

    from ferry_queue.app.steps import Group, Step

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")


class DurableSteps:
    """The function starts from the top after each wait, and skips the steps that are recorded."""

    is_waiting = False
    """True if the function has ended in order to wait, for a hook after its `yield`."""
    _attempt: Attempt
    _task: dict[str, Any]
    _invocation: Invocation | None = None
    _scope = Scope(None)
    _retry: Retry | None = None
    _returns: Any = None

    @property
    def job_key(self) -> str:
        """An idempotency key for other services, which retries, restores and imports keep."""
        task = self._task
        # A direct call has no time until its first step.
        enqueued_at = task.setdefault("enqueued_at", datetime.now(timezone.utc).isoformat())
        return str(task.get("job_key") or f"{task['id']}:{unix_ms(enqueued_at)}")

    @property
    def run_key(self) -> str:
        """An idempotency key for the current `run`. Raises LookupError outside its function."""
        if (step := running.get()) is None or step.scope.token is not self._scope.token:
            raise LookupError("run_key exists only inside the function of a run")
        # It must be equal in the workers of all releases, so it leaves out the cluster.
        return f"{self.job_key.partition('@')[0]}:{step.id.name}:{step.id.occurrence}"

    @property
    def should_start_over(self) -> bool:
        """True when a loop should call `start_over` to drop its records."""
        if self._invocation is None or self._invocation._has_ended:
            return False
        replay, scope = self._place()
        with replay.lock:
            return replay.advises_start_over(scope)

    def options(self, *, retry: Retry | None = None, returns: Any = None) -> Self:
        """Returns this context with options for the runs that are taken through the copy.

        With `retry`, a run has its own tries, by default 5, which use no attempts of the job.
        `returns` is the type of its result, in place of the return annotation.
        """
        if not isinstance(retry, Retry | None):
            raise TypeError(f"`retry` must be like Retry(attempts=5), not {retry!r}")
        changed = copy.copy(self)
        changed._retry = retry or self._retry
        changed._returns = self._returns if returns is None else returns
        return changed

    def run(self, name: str, function: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls a function, unless its result is recorded. Raises RunFailed for its exception.

        The result is converted to JSON and back by the return annotation of the function.
        """
        result: R = block(self._run(True, name, function, args, kwargs))
        return result

    @overload
    async def arun(
        self, name: str, function: Callable[P, Awaitable[R]], /, *args: P.args, **kwargs: P.kwargs
    ) -> R: ...
    @overload
    async def arun(
        self, name: str, function: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs
    ) -> R: ...
    @must_await
    async def arun(self, name: str, function: Any, /, *args: Any, **kwargs: Any) -> Any:
        """See `run`. An ordinary function is called in a thread."""
        return await self._run(False, name, function, args, kwargs)

    @overload
    def call(self, name: str, children: Step[R]) -> R: ...
    @overload
    def call(self, name: str, children: Group[R]) -> list[R]: ...
    @overload
    def call(self, name: str, children: Group[Any], *, results: Literal[False]) -> Sums: ...
    def call(self, name: str, children: Step[Any] | Group[Any], *, results: bool = True) -> Any:
        """Starts jobs, waits for all without a slot, and returns their results.

        Raises ChildFailed for the first that has not succeeded. With `results=False`, it returns
        only how many have succeeded and failed, and can start millions.
        """
        return combined(children, block(self._call(True, name, children, results)), results)

    @overload
    async def acall(self, name: str, children: Step[R]) -> R: ...
    @overload
    async def acall(self, name: str, children: Group[R]) -> list[R]: ...
    @overload
    async def acall(self, name: str, children: Group[Any], *, results: Literal[False]) -> Sums: ...
    @must_await
    async def acall(
        self, name: str, children: Step[Any] | Group[Any], *, results: bool = True
    ) -> Any:
        """See `call`."""
        return combined(children, await self._call(False, name, children, results), results)

    @overload
    def wait(
        self, signal: str, /, *others: str, timeout: None = None, name: str | None = None
    ) -> Signal: ...
    @overload
    def wait(
        self, signal: str, /, *others: str, timeout: Duration, name: str | None = None
    ) -> Signal | None: ...
    def wait(
        self, signal: str, /, *others: str, timeout: Duration | None = None, name: str | None = None
    ) -> Any:
        """Returns the oldest unused signal with one of some names, or None after the timeout.

        It waits without a slot. The `name` of the step is by default that of the first signal.
        """
        return block(self._wait(True, name, (signal, *others), timeout))

    @overload
    async def await_signal(
        self, signal: str, /, *others: str, timeout: None = None, name: str | None = None
    ) -> Signal: ...
    @overload
    async def await_signal(
        self, signal: str, /, *others: str, timeout: Duration, name: str | None = None
    ) -> Signal | None: ...
    @must_await
    async def await_signal(
        self, signal: str, /, *others: str, timeout: Duration | None = None, name: str | None = None
    ) -> Any:
        """See `wait`."""
        return await self._wait(False, name, (signal, *others), timeout)

    def sleep(self, name: str, duration: Duration) -> None:
        """Continues after a time, for which the job needs no slot."""
        block(self._take(True, waits.sleep, name, length(duration)))

    @must_await
    async def asleep(self, name: str, duration: Duration) -> None:
        """See `sleep`."""
        await self._take(False, waits.sleep, name, length(duration))

    def map(
        self,
        name: str,
        items: Iterable[T],
        function: Callable[[Self, T], R],
        key: Callable[[T], str | int] | None = None,
        limit: int | None = None,
    ) -> list[R]:
        """Calls `function(branch, item)` for each item, in up to `limit` threads.

        The steps of a branch are named after its `key`, by default the item. Returns the results
        in the order of the items, or raises the first error after all branches have ended.
        """
        if running_loop():
            raise RuntimeError("map would block the event loop: use amap")
        return self._map(name, items, function, key, limit).in_threads()

    @must_await
    async def amap(
        self,
        name: str,
        items: Iterable[T],
        function: Callable[[Self, T], Awaitable[R]],
        key: Callable[[T], str | int] | None = None,
        limit: int | None = None,
    ) -> list[R]:
        """See `map`. The branches are asyncio tasks."""
        return await self._map(name, items, function, key, limit).in_tasks()

    def now(self, name: str = "") -> datetime:
        """Returns the time in UTC at which the job has first come here."""
        task = self.options(returns=datetime)
        return task.run(f"now({name})", lambda: datetime.now(timezone.utc))

    @must_await
    async def anow(self, name: str = "") -> datetime:
        """See `now`."""
        task = self.options(returns=datetime)
        return await task.arun(f"now({name})", lambda: datetime.now(timezone.utc))

    def uuid(self, name: str = "") -> UUID:
        """Returns a random id that is the same in each pass."""
        return self.options(returns=UUID).run(f"uuid({name})", uuid.uuid4)

    @must_await
    async def auuid(self, name: str = "") -> UUID:
        """See `uuid`."""
        return await self.options(returns=UUID).arun(f"uuid({name})", uuid.uuid4)

    def start_over(self, /, *args: Any, **kwargs: Any) -> NoReturn:
        """Ends the function, and runs the job again with these arguments and without its records.

        The job keeps its id, its unique key and its unused signals. Coroutines need no `await`.
        """
        replay, _ = self._place()
        payload = replay.declared.step(*args, **kwargs)._payload
        with replay.lock:
            replay.start_over(payload)

    def _emit(self, send: Callable[[dict[str, Any]], None]) -> None:
        """Sends a chunk with its origin, unless an earlier pass has stored it."""
        if self._invocation is None or self._invocation._has_ended:
            return send({})
        replay, scope = self._place()
        with replay.lock:
            # A thread of a run may lack its context.
            is_loose = not replay.scheduler.turn or replay.scheduler.turn.is_loose
            run = replay.current_run or (replay.output.runs.get(scope.prefix) if is_loose else None)
            origin = replay.output.origin(self.job_key.partition("@")[0], scope.prefix, run)
            return None if origin is None else send(origin)

    def _place(self) -> tuple[Replay, Scope]:
        """Returns the pass, and the branch: that of the caller, if it lies inside this one."""
        if self._invocation is None:
            raise RuntimeError(NO_STEPS)
        scope, inner = self._scope, current_scope.get()
        if inner and inner.path and inner.token is scope.token:
            scope = inner if inner.prefix.startswith(scope.prefix) else scope
        return self._invocation.replay(), scope

    def _take(
        self, blocks: bool, method: Method, name: str, *arguments: Any, text: str | None = None
    ) -> Coroutine[Any, Any, Any]:
        replay, scope = self._place()
        return replay.take(blocks, scope, method, name, arguments, text)

    def _run(
        self, blocks: bool, name: str, function: Any, args: Any, kwargs: Any
    ) -> Coroutine[Any, Any, Any]:
        returns = self._returns
        converter = converter_of(function) if returns is None else converter_for(returns)
        work = runs.Work(partial(function, *args, **kwargs), converter, self._retry)
        values = (*args, *(kwargs[it] for it in sorted(kwargs))) if kwargs else args
        text = plain_text([it for it in values if not issubclass(type(it), DurableSteps)])
        return self._take(blocks, runs.run, name, work, text=text)

    def _call(
        self, blocks: bool, name: str, children: Any, results: bool
    ) -> Coroutine[Any, Any, Any]:
        own: Sequence[Child] = independent(children)
        steps = own if results else list(batches_of(own))
        digests = [calls.digest_of_child(it) for it in steps]
        only = digests[0] if len(digests) == 1 else None
        return self._take(blocks, calls.call, name, steps, digests, text=only)

    def _wait(
        self, blocks: bool, name: str | None, signals: tuple[str, ...], timeout: Duration | None
    ) -> Coroutine[Any, Any, Any]:
        replay, _ = self._place()
        with replay.lock:
            for signal in signals:
                replay.check_name(signal, waits.USAGE)
        return self._take(blocks, waits.wait, name or signals[0], signals, limit(timeout))

    def _map(self, name: str, items: Any, function: Any, key: Any, limit: int | None) -> Map:
        def call(scope: Scope, item: Any) -> Any:
            branch = copy.copy(self)
            branch._scope = scope
            return function(branch, item)

        return Map(*self._place(), name, items, call, key, limit)

    def _pass(
        self, new_store: Callable[[Attempt], Store], declared: Declared, args: Any, kwargs: Any
    ) -> Any:
        """Calls a function with this context. Its result is `Waiting` if it has to wait."""
        self._invocation = Invocation(self._attempt, declared, new_store)
        self._scope = self._invocation.scope
        return self._invocation.call(partial(declared.function, self, *args, **kwargs))


def combined(children: Step[Any] | Group[Any], values: list[Any], results: bool) -> Any:
    """Returns the result of a call."""
    if not results:
        return total(values)
    return values if hasattr(children, "steps") else values[0]


def independent(children: Step[Any] | Group[Any]) -> tuple[Step[Any], ...]:
    """Returns the steps of a call. Raises ValueError for one that cannot be a child."""
    # That module needs the Context.
    from ferry_queue.app.steps import members

    for step in members(children):
        if step.dependencies or step.task.fields.get("depends_on"):
            raise ValueError(f"the child {step.task.name} cannot wait for others: use two calls")
        step.task._refuse_options("a child", ["idempotency_key"])
    return members(children)


def length(duration: Duration) -> int:
    """Returns the milliseconds of a sleep. One that should have ended already has none."""
    if (ms := limit(duration)) is None:
        raise ValueError(f"a sleep needs seconds or a timedelta, not {duration}")
    return ms


def limit(timeout: Duration | None) -> int | None:
    """Returns the milliseconds of a timeout, if there is one."""
    ms = None if timeout == math.inf else milliseconds(timeout)
    return None if ms is None else max(ms, 0)
