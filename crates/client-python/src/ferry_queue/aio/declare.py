"""Creates the queues and schedules of an application, and applies what its code has changed.

1. A value is applied if it differs from the one that was last declared. Otherwise it stays as an
   operator has set it.
2. The declarations of an earlier version wait until no worker of a later one is left.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import AsyncIterator, Container
from typing import Any

from ferry_queue.aio.client import Client
from ferry_queue.aio.record import Record, digests, flattened, is_among, nested, version_of
from ferry_queue.errors import FerryError, RequestRejected

Documents = dict[str, dict[str, Any]]

# The label of a worker that has the version of its declarations.
LABEL = "ferry.declared"
# Number of sessions without a newer worker after which an earlier version counts as a rollback.
ROLLBACK_SESSIONS = 6
TIMING = ("cron", "every_ms", "timezone")
SCHEDULE_FIELDS = (*TIMING, "catch_up", "overlap", "jitter_ms", "queue", "task", "paused")
ADVICE = "--declare always applies the code"

log = logging.getLogger("ferry_queue.worker")


class DeclarationRejected(FerryError):
    """The cluster does not accept the settings of a queue or a schedule."""


class Declaration:
    """The queues and schedules in the code of a worker."""

    def __init__(self, client: Client, home: str, queues: Documents, schedules: Documents) -> None:
        """`home` is the queue of the application."""
        self._client = client
        self._home = home
        self._queues = queues
        self._schedules = schedules
        self._version = version_of(queues, schedules)
        self._is_empty = self._version == version_of({}, {})
        self._is_earlier = False
        self._has_successors = False
        # True to delete the schedules that only earlier versions declare.
        self.prunes = False
        # False if the API key was not allowed to apply a change.
        self._is_complete = True

    async def start(self, mode: str, is_brief: bool) -> dict[str, str]:
        """Declares as `--declare` says, and returns the labels for the worker.

        A worker that `is_brief` cannot wait for a rollback.
        """
        if mode == "never":
            return {} if self._is_empty else {LABEL: self._version}
        records = {name: await self._open(name) for name in self._queues}
        home, is_forced = records[self._home], mode == "always"
        self._version = home.identify(self._version)
        newer = [] if is_forced else home.newer_than(self._version)
        self._is_earlier = bool(newer) and (not is_brief or await self._has_workers(newer))
        if self._is_earlier and self._has_changes(records):
            log.warning(
                "this code has earlier queue settings or schedules than the cluster; they apply "
                "once no newer worker is left, or at once with --declare always"
            )
        elif not self._is_earlier:
            await self._apply(records, is_forced=is_forced)
        if not (self._is_earlier and await self._has_workers(newer)):
            await self._warn_of_other_schedules()
        self._has_successors = self._version in home.versions[:-1]
        return {LABEL: self._version} if home.versions else {}

    async def apply_once(self, is_forced: bool) -> None:
        """Declares without a worker. Raises DeclarationRejected where that would only warn."""
        await self.start("always" if is_forced else "changes", is_brief=True)
        if not self._is_complete:
            raise DeclarationRejected("cannot declare: the API key lacks the permission `manage`")

    async def roll_back(self, session: float) -> None:
        """Applies the declarations of an earlier version once the newer workers are gone."""
        quiet = 0
        while self._has_successors:
            await asyncio.sleep(session)
            try:
                newer = (await self._read(self._home)).newer_than(self._version)
                quiet = quiet + 1 if newer and not await self._has_workers(newer) else 0
                if quiet >= ROLLBACK_SESSIONS:
                    quiet = 0
                    await self._apply({name: await self._open(name) for name in self._queues})
            except FerryError as error:
                quiet = 0
                log.warning("cannot check for newer workers: %s", error)

    async def _has_workers(self, versions: list[str]) -> bool:
        """Returns True if a worker has one of the versions, or could be hidden from this one."""
        if not all([await self._may_read(queue) for queue in self._queues]):
            return True
        labels = [it.get("labels", {}).get(LABEL, "") async for it in self._list("workers")]
        return any(is_among(label, versions, self._version) for label in labels)

    def _has_changes(self, records: dict[str, Record]) -> bool:
        home = records[self._home]
        return any(
            digests(settings).items() - records[name].settings.items()
            for name, settings in self._queues.items()
        ) or any(
            digests(settings) != home.schedules.get(name) or name in home.dropped
            for name, settings in self._schedules.items()
        )

    async def _apply(self, records: dict[str, Record], *, is_forced: bool = False) -> None:
        home, is_complete = records[self._home], True
        for name, record in records.items():
            is_complete &= await self._declare_queue(name, record, is_forced)
        for name in self._schedules:
            is_complete &= await self._declare_schedule(name, home, is_forced)
        self._is_complete = is_complete
        existing: set[str] = set()
        if is_complete and (home.versions or not self._is_empty):
            existing = {it["schedule"] async for it in self._list("schedules")}
            home.set_version(self._version, self._schedules, existing)
        if patch := home.patch():
            await write(self._client, "PATCH", "queues", self._home, patch, is_needed=False)
        # Only now does the record say that a rollback must restore them.
        for name in sorted(existing.intersection(home.dropped)) if self.prunes else ():
            if await write(self._client, "DELETE", "schedules", name, None):
                log.info("deleted the schedule %s, which the code no longer declares", name)

    async def _declare_queue(self, name: str, record: Record, is_forced: bool) -> bool:
        wanted, declared = flattened(self._queues[name]), digests(self._queues[name])
        actual = flattened(record.actual)
        different = [key for key in wanted if not contains(actual.get(key), wanted[key])]
        changed = [
            key for key in different if is_forced or declared[key] != record.settings.get(key)
        ]
        record.settings.update(declared)
        body = {**nested({key: wanted[key] for key in changed}), **record.patch()}
        # A part cannot stand alone if an operator has removed the whole.
        body.update(
            {
                key: it
                for key, it in self._queues[name].items()
                if key in body.keys() - record.actual.keys()
            }
        )
        if not record.exists or (
            body and not await write(self._client, "PATCH", "queues", name, body, bool(changed))
        ):
            return not changed
        report(f"the queue {name}", actual, wanted, changed)
        return True

    async def _declare_schedule(self, name: str, home: Record, is_forced: bool) -> bool:
        wanted, declared = flattened(self._schedules[name]), digests(self._schedules[name])
        stored = await read(self._client, "schedules", name) or {}
        actual = flattened({key: stored[key] for key in SCHEDULE_FIELDS if key in stored})
        earlier = home.schedules.get(name)
        if earlier is None or is_forced or (not actual and name in home.dropped):
            changed = {*wanted, *actual} - {"paused"}
        else:
            changed = {key for key, _ in declared.items() ^ earlier.items()}
        if not actual and changed.isdisjoint(TIMING) and await self._may_read(wanted["queue"]):
            changed.clear()
        if ("cron" in wanted) != ("cron" in actual) and not changed.isdisjoint(TIMING):
            changed.update(TIMING)
        if changed:
            sources = {
                key: actual if actual and key not in changed else wanted
                for key in (*wanted, *actual)
            }
            body = {key: source[key] for key, source in sources.items() if key in source}
            is_needed = not contains(actual, body)
            if not await write(self._client, "PUT", "schedules", name, nested(body), is_needed):
                return not is_needed
            home.schedules[name] = declared
        if actual:
            report(f"the schedule {name}", actual, wanted, changed)
        elif not changed:
            log.warning(
                "the schedule %s was deleted, or the API key cannot read it; %s", name, ADVICE
            )
        if actual.get("paused"):
            log.warning("the schedule %s is paused", name)
        return True

    async def _may_read(self, queue: str) -> bool:
        """Returns True if the API key sees the schedules and all workers of a queue."""
        query = {"queue": queue, "limit": 1}
        return await read(self._client, "tasks", query=query) is not None

    async def _open(self, name: str) -> Record:
        """Returns the record of a queue, after creating the queue if it does not exist."""
        record, settings = await self._read(name), self._queues[name]
        if not record.exists and await write(
            self._client, "PUT", "queues", name, settings, bool(settings)
        ):
            return await self._read(name)
        return record

    async def _read(self, name: str) -> Record:
        # Older nodes reject the parameter.
        queue = await read(self._client, "queues", name, query={"declared": "true"})
        return Record(queue or await read(self._client, "queues", name))

    async def _warn_of_other_schedules(self) -> None:
        async for schedule in self._list("schedules"):
            name = schedule["schedule"]
            if name.startswith(f"{self._home}.") and name not in self._schedules:
                advice = f"if it is no longer needed, run: ferry schedules delete {name}"
                log.warning("the application does not declare the schedule %s; %s", name, advice)

    async def _list(self, kind: str) -> AsyncIterator[dict[str, Any]]:
        query: dict[str, Any] = {"limit": 1_000}
        while page := await read(self._client, kind, query=query):
            for item in page[kind]:
                yield item
            if not page.get("next_page_token"):
                return
            query["page_token"] = page["next_page_token"]


def report(
    subject: str, actual: dict[str, Any], wanted: dict[str, Any], changed: Container[str]
) -> None:
    """Logs the values that the code has changed, and those that an operator has."""
    for key in sorted(wanted):
        if not contains(actual.get(key), wanted[key]):
            old, new = json.dumps(actual.get(key)), json.dumps(wanted[key])
            # Arguments may be secret.
            if key.startswith("task.payload"):
                old, new = "one value", "another"
            if key in changed:
                log.info("changed %s of %s from %s to %s", key, subject, old, new)
            else:
                log.info(
                    "%s of %s stays %s, and the code has %s; %s", key, subject, old, new, ADVICE
                )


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
) -> bool:
    """Sends settings. Returns False without the permission `manage`; the worker then goes on."""
    subject = f"the {kind.removesuffix('s')} {name}"
    try:
        await client.write(method, kind, name, body=body)
    except RequestRejected as error:
        if error.code == "schedule_not_found":
            return False
        if error.code != "forbidden":
            detail = error.problem.get("detail", error.code)
            raise DeclarationRejected(f"cannot declare {subject}: {detail}") from None
        if is_needed:
            log.warning("cannot declare %s: the API key lacks the permission `manage`", subject)
        return False
    return True


def contains(current: Any, wanted: Any) -> bool:
    """Returns True if a document has all the wanted values, and perhaps more fields."""
    if isinstance(current, dict) and isinstance(wanted, dict):
        return all(contains(current.get(name), value) for name, value in wanted.items())
    return bool(current == wanted)
