"""Decides how a lease is settled, whatever its function or block has returned or raised."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from ferry_queue.errors import NonRetryableError, RetryAfter, Snooze, ValueUnavailable
from ferry_queue.running.exceptions import format_error, hide_own_frames, members_of, message_of
from ferry_queue.transport.documents import encode_strictly, repair

# Stands for no limit: ten years.
DECLINE_MS_MAX = 3_650 * 86_400_000

# Returns the error of a task for an exception.
Describe = Callable[[BaseException], str]


@dataclass
class Outcome:
    """The end of an attempt, as the HTTP API expects it."""

    # `ack`, `nack` or `release`; or `batch`, with an outcome for each job in `parts`.
    action: str
    fields: dict[str, Any] = field(default_factory=dict)
    # The JSON of the result, if there is one.
    result: bytes = b""
    # The exception of a failed attempt, if it was raised in this process.
    error: BaseException | None = None
    # The result of `sketch_of` for an exception of a child process.
    sketch: dict[str, Any] | None = None
    parts: Sequence[Outcome] = ()
    # If the API key forbids a release, the job is declined for this long instead.
    decline_ms: int = 0

    @property
    def is_wait(self) -> bool:
        """True for the release of a function with durable steps, which goes on later."""
        return self.action == "release" and self.fields.keys() not in ({"delay_ms"}, {"lost"})

    @classmethod
    def of_message(cls, sent: dict[str, Any]) -> Outcome:
        """Returns the outcome that a child process has sent."""
        result, parts = sent["result"].encode(), list(map(cls.of_message, sent.get("parts", ())))
        sketch, decline_ms = sent.get("sketch"), sent.get("decline_ms", 0)
        return cls(sent["action"], sent["fields"], result, None, sketch, parts, decline_ms)

    @classmethod
    def of_result(cls, result: Any, has_store: bool = False) -> Outcome:
        """Returns an ack. If the result cannot be stored, the task is dead instead."""
        try:
            encoded = b"" if result is None else encode_strictly(result)
            check_size(encoded, has_store)
        except BaseException as error:
            return cls.of_error(unusable_result(error), retry=False)
        return cls("ack", result=encoded)

    @classmethod
    def of_error(
        cls, error: BaseException, describe: Describe = format_error, *, retry: bool = True
    ) -> Outcome:
        """Returns a nack, or a release for `Snooze`."""
        hide_own_frames(error)
        members = members_of(error)
        if all(issubclass(type(it), (Snooze, RetryAfter)) for it in members):
            with contextlib.suppress(Exception):
                error = max(members, key=lambda it: vars(it)["seconds"])
        if issubclass(type(error), Snooze):
            try:
                return cls.released(error.seconds)  # type: ignore[attr-defined]
            except Exception:
                error, retry = ValueError(f"Snooze needs seconds: {message_of(error)}"), False
        if retry and issubclass(type(error), RetryAfter):
            cause = error if error.__cause__ is None else error.__cause__
            fields: dict[str, Any] = {"error": describe(cause), "dead": False}
            # Without a usable number, the backoff applies.
            with contextlib.suppress(Exception):
                fields["delay_ms"] = round(
                    min(max(vars(error)["seconds"], 0) * 1000, DECLINE_MS_MAX)
                )
            return cls("nack", fields, error=cause)
        if any(issubclass(type(it), ValueUnavailable) for it in members):
            fields = {"error": describe(error), "dead": False, "decline_ms": DECLINE_MS_MAX}
            return cls("nack", fields, error=error)
        is_final = not retry or any(issubclass(type(it), NonRetryableError) for it in members)
        return cls("nack", {"error": describe(error), "dead": is_final}, error=error)

    @classmethod
    def failed(cls, text: str, *, dead: bool = False) -> Outcome:
        """Returns a nack with a text."""
        return cls("nack", {"error": repair(text), "dead": dead})

    @classmethod
    def released(cls, delay: float = 0) -> Outcome:
        """Returns the task to its queue after `delay` seconds; the attempt does not count."""
        return cls("release", {"delay_ms": round(max(delay, 0) * 1000)})

    @classmethod
    def lost(cls) -> Outcome:
        """Gives up work that has begun. This counts towards `max_lost_leases`."""
        return cls("release", {"lost": True})

    @classmethod
    def unstarted(cls) -> Outcome:
        """Returns a task to its queue. Unlike a release, this restores its rate limits."""
        return cls("nack", {"decline_ms": DECLINE_MS_MAX, "delay_ms": 0})


def check_size(result: bytes, has_store: bool) -> None:
    """Raises ValueError for the JSON of a result that is too large."""
    if len(result) > (limit := 256 if has_store else 1) << 20:
        raise ValueError(f"it has {len(result):,} bytes as JSON, and the limit is {limit} MiB")


def unusable_result(error: BaseException) -> Exception:
    """Returns the exception for a result that could not be encoded."""
    kind = TypeError if issubclass(type(error), TypeError) else ValueError
    return kind(f"the result cannot be stored: {message_of(error)}")
