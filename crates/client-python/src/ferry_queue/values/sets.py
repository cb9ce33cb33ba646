"""Gives sets of strings the same order in each process."""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import Any


class SortedSet(set[str]):
    """Has the same order in each process, so that a loop over it finds its steps again."""

    def __iter__(self) -> Iterator[str]:
        return iter(sorted(super().__iter__(), key=str))

    def __repr__(self) -> str:
        return repr(set(self))


class SortedFrozenSet(frozenset[str]):
    """See `SortedSet`."""

    def __iter__(self) -> Iterator[str]:
        return iter(sorted(super().__iter__()))

    def __repr__(self) -> str:
        return repr(frozenset(self))


SORTED: dict[type, type] = {set: SortedSet, frozenset: SortedFrozenSet}
PLAIN = {ordered: plain for plain, ordered in SORTED.items()}


def in_fixed_order(value: Any) -> Any:
    """Returns other values as they are."""
    # With a fixed seed, the records of waiting jobs rely on the order of the hashes.
    is_shuffled = type(value) in SORTED and not os.environ.get("PYTHONHASHSEED", "").isdigit()
    if is_shuffled and value and all(isinstance(it, str) for it in value):
        return SORTED[type(value)](value)
    return value
