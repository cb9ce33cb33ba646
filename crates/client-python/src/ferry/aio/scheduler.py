"""Deprecated form of `ferry_queue.aio.DistributedTaskScheduler`."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ferry.functions import describe
from ferry_queue import TaskOptions, aio
from ferry_queue.aio.functions import FunctionHandler


class SingleAttemptHandler(FunctionHandler):
    """A handler that allows a retry only if the task has its own `max_attempts`."""

    describe = staticmethod(describe)

    def may_retry(self, task: dict[str, Any]) -> bool:
        """Returns False if the first exception of its function makes a task dead."""
        return super().may_retry(task) and "max_attempts" in task


class DistributedTaskScheduler(aio.DistributedTaskScheduler):
    """A scheduler whose tasks are retried after an exception only if they set `max_attempts`."""

    _handler_class = SingleAttemptHandler

    async def schedule_call(
        self,
        function: Callable[..., Any] | str,
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        options: TaskOptions | None = None,
        *,
        retry: bool = True,
    ) -> aio.Task:
        """Schedules a call. Functions of the running script are accepted without a worker."""
        name = self.functions.name_of(function, runs_here=True)
        options = options or TaskOptions()
        # In release 0da5c6b0, `max_attempts` also limited lost leases.
        if options.max_lost_leases is None:
            options = dataclasses.replace(options, max_lost_leases=options.max_attempts)
        # Workers of release 0da5c6b0 would take a payload with `retry` for a single argument.
        if options.max_attempts is None or not retry:
            options = dataclasses.replace(options, max_attempts=1)
        return await super().schedule_call(name, args, kwargs, options)
