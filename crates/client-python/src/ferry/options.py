"""Deprecated form of `ferry_queue.TaskOptions`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import ferry_queue


class TaskOptions(ferry_queue.TaskOptions):
    """Options of a task, with `key` and the later parameters at their original positions."""

    def __init__(
        self,
        priority: int | None = None,
        delay: float | None = None,
        run_at: str | None = None,
        ttl: float | None = None,
        max_attempts: int | None = None,
        key: str | None = None,
        labels: dict[str, str] | None = None,
        locks: Sequence[str] | None = None,
        depends_on: Sequence[Any] | None = None,
        resources: dict[str, int] | None = None,
        selector: dict[str, str] | None = None,
        **other_options: Any,
    ) -> None:
        super().__init__(
            priority=priority,
            delay=delay,
            run_at=run_at,
            ttl=ttl,
            max_attempts=max_attempts,
            key=key,
            labels=labels,
            locks=locks,
            depends_on=depends_on,
            resources=resources,
            selector=selector,
            **other_options,
        )
