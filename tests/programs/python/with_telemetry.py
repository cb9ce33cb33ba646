"""A producer and a worker with Sentry and OpenTelemetry, which export nothing."""

import sentry_sdk
import tasks
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider

sentry_sdk.init(dsn="")
trace.set_tracer_provider(TracerProvider())
app = tasks.app

if __name__ == "__main__":
    for _ in range(8):
        tasks.enqueue()
