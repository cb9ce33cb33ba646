import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster, gate, serve } from "./support.js";

const cluster = await Cluster.start();

test("after a batch has failed, no job waits for another one", async (context) => {
  const ferry = cluster.app({ defaults: { retry: { attempts: 1 }, timeLimit: "10s" } });
  const end = gate();
  context.after(() => end.open());
  const run = async (inputs) => {
    assert.equal(inputs.length, 1);
    if (inputs[0] === "hangs") await end;
    return inputs;
  };
  const [, healthy] = await ferry.batch({ name: "store", size: 2, wait: "1m", run }).enqueueMany(["hangs", "healthy"]);
  serve(context, ferry);
  assert.equal(await healthy.result(), "healthy");
});

test("the error of a batch is logged", async (context) => {
  const ferry = cluster.app();
  const run = (inputs) => assert.equal(inputs.length, 1, "too many");
  const jobs = await ferry.batch({ name: "store", size: 2, wait: "1m", run }).enqueueMany([1, 2]);
  const worker = serve(context, ferry);
  await Promise.all(jobs.map((job) => job.result()));
  assert.match(worker.log.join("\n"), /a batch of 2 jobs \(store\) failed.*too many/s);
});

test("a job runs again without the changes that its batch made", async (context) => {
  const ferry = cluster.app();
  const run = (orders) => {
    for (const order of orders) order.price *= 100;
    assert.equal(orders.length, 1);
    return [orders[0].price];
  };
  const charge = ferry.batch({ name: "charge", size: 2, wait: "1m", run });
  const jobs = await charge.enqueueMany([{ price: 1 }, { price: 2 }]);
  serve(context, ferry);
  assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), [100, 200]);
});
