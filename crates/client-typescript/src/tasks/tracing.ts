/**
 * Continues an OpenTelemetry trace from the producer of a job to its worker.
 *
 * Nothing happens unless the application has registered a tracer provider.
 */

import type * as OpenTelemetry from "@opentelemetry/api";
import { Snooze } from "../errors.js";
import type { Api } from "../transport/openapi.js";
import { registry } from "../transport/untraced.js";

type Telemetry = typeof OpenTelemetry;

const PRODUCER: OpenTelemetry.SpanKind.PRODUCER = 3;
const ERROR: OpenTelemetry.SpanStatusCode.ERROR = 2;
const TRACEPARENT = /^[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})/;

let telemetry: Promise<Telemetry | undefined> | undefined;

/** Records a span for an enqueue, and passes the header that continues its trace. `count` is 0 for a single job. */
export function sending<T>(
  name: string,
  queue: string,
  count: number,
  send: (traceparent?: string) => Promise<T>,
): Promise<T> {
  if (!isInUse()) return send();
  // This does not wait for `load`, because the insert of a row must start at once.
  const options = { kind: PRODUCER, attributes: attributes("send", queue) };
  return tracer().startActiveSpan(`send ${name}`, options, (span) =>
    inSpan(span, async () => {
      if (count > 0) span.setAttribute("messaging.batch.message_count", count);
      const { traceId, spanId, traceFlags } = span.spanContext();
      const isValid = [traceId, spanId].every((id) => /[^0]/.test(id));
      const sent = await send(isValid ? `00-${traceId}-${spanId}-0${traceFlags & 1}` : undefined);
      if (count === 0) span.setAttribute("messaging.message.id", (sent as Api["EnqueuedTask"]).id);
      return sent;
    }),
  );
}

/** Records a span for an attempt, which is the active span while it runs. */
export function processing<T>(task: Api["TaskDocument"], run: () => Promise<T>): Promise<T> {
  if (!isInUse()) return run();
  return load().then((api) => {
    if (api === undefined) return run();
    const [, traceId, spanId, flags = ""] = TRACEPARENT.exec(task.traceparent ?? "") ?? [];
    const producer = traceId && spanId && { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true };
    const parent = producer ? api.trace.setSpanContext(api.ROOT_CONTEXT, producer) : api.ROOT_CONTEXT;
    const own = {
      ...attributes("process", task.queue),
      "messaging.message.id": task.id,
      "ferry.attempt": task.attempt,
    };
    const options = { kind: api.SpanKind.CONSUMER, attributes: own };
    return tracer(api.trace).startActiveSpan(`process ${task.type}`, options, parent, (span) => inSpan(span, run));
  });
}

function isInUse(): boolean {
  return registry()?.trace !== undefined;
}

function load(): Promise<Telemetry | undefined> {
  telemetry ??= importApi();
  return telemetry;
}

async function importApi(): Promise<Telemetry | undefined> {
  // Within `try`, bundlers accept that the package is missing.
  try {
    return await import("@opentelemetry/api");
  } catch {
    return undefined;
  }
}

function tracer(provider = registry()?.trace as OpenTelemetry.TracerProvider): OpenTelemetry.Tracer {
  return provider.getTracer("ferry-queue");
}

async function inSpan<T>(span: OpenTelemetry.Span, run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (error) {
    recordFailure(span, error);
    throw error;
  } finally {
    span.end();
  }
}

function recordFailure(span: OpenTelemetry.Span, error: unknown): void {
  try {
    if (error instanceof Snooze) return;
    span.setStatus({ code: ERROR });
    span.setAttribute("error.type", error instanceof Error ? error.name : "_OTHER");
    span.recordException(error instanceof Error ? error : String(error));
  } catch {
    // Any value can be thrown, and it must stay the reason of the failure.
  }
}

/** Returns the attributes that the conventions for messaging systems define. */
function attributes(operation: string, queue: string): OpenTelemetry.Attributes {
  return {
    "messaging.system": "ferry",
    "messaging.operation.name": operation,
    "messaging.operation.type": operation,
    "messaging.destination.name": queue,
  };
}
