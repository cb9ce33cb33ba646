"""The step `call`."""

from __future__ import annotations

import contextlib
import itertools
import json
import math
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from ferry_queue.durable.identity import digest_of
from ferry_queue.durable.records import Record, size_of, unix_ms
from ferry_queue.durable.replay import Replay
from ferry_queue.durable.results import load
from ferry_queue.durable.step import Step, Wake
from ferry_queue.durable.store import Child, NewChild
from ferry_queue.durable.sums import Batch
from ferry_queue.errors import ChildFailed
from ferry_queue.transport.batches import TASKS_MAX

# Time after which children are offered again to a full queue.
NO_ROOM_MS = 1_000


def digest_of_child(child: Child) -> str:
    """Returns the digest of the type and the payload."""
    if isinstance(child, Batch):
        first, prefix = child.steps[0], f"{child.task.name}\n"
        # Payloads with something like a nonce differ in each pass.
        if child.task.step(*first.args, **first.kwargs)._payload != first._payload:
            return digest_of(len(child.steps), prefix)
        return digest_of(json.loads(b"[%s]" % b",".join(it._payload for it in child.steps)), prefix)
    return digest_of(json.loads(child._payload), f"{child.task.name}\n")


async def call(
    replay: Replay, step: Step, children: Sequence[Child], digests: Sequence[str]
) -> list[Any]:
    """Takes a `call`."""
    history, digests = replay.history, list(map(replay.identities.blind, digests))
    if history.payloads and not any(isinstance(it, Batch) for it in children[:1]):
        digests = recorded_digests(replay, step, children, digests)
    places = replay.identities.place(step.id, digests)
    code = itertools.repeat(replay.identities.code())
    wanted = dict(zip(places, map(NewChild, children, digests, code), strict=True))
    numbers = await until_ended(replay, step, wanted)
    outcomes = [history.outcomes[it] for it in numbers]
    failed = [at for at, it in enumerate(numbers) if history.has_failed(it)]
    step.has_failed = bool(failed)
    last = max(outcomes, key=lambda it: it["index"], default=None)
    await replay.end(step, history.notes.get(step.id), unix_ms(last["at"]) if last else 0)
    replay.length.add(step.id, 1 + len(outcomes), sum(map(size_of, outcomes)))
    if failed:
        step.is_retryable = False
        step.is_revived = not any(
            history.has_failed(history.lives(numbers[it])[-1]) for it in failed
        )
        raise replay.fail(step, failure_of(step, failed[0], children, outcomes))
    for at, outcome in enumerate(outcomes):
        if outcome.get("omitted"):
            reason = f"the result of child {at} of {step.id.name} did not fit into the records"
            replay.refuse(f"{reason}, which hold 4 MiB: store large results elsewhere")
    pairs = zip(children, outcomes, strict=True)
    return [replay.load(partial(result_of, child), outcome) for child, outcome in pairs]


def recorded_digests(
    replay: Replay, step: Step, children: Sequence[Child], digests: Sequence[str]
) -> list[str]:
    """Compares the arguments themselves, if their serializer adds something like a nonce."""
    payloads, found, blind = replay.history.payloads, list(digests), replay.identities.blind
    known = [it for _, it in replay.history.children[step.id].values() if it and it in payloads]
    for at, child in enumerate(children):
        name, load = f"{child.task.name}\n", partial(replay.load, partial(arguments_in, child))
        own = load(json.loads(child._payload))
        alike = (it for it in known if blind(digest_of(payloads[it], name)) == it)
        if digest := next((it for it in alike if load(payloads[it]) == own), None):
            found[at] = known.pop(known.index(digest))
    return found


def arguments_in(child: Child, payload: Any) -> Any:
    """Converts a payload for the function of a child."""
    return child.task.signature().load(payload["args"], payload["kwargs"])


async def until_ended(replay: Replay, step: Step, wanted: Mapping[int, NewChild]) -> list[int]:
    """Starts or revives the child for each position. Returns their numbers once all have ended."""
    history, recorded = replay.history, replay.history.children[step.id]
    # The positions that this pass has started, each with the child that it had before.
    started: set[tuple[int, int]] = set()
    asked: set[int] = set()
    while True:
        # A position without a child has -1.
        numbers = {at: history.current(recorded[at][0]) if at in recorded else -1 for at in wanted}
        vacant = {at: it for at, it in numbers.items() if it < 0 or history.must_restart(it)}
        has_room = True
        if dead := [it for it in vacant.values() if it >= 0 and it not in asked]:
            await replay.admit(step)
            tasks = [task for it in dead if (task := history.outcomes[it].get("task"))]
            if has_room := await replay.request(step.caller, replay.store.revive(tasks)):
                asked.update(dead)
                await replay.read(step.caller)
        elif new := {at: wanted[at] for at, it in vacant.items() if (at, it) not in started}:
            positions = await start(replay, step, new)
            started.update((at, vacant[at]) for at in positions)
            has_room = len(positions) == len(new)
        elif missing := sum(at in vacant or numbers[at] not in history.outcomes for at in wanted):
            await replay.rest(step, Wake(outcomes=len(history.outcomes) + missing))
        else:
            return list(numbers.values())
        if not has_room:
            await replay.rest(step, Wake(replay.store.clock() + NO_ROOM_MS))


async def start(replay: Replay, step: Step, new: Mapping[int, NewChild]) -> list[int]:
    """Starts children, and returns the positions for which there was room."""
    await replay.admit(step)
    # A lower bound, because the cluster has the last word.
    used = len(replay.history.first) + max(len(replay.history.outcomes), replay.children_started)
    if used + len(new) + math.ceil(len(new) / TASKS_MAX) > replay.store.records_max:
        replay.refuse(
            f"the {len(new):,} children of {step.id.name} do not fit into the "
            f"{replay.store.records_max:,} records of a job: call them with results=False"
        )
    replay.count_effects(1)
    try:
        positions = await replay.request(step.caller, replay.store.start(step.id, new))
    finally:
        replay.count_effects(-1)
    replay.children_started += len(positions)
    return positions


def result_of(child: Child, outcome: Record) -> Any:
    """Converts the result of a child."""
    if isinstance(child, Batch):
        return outcome["value"]
    return load(child.task.signature().result, outcome.get("value"))


def failure_of(
    step: Step, position: int, children: Sequence[Child], outcomes: Sequence[Record]
) -> ChildFailed:
    """Returns the exception for a child, with the readable results of the others."""
    failed = outcomes[position]
    state, error = failed.get("state", "deleted"), failed.get("error", "").partition("\n")[0]
    failure = ChildFailed(step.id.name, position, failed.get("task"), state, error)
    failure.results = results = dict[int, Any]()
    for at, outcome in enumerate(outcomes):
        if outcome.get("state") == "succeeded" and not outcome.get("omitted"):
            with contextlib.suppress(TypeError):
                results[at] = result_of(children[at], outcome)
    return failure
