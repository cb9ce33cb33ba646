"""An application that appends its spans to a file. As a script, it enqueues one trace per case."""

from __future__ import annotations

import asyncio
import contextlib
import os
from pathlib import Path

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor

from ferry_queue import App, Retry, group

exporter = ConsoleSpanExporter(
    out=Path(os.environ["TRACED_FILE"]).open("a"),  # noqa: SIM115
    formatter=lambda span: span.to_json(indent=None) + "\n",
)
provider = TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(exporter))
trace.set_tracer_provider(provider)
span = trace.get_tracer("traced").start_as_current_span

app = App(os.environ["TRACED_QUEUE"])


@app.task
def plain() -> int:
    with span("work"):
        return 1


@app.task
async def coroutine() -> int:
    await asyncio.sleep(0)
    with span("work"):
        return 1


@app.task
async def total(numbers: list[int]) -> int:
    with span("work"):
        return sum(numbers)


@app.task(retry=Retry(attempts=2, delay=0.01))
def fail() -> None:
    raise ValueError("no luck")


@app.task
def parent() -> str:
    return coroutine.enqueue().id


@app.task
async def async_parent() -> str:
    return (await plain.aenqueue()).id


@app.batch(size=2, wait=30, queue=f"{app.queue}-batches")
def both(items: list[int]) -> None:
    pass


async def enqueue_from_asyncio() -> None:
    with span("async"):
        await (await coroutine.aenqueue()).aresult()


if __name__ == "__main__":
    with span("sync"):
        plain.enqueue().result()
    asyncio.run(enqueue_from_asyncio())
    with span("bulk"):
        for job in app.enqueue_many([plain.step(), plain.step()]):
            job.result()
    with span("batch"):
        for job in [both.enqueue(1), both.enqueue(2)]:
            job.result()
    with span("workflow"):
        group(plain.step(), coroutine.step()).then(total).enqueue().result()
    with span("failure"), contextlib.suppress(ValueError):
        fail.enqueue().result()
    with span("nested"):
        app.job(parent.enqueue().result()).result()
    with span("nested async"):
        app.job(async_parent.enqueue().result()).result()
    plain.enqueue().result()
