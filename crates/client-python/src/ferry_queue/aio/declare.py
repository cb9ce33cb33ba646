"""Sends the queues and schedules of an application to the cluster, which compares them."""

from __future__ import annotations

import asyncio
import logging
from typing import Any

from ferry_queue.aio.client import Client
from ferry_queue.errors import FerryError, RequestRejected

Document = dict[str, Any]

# The label of a worker that has the version of its declarations.
LABEL = "ferry.declared"
# Time after which an old cluster may have been upgraded.
UPGRADE_MS = 60_000
ADVICE = "--declare always applies the code"
UNSHARED = "shared options need format level 4"

log = logging.getLogger("ferry_queue.worker")


class DeclarationRejected(FerryError):
    """The cluster does not accept the settings of a queue or a schedule."""


class Declaration:
    """The body of `PUT /v1/applications/{home}`, and the last answer."""

    def __init__(self, client: Client, home: str, body: Document) -> None:
        self._client = client
        self._home = home
        self._body = body
        self.report: Document = {}

    async def send(self) -> None:
        """Declares, and logs the findings."""
        try:
            answer = await self._client.write("PUT", "applications", self._home, body=self._body)
            report = answer.document
            self._body = {**self._body, "mode": "rollback", "force": False}
        except RequestRejected as error:
            if error.code == "unauthorized":
                raise
            if error.code not in ("not_found", "body_too_large"):
                raise DeclarationRejected(error.problem.get("detail", error.code)) from None
            report = await self._send_singly()
        for item in report.get("changed", ()):
            log.info("%s", item["detail"])
        for item in report.get("kept", ()):
            log.info("%s; %s", item["detail"], ADVICE)
        for item in report["unapplied"]:
            if item not in self.report.get("unapplied", ()):
                is_deleted = item.get("code") == "schedule_not_found"
                log.warning("%s%s", item["detail"], f"; {ADVICE}" * is_deleted)
        self.report = report

    async def repeat(self) -> None:
        """Declares again for as long as the cluster asks for that."""
        while pause_ms := self.report.get("repeat_ms"):
            await asyncio.sleep(pause_ms / 1000)
            try:
                await self.send()
            except FerryError as error:
                log.warning("cannot check for newer workers: %s", error)

    async def _send_singly(self) -> Document:
        """Creates what an older cluster lacks, and overwrites only if it is forced to."""
        unapplied = []
        for kind in ("queue", "schedule"):
            for name, wanted in self._body[f"{kind}s"].items():
                settings = {key: value for key, value in wanted.items() if key != "types"}
                unshared = {"detail": UNSHARED} if "types" in wanted else None
                if item := await self._send_one(kind, name, settings) or unshared:
                    item["detail"] = f"cannot declare the {kind} {name}: {item['detail']}"
                    if (
                        self._body["mode"] == "deploy"
                        or item.get("code", "forbidden") != "forbidden"
                    ):
                        raise DeclarationRejected(item["detail"])
                    unapplied.append({**item, kind: name})
        return {"unapplied": unapplied, "repeat_ms": UPGRADE_MS}

    async def _send_one(self, kind: str, name: str, wanted: Document) -> Document | None:
        """Returns the reason why the cluster differs afterwards."""
        stored = await read(self._client, f"{kind}s", name)
        if stored and contains(stored.get("settings", stored), wanted):
            return None
        if self._body["mode"] == "check":
            return {"detail": "it may be missing or differ; the cluster is too old to check"}
        if stored and not self._body["force"]:
            return {"detail": f"it differs, and the cluster is too old to say why; {ADVICE}"}
        if stored and kind == "schedule":
            wanted["paused"] = stored.get("paused", False)
        try:
            method = "PATCH" if stored and kind == "queue" else "PUT"
            await self._client.write(method, f"{kind}s", name, body=wanted)
        except RequestRejected as error:
            return error.problem if wanted or error.code != "forbidden" else None
        return None


async def read(client: Client, *path: str) -> Any:
    """Returns a document, or None if it does not exist or the API key may not read it."""
    try:
        return (await client.read(*path)).document
    except RequestRejected as error:
        if error.status not in (400, 403, 404):
            raise
        return None


def contains(current: Any, wanted: Any) -> bool:
    """Returns True if a document has all the wanted values, and perhaps more fields."""
    if isinstance(current, dict) and isinstance(wanted, dict):
        return all(contains(current.get(name), value) for name, value in wanted.items())
    return bool(current == wanted)
