"""Calls without results, whose children count in batches."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from ferry_queue.transport.batches import TASKS_MAX

if TYPE_CHECKING:
    from ferry_queue.durable.store import Child, Declared

# Size of the payloads of a batch.
BYTES_MAX = 1 << 20


class Sums(NamedTuple):
    """The numbers of children whose first ending was a success, and of the others."""

    succeeded: int
    failed: int


class Batch:
    """Calls of one function that the cluster counts as one child."""

    _payload = b""
    args: tuple[Any, ...] = ()

    def __init__(self, steps: Sequence[Child]) -> None:
        self.steps = steps
        self.kwargs: dict[str, Any] = {}

    @property
    def task(self) -> Declared:
        """The function to call."""
        return self.steps[0].task

    def encode(self) -> bytes:
        """Returns the JSON of its jobs."""
        return b",".join(it.encode() for it in self.steps)


def batches_of(steps: Sequence[Child]) -> Iterator[Batch]:
    """Divides children in the same way in each pass."""
    alike: dict[tuple[str, str], list[Child]] = defaultdict(list)
    for step in steps:
        alike[step.task.name, step.task.queue].append(step)
    for children in alike.values():
        first = size = 0
        for at, child in enumerate(children):
            size += len(child._payload)
            if at > first and (at - first == TASKS_MAX or size > BYTES_MAX):
                yield Batch(children[first:at])
                first, size = at, len(child._payload)
        yield Batch(children[first:])


def total(results: Sequence[dict[str, int]]) -> Sums:
    """Adds up the results of the batches."""
    return Sums(*(sum(it[name] for it in results) for name in Sums._fields))
