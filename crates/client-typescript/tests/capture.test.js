import assert from "node:assert/strict";
import { test } from "node:test";
import { ClusterUnavailable, Ferry, group, InvalidInput, TaskCancelled } from "ferry-queue";
import { capture } from "ferry-queue/testing";
import { z } from "zod";

function application() {
  const ferry = new Ferry({ servers: "http://127.0.0.1:1", timeout: 100 });
  const double = ferry.task({ name: "double", input: z.number(), run: (n, task) => task.progress(n) ?? 2 * n });
  const sum = ferry.task({ name: "sum", queue: "math", run: (all) => all.reduce((a, b) => a + b) });
  return { ferry, double, sum, enqueued: capture(ferry) };
}

test("a capture records jobs, and runs them with those that they enqueue", async () => {
  const { ferry, double, enqueued } = application();
  const spawn = ferry.task({ name: "spawn", run: async (all) => (await double.enqueueMany(all)).length });
  const job = await spawn.enqueue([1, 2], { priority: 9 });
  assert.deepEqual(enqueued.jobs, [
    { id: "t1", name: "spawn", queue: "default", input: [1, 2], fields: { priority: 9 } },
  ]);
  await assert.rejects(job.result(), /call run\(\)/);
  await assert.rejects(double.enqueue("1"), InvalidInput);
  await enqueued.run();
  const { result, progress } = await ferry.job("t3").status();
  assert.deepEqual([await job.result(), result, progress], [2, 4, 2]);
  enqueued.close();
  await assert.rejects(double.enqueue(1), ClusterUnavailable);
});

test("a capture runs workflows", async () => {
  const { double, sum, enqueued } = application();
  const both = group([double.step(1).pipe(double), double.step(10)]);
  const [total, each] = [await both.pipe(sum).enqueue(), await both.enqueue()];
  await enqueued.run();
  assert.deepEqual([await total.result(), await each.result()], [24, [4, 20]]);
});

test("a capture can replace the task of another program", async () => {
  const { ferry, double, enqueued } = application();
  const job = await double
    .step(50)
    .pipe(ferry.task({ name: "tax" }))
    .enqueue();
  await enqueued.run({ tax: (net) => net / 5 });
  assert.equal(await job.result(), 20);
});

test("a capture throws the error of a function, and skips cancelled jobs", async () => {
  const { ferry, double, sum, enqueued } = application();
  const cancelled = await double.enqueue(1);
  await cancelled.cancel();
  const empty = await sum.step([]).pipe(double).enqueue();
  await ferry.task({ name: "odd", run: () => new Map() }).enqueue();
  await assert.rejects(enqueued.run(), /Reduce of empty array/);
  await assert.rejects(enqueued.run(), /the result cannot be stored/);
  for (const job of [cancelled, empty]) await assert.rejects(job.result(), TaskCancelled);
  await assert.rejects(ferry.pause(), /a capture cannot answer/);
});

test("a capture runs the failure handlers of a job and of its workflow", async () => {
  const { ferry, double, enqueued } = application();
  const seen = [];
  const onFailure = (input, { failure }) => void seen.push([input, failure.name, failure.error]);
  const broken = ferry.task({ name: "broken", run: () => Promise.reject(new Error("no")), onFailure });
  const undo = ferry.task({ name: "undo", run: onFailure });
  await double
    .step(2)
    .pipe(broken)
    .enqueue({ onFailure: undo.step("order") });
  await assert.rejects(enqueued.run(), /^Error: no$/);
  await enqueued.run();
  assert.deepEqual(seen, [
    [4, "broken", "Error: no"],
    ["order", "broken", "Error: no"],
  ]);
});

test("a capture runs each job of a batch alone", async () => {
  const { ferry, enqueued } = application();
  const count = ferry.batch({
    name: "count",
    size: 9,
    run: (all) => all.map((ok) => (ok ? all.length : new RangeError())),
  });
  const [good] = await count.enqueueMany([true, false]);
  await assert.rejects(enqueued.run(), RangeError);
  assert.equal(await good.result(), 1);
});

test("implement gives functions to a task, and to its earlier copies", async () => {
  const { ferry, enqueued } = application();
  const late = ferry.task({ name: "late", input: z.string().transform(Number), onFailure: true });
  const job = await late.options({ priority: 9 }).enqueue("1");
  assert.throws(() => ferry.implement(late, { run() {} }), /needs both onFailure/);
  assert.throws(() => ferry.implement(late, { onFailure() {} }), /run of late must be a function/);
  ferry.implement(late, { run: (n) => n + 1, onFailure() {} });
  await enqueued.run();
  assert.deepEqual([await job.result(), enqueued.jobs[0].fields], [2, { priority: 9, on_failure: true }]);
});
