"""Reads the results of the tasks of a workflow, one page at a time."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Sequence
from typing import Any

from ferry_queue.transport.attempt import Request
from ferry_queue.transport.cluster import Cluster

PAGE_ITEMS = 1_000


def read_pages(cluster: Cluster, *path: str) -> Iterator[dict[str, Any]]:
    """Yields the results of a workflow, or those of the dependencies of a lease."""
    query: dict[str, Any] = {"limit": PAGE_ITEMS}
    while True:
        page = cluster.send(Request.read(*path, "results", query=query)).document
        yield from map(cluster.codec.complete, page["results"])
        if not page.get("next_page_token"):
            return
        query["page_token"] = page["next_page_token"]


def select(
    items: Iterator[dict[str, Any]],
    wanted: Sequence[Hashable],
    key: Callable[[dict[str, Any]], Hashable],
) -> Iterator[dict[str, Any] | None]:
    """Yields the item for each wanted key, or None. Keeps only items that come too early."""
    uses, early = Counter(wanted), dict[Hashable, dict[str, Any]]()
    for each in wanted:
        while each not in early and (item := next(items, None)) is not None:
            if uses[key(item)]:
                early[key(item)] = item
        uses[each] -= 1
        yield early.get(each) if uses[each] else early.pop(each, None)
