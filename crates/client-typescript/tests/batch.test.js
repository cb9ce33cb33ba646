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
