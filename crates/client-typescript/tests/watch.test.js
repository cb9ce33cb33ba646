import assert from "node:assert/strict";
import { test } from "node:test";
import { Ferry, JobNotFound } from "ferry-queue";
import { capture } from "ferry-queue/testing";
import { Cluster, serve } from "./support.js";

const cluster = await Cluster.start();
const numbers = (count) => [...Array(count).keys()];

function counting(ferry) {
  const run = (count, { emit }) => {
    for (const number of numbers(count)) emit(number);
    return count;
  };
  return ferry.task({ name: "count", run });
}

async function chunksOf(updates, limit = Infinity) {
  const values = [];
  for await (const { chunk } of updates) if (chunk && values.push(chunk.value) === limit) break;
  return values;
}

test("a loop over updates can end anywhere, and the process goes on", async (context) => {
  const ferry = cluster.app();
  const count = counting(ferry);
  serve(context, ferry);
  for (const length of [0, 3, 16, 50, 5000]) {
    const job = await count.enqueue(length);
    await job.result();
    for (const limit of [Infinity, 1, 15, 16, 17, 49, Infinity])
      assert.deepEqual(await chunksOf(job.watch(), limit), numbers(Math.min(length, limit)));
  }
});

test("a signal ends the updates, and bad input has clear errors", async () => {
  const ferry = cluster.app();
  const job = await counting(ferry).enqueue(1);
  const stop = new AbortController();
  const updates = job.watch({ signal: stop.signal });
  const { status } = (await updates.next()).value;
  assert.deepEqual([status.state, status.input], ["ready", 1]);
  const next = updates.next();
  stop.abort(new RangeError("enough"));
  await assert.rejects(next, RangeError);
  await assert.rejects(job.watch({ signal: stop.signal }).next(), RangeError);
  await assert.rejects(job.watch({ after: 7 }).next(), /the last chunk is 0/);
  await assert.rejects(ferry.job("t999999").watch().next(), JobNotFound);
});

test("a capture has the output of its jobs, and refuses what a node would", async () => {
  const ferry = new Ferry();
  const count = counting(ferry);
  const unfit = ferry.task({ name: "unfit", run: (chunk, { emit }) => emit(chunk) });
  const captured = capture(ferry);
  const job = await count.enqueue(3);
  await captured.run();
  assert.deepEqual(await chunksOf(job.watch({ after: 1 })), [1, 2]);
  for (const chunk of ["x".repeat(70_000), numbers(58).reduce((inner) => [inner], 0)]) {
    await unfit.enqueue(chunk);
    await assert.rejects(captured.run(), /the chunk cannot be stored/);
  }
});
