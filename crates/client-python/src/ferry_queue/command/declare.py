"""Creates the queues and schedules of an application on the cluster."""

from __future__ import annotations

import logging
from typing import Any

from ferry_queue.aio.client import Client
from ferry_queue.errors import FerryError, RequestRejected

log = logging.getLogger("ferry_queue.worker")


class DeclarationRejected(FerryError):
    """The cluster does not accept the settings of a queue or a schedule."""


async def declare_queue(client: Client, name: str, settings: dict[str, Any]) -> None:
    """Creates a queue or changes the given settings. Others stay as an operator has set them."""
    current = await read(client, "queues", name)
    if current is None:
        await write(client, "PUT", "queues", name, settings, is_needed=bool(settings))
    elif not contains(current.get("settings"), settings):
        await write(client, "PATCH", "queues", name, settings)


async def declare_schedule(client: Client, name: str, settings: dict[str, Any]) -> None:
    """Creates or replaces a schedule. One that an operator has paused stays paused."""
    current = await read(client, "schedules", name) or {}
    paused = current.get("paused", False)
    is_same = contains(current, settings)
    await write(client, "PUT", "schedules", name, {**settings, "paused": paused}, not is_same)
    if paused:
        log.warning("the schedule %s is paused", name)


async def warn_of_other_schedules(client: Client, prefix: str, declared: set[str]) -> None:
    """Names schedules that an earlier version of the application may have declared.

    They are not deleted, because this worker may be the one that runs an earlier version.
    """
    query: dict[str, Any] = {"limit": 1_000}
    while page := await read(client, "schedules", query=query):
        for name in (schedule["schedule"] for schedule in page["schedules"]):
            if name.startswith(prefix) and name not in declared:
                advice = f"if it is no longer needed, run: ferry schedules delete {name}"
                log.warning("the application does not declare the schedule %s; %s", name, advice)
        if not page.get("next_page_token"):
            return
        query["page_token"] = page["next_page_token"]


async def read(client: Client, *path: str, query: dict[str, Any] | None = None) -> Any:
    """Returns a document, or None if it does not exist or the API key may not read it."""
    try:
        return (await client.read(*path, query=query)).document
    except RequestRejected as error:
        if error.status not in (400, 403, 404):
            raise
        return None


async def write(
    client: Client, method: str, kind: str, name: str, body: Any, is_needed: bool = True
) -> None:
    """Sends settings. Without the permission `manage`, the worker goes on without them."""
    subject = f"the {kind.removesuffix('s')} {name}"
    try:
        await client.write(method, kind, name, body=body)
    except RequestRejected as error:
        if error.code != "forbidden":
            detail = error.problem.get("detail", error.code)
            raise DeclarationRejected(f"cannot declare {subject}: {detail}") from None
        if is_needed:
            log.warning("cannot declare %s: the API key lacks the permission `manage`", subject)


def contains(current: Any, wanted: Any) -> bool:
    """Returns True if a document has all the wanted values, and perhaps more fields."""
    if isinstance(current, dict) and isinstance(wanted, dict):
        return all(contains(current.get(name), value) for name, value in wanted.items())
    return bool(current == wanted)
