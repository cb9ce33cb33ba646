"""The jobs that match a filter."""

from __future__ import annotations

import builtins
import logging
from copy import copy
from datetime import datetime
from typing import TYPE_CHECKING, Any, TypedDict

from ferry_queue.app.job import Job, JobStatus
from ferry_queue.app.options import check_names
from ferry_queue.app.producer import Producer, Records
from ferry_queue.app.results import PAGE_ITEMS
from ferry_queue.options import Duration, Retry, TaskOptions, given, timestamp
from ferry_queue.transport.attempt import Request
from ferry_queue.transport.cluster import Operation

if TYPE_CHECKING:
    from typing_extensions import Unpack

# The warnings for the jobs that a change has skipped, by their field in its response.
SKIPPED = {
    "failure_tasks": "failure handlers and their children; select them by `name` to change them",
    "handled": 'jobs whose failure was handled; pass records="keep" or "discard" to retry them',
    "wrong_state": "jobs whose state does not allow it",
    "no_such_step": "jobs without a record of that step; a plain retry runs it",
    "queue_full": "jobs whose own queue is full",
    "forbidden": "jobs whose queue the API key may not use",
    "needs_workflow": "jobs whose input came from a workflow",
}

log = logging.getLogger("ferry_queue")


class JobFilter(TypedDict, total=False):
    """A job must match all fields.

    `error` is a part of its last error, and `failure` the id of a row of `ferry failures`. It has
    entered its state at `since` or later, and before `until`.
    """

    queue: str
    name: str
    state: str
    unique: str
    key: str
    labels: dict[str, str]
    error: str
    failure: str
    since: datetime | str
    until: datetime | str


class JobChanges(TypedDict, total=False):
    """The options that `Jobs.update` can change."""

    priority: int
    delay: Duration
    run_at: datetime | str
    retry: Retry
    max_attempts: int
    time_limit: Duration


class Jobs:
    """Some jobs of a queue. Each method asks the cluster anew."""

    def __init__(self, producer: Producer, conditions: JobFilter) -> None:
        check_names(conditions, JobFilter)
        for name, value in conditions.items():
            # The cluster would ignore it, and change all jobs.
            if not value:
                raise ValueError(f"{name} must not be {value!r}; leave it out to select any")
        if "error" in conditions and producer.cluster.codec.envelopes.keys:
            raise ValueError("sealed errors cannot be searched; select by `failure`")
        self._producer = producer
        self._filter: dict[str, Any] = {
            "type" if name == "name" else name: it for name, it in conditions.items()
        }
        for name in self._filter.keys() & {"since", "until"}:
            self._filter[name] = timestamp(self._filter[name])
        self._is_dry_run = False

    def dry_run(self) -> Jobs:
        """Returns a selection whose changes only count the jobs that they would change."""
        jobs = copy(self)
        jobs._is_dry_run = True
        return jobs

    def list(self, limit: int = 100) -> builtins.list[JobStatus[Any]]:
        """Returns up to `limit` jobs, oldest first."""
        return self._producer.run(self._list(limit))

    async def alist(self, limit: int = 100) -> builtins.list[JobStatus[Any]]:
        """See `list`."""
        return await self._producer.arun(self._list(limit))

    def first(self) -> Job[Any] | None:
        """Returns the oldest job, if there is one."""
        return self._producer.run(self._first())

    async def afirst(self) -> Job[Any] | None:
        """See `first`."""
        return await self._producer.arun(self._first())

    def retry(
        self, *, records: Records | None = None, from_step: str | None = None, occurrence: int = 0
    ) -> int:
        """Retries the dead jobs, as far as their queue has room. Returns their number.

        Skips those for which `Job.retry` needs `records`, unless that is given. With `from_step`,
        that durable step and all later ones run again.
        """
        return self._producer.run(self._retry(records, from_step, occurrence))

    async def aretry(
        self, *, records: Records | None = None, from_step: str | None = None, occurrence: int = 0
    ) -> int:
        """See `retry`."""
        return await self._producer.arun(self._retry(records, from_step, occurrence))

    def update(self, **changes: Unpack[JobChanges]) -> int:
        """Changes options of the waiting and dead jobs. Returns their number."""
        return self._producer.run(self._update(changes))

    async def aupdate(self, **changes: Unpack[JobChanges]) -> int:
        """See `update`."""
        return await self._producer.arun(self._update(changes))

    def copy(self, *, limit: int | None = None) -> int:
        """Enqueues a copy of each succeeded job, which repeats all its effects.

        Returns their number. Needs `since` in the filter, or `limit`.
        """
        return self._producer.run(self._change("copy", max=limit, paged=True))

    async def acopy(self, *, limit: int | None = None) -> int:
        """See `copy`."""
        return await self._producer.arun(self._change("copy", max=limit, paged=True))

    def move(self, to: str | None = None) -> int:
        """Moves the ready, retrying and dead jobs, or dead letters back. Returns their number."""
        return self._producer.run(self._change("move", to=to, paged=True))

    async def amove(self, to: str | None = None) -> int:
        """See `move`."""
        return await self._producer.arun(self._change("move", to=to, paged=True))

    def pause(self) -> None:
        """Keeps all workers from starting jobs with the key. Select only by `key` and `queue`."""
        self._producer.run(self._set_paused("pause"))

    async def apause(self) -> None:
        """See `pause`."""
        await self._producer.arun(self._set_paused("pause"))

    def resume(self) -> None:
        """Ends the pause of the key."""
        self._producer.run(self._set_paused("resume"))

    async def aresume(self) -> None:
        """See `resume`."""
        await self._producer.arun(self._set_paused("resume"))

    def count_by_key(self, limit: int = 100) -> builtins.list[dict[str, Any]]:
        """Counts the unfinished and dead jobs of the paused keys, and then of the largest.

        The items are those of the HTTP API.
        """
        return self._producer.run(self._count_by_key(limit))

    async def acount_by_key(self, limit: int = 100) -> builtins.list[dict[str, Any]]:
        """See `count_by_key`."""
        return await self._producer.arun(self._count_by_key(limit))

    def run_now(self) -> int:
        """Ends the delays and backoffs of the jobs. Returns their number."""
        return self._producer.run(self._change("run_now"))

    async def arun_now(self) -> int:
        """See `run_now`."""
        return await self._producer.arun(self._change("run_now"))

    def cancel(self) -> int:
        """Cancels the unfinished jobs, even running ones. Returns their number."""
        return self._producer.run(self._change("cancel"))

    async def acancel(self) -> int:
        """See `cancel`."""
        return await self._producer.arun(self._change("cancel"))

    def purge(self) -> int:
        """Deletes the jobs, except running ones. Returns their number. The filter needs a state."""
        return self._producer.run(self._change("delete"))

    async def apurge(self) -> int:
        """See `purge`."""
        return await self._producer.arun(self._change("delete"))

    def _list(self, limit: int) -> Operation[builtins.list[JobStatus[Any]]]:
        for document in (found := (yield from self._documents(limit))):
            yield from self._producer.fetch(document)
        return [Job(self._producer, it["id"])._status_of(it) for it in found]

    def _first(self) -> Operation[Job[Any] | None]:
        found = yield from self._documents(1)
        return Job(self._producer, found[0]["id"]) if found else None

    def _query(self) -> dict[str, Any]:
        query = self._filter.copy()
        if labels := query.get("labels"):
            query["labels"] = ",".join(
                f"{name}={it}".replace(",", ",,") for name, it in labels.items()
            )
        return query

    def _documents(self, limit: int) -> Operation[builtins.list[dict[str, Any]]]:
        query = self._query()
        found: builtins.list[dict[str, Any]] = []
        while len(found) < limit and query.get("page_token", True):
            query["limit"] = min(limit - len(found), PAGE_ITEMS)
            page = yield from self._producer.request(Request.read("tasks", query=query))
            found += page.get("tasks", ())
            query["page_token"] = page.get("next_page_token")
        return found

    def _count_by_key(self, limit: int) -> Operation[builtins.list[dict[str, Any]]]:
        query = {**self._query(), "limit": limit}
        request = Request.read("queues", query.pop("queue"), "keys", query=query)
        return [*(yield from self._producer.request(request)).get("keys", ())]

    def _set_paused(self, action: str) -> Operation[None]:
        if self._filter.keys() != {"queue", "key"} or self._is_dry_run:
            raise ValueError(f'{action} needs only a key and a queue, as in jobs(key="acme")')
        queue, body = self._filter["queue"], {"key": self._filter["key"]}
        yield Request.write("POST", "queues", queue, "keys", action, body=body)

    def _retry(self, records: Records | None, step: str | None, occurrence: int) -> Operation[int]:
        if step is None:
            return self._change("retry", records=records)
        fields = {"from_step": step, "occurrence": occurrence}
        return self._change("retry", records=records, paged=True, **fields)

    def _update(self, changes: JobChanges) -> Operation[int]:
        check_names(changes, JobChanges)
        return self._change("set", set=TaskOptions(**changes).fields(), paged=True)

    def _change(self, action: str, **fields: Any) -> Operation[int]:
        if action == "delete" and "state" not in self._filter:
            raise ValueError('purge needs a state, as in jobs(state="dead") or jobs(state="ready")')
        body = given(action=action, filter=self._filter, dry_run=self._is_dry_run or None, **fields)
        examples: dict[str, builtins.list[str]] = {}
        while body.get("page_token", True):
            request = Request.write("POST", "tasks", "change", body=body)
            # The missing queue may be the target.
            if "to" in body:
                answer = (yield request).document
            else:
                answer = yield from self._producer.request(request)
            examples = {**answer.get("skipped_examples", {}), **examples}
            body["page_token"] = answer.get("next_page_token")
        for kind, count in answer.get("skipped", {}).items():
            if count:
                reason, ids = SKIPPED.get(kind, "jobs"), " ".join(examples.get(kind, ()))
                log.warning("%s has skipped %s %s: %s", action, count, reason, ids)
        if answer.get("stopped"):
            log.warning("%s has stopped at a full queue", action)
        return int(answer.get("changed", 0))
