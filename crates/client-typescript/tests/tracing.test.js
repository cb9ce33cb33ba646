import assert from "node:assert/strict";
import { test } from "node:test";
import { SpanStatusCode, trace } from "@opentelemetry/api";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import { Cluster, serve } from "./support.js";

test("each job continues the trace of its own request, although their enqueues are combined", async (context) => {
  const exporter = new InMemorySpanExporter();
  new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
  const tracer = trace.getTracer("test");
  const ferry = (await Cluster.start(context)).app();
  const task = ferry.task({
    name: "mail",
    retry: { delay: 0 },
    async run(_, { attempt }) {
      if (attempt === 1) throw new Error("busy");
      tracer.startSpan("smtp").end();
    },
  });
  const worker = serve(context, ferry);
  const request = async (span) => (await task.enqueue()).result().then(() => span.end() ?? span.spanContext().traceId);
  const traces = await Promise.all([1, 2, 3].map(() => tracer.startActiveSpan("request", request)));
  await worker.stop();

  for (const traceId of traces) {
    const spans = exporter.getFinishedSpans().filter((span) => span.spanContext().traceId === traceId);
    const parentOf = (child) =>
      spans.find((span) => span.spanContext().spanId === child.parentSpanContext?.spanId)?.name;
    assert.deepEqual(
      spans.map((span) => [span.name, parentOf(span), span.status.code === SpanStatusCode.ERROR]).sort(),
      [
        ["process mail", "send mail", false],
        ["process mail", "send mail", true],
        ["request", undefined, false],
        ["send mail", "request", false],
        ["smtp", "process mail", false],
      ],
    );
  }
});
