"""Continues an OpenTelemetry trace from the producer of a job to its worker.

Nothing happens unless the application has imported OpenTelemetry, which it must do to configure it.
"""

from __future__ import annotations

import contextlib
import dataclasses
import sys
from collections.abc import Iterator
from typing import Any

from ferry_queue.errors import Snooze
from ferry_queue.running.batches import MEMBERS
from ferry_queue.running.exceptions import summary_of

NOTHING = contextlib.nullcontext()


@dataclasses.dataclass(slots=True)
class Send:
    """An enqueue: the headers that continue its trace, and the id of a single job."""

    headers: dict[str, str]
    id: str | None = None


def is_in_use() -> bool:
    """Returns True if OpenTelemetry has been imported."""
    return "opentelemetry.trace" in sys.modules


def sending(name: str, queue: str, count: int = 0) -> contextlib.AbstractContextManager[Send]:
    """Records a span for an enqueue. `count` is the size of a batch or a workflow."""
    return send_span(name, queue, count) if is_in_use() else contextlib.nullcontext(Send({}))


def processing(task: dict[str, Any]) -> contextlib.AbstractContextManager[None]:
    """Records a span for an attempt, and makes it the current span of the attempt's context."""
    return process_span(task) if is_in_use() else NOTHING


@contextlib.contextmanager
def send_span(name: str, queue: str, count: int) -> Iterator[Send]:
    """See `sending`."""
    from opentelemetry import trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    tracer, carrier = trace.get_tracer("ferry_queue"), dict[str, str]()
    fields = attributes("send", queue)
    with tracer.start_span(f"send {name}", kind=trace.SpanKind.PRODUCER, attributes=fields) as span:
        TraceContextTextMapPropagator().inject(carrier, trace.set_span_in_context(span))
        # The cluster stores only this header.
        send = Send({"traceparent": carrier["traceparent"]} if carrier else {})
        if count:
            span.set_attribute("messaging.batch.message_count", count)
        try:
            yield send
        except Exception as error:
            span.set_attribute("error.type", type(error).__qualname__)
            raise
        if send.id is not None:
            span.set_attribute("messaging.message.id", send.id)


@contextlib.contextmanager
def process_span(task: dict[str, Any]) -> Iterator[None]:
    """See `processing`."""
    from opentelemetry import context, trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    extract, members = TraceContextTextMapPropagator().extract, task.get(MEMBERS, ())
    parent, *sends = (
        extract({"traceparent": it.get("traceparent", "")}) for it in (task, *members)
    )
    links = [trace.Link(trace.get_current_span(it).get_span_context()) for it in sends]
    fields = {**attributes("process", task["queue"]), "messaging.message.id": task["id"]}
    span = trace.get_tracer("ferry_queue").start_span(
        f"process {task['type']}", parent, trace.SpanKind.CONSUMER, fields, links
    )
    span.set_attribute("ferry.attempt", task["attempt"])
    # Never detached: each attempt has its own copy of the context variables.
    context.attach(trace.set_span_in_context(span, parent))
    try:
        yield
    except Snooze:
        raise
    except BaseException as error:
        span.set_attribute("error.type", type(error).__qualname__)
        span.set_status(trace.StatusCode.ERROR, summary_of(error))
        with contextlib.suppress(Exception):
            span.record_exception(error)
        raise
    finally:
        span.end()


def attributes(operation: str, queue: str) -> dict[str, str]:
    """Returns the attributes that the conventions for messaging systems define."""
    return {
        "messaging.system": "ferry",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": queue,
    }
