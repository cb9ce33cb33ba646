/** Keeps OpenTelemetry's instrumentation of HTTP away from requests that belong to no single caller. */

import type { ContextManager } from "@opentelemetry/api";

const REGISTRY = Symbol.for("opentelemetry.js.api.1");
const SUPPRESSED = Symbol.for("OpenTelemetry SDK Context Key SUPPRESS_TRACING");

interface Registry {
  trace?: unknown;
  context?: ContextManager;
}

/** Returns what the application has registered with OpenTelemetry, without loading that package. */
export function registry(): Registry | undefined {
  return (globalThis as { [REGISTRY]?: Registry })[REGISTRY];
}

/** Calls a function whose requests get neither a span nor a `traceparent` header. */
export function untraced<T>(run: () => T): T {
  const manager = registry()?.context;
  return manager ? manager.with(manager.active().setValue(SUPPRESSED, true), run) : run();
}
