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
  return load().then((api) => {
    if (api === undefined) return send();
    const options = { kind: api.SpanKind.PRODUCER, attributes: attributes("send", queue) };
    return inSpan(api, `send ${name}`, options, api.context.active(), async (span) => {
      if (count > 0) span.setAttribute("messaging.batch.message_count", count);
      const own = span.spanContext();
      const sent = await send(
        api.isSpanContextValid(own) ? `00-${own.traceId}-${own.spanId}-0${own.traceFlags & 1}` : undefined,
      );
      if (count === 0) span.setAttribute("messaging.message.id", (sent as Api["EnqueuedTask"]).id);
      return sent;
    });
  });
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
    return inSpan(api, `process ${task.type}`, { kind: api.SpanKind.CONSUMER, attributes: own }, parent, run);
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

function inSpan<T>(
  api: Telemetry,
  name: string,
  options: OpenTelemetry.SpanOptions,
  parent: OpenTelemetry.Context,
  run: (span: OpenTelemetry.Span) => Promise<T>,
): Promise<T> {
  return api.trace.getTracer("ferry-queue").startActiveSpan(name, options, parent, async (span) => {
    try {
      return await run(span);
    } catch (error) {
      recordFailure(api, span, error);
      throw error;
    } finally {
      span.end();
    }
  });
}

function recordFailure(api: Telemetry, span: OpenTelemetry.Span, error: unknown): void {
  try {
    if (error instanceof Snooze) return;
    span.setStatus({ code: api.SpanStatusCode.ERROR });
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
