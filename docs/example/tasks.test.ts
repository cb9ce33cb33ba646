// Tests the Node.js function without a cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { capture } from "ferry-queue/testing";
import { ferry, summarize } from "./tasks.ts";

test("the summary of a part is its first sentence", async (context) => {
  const jobs = capture(ferry);
  context.after(() => jobs.close());
  const job = await summarize.enqueue("The ferry leaves\nat nine. Be early.");
  await jobs.run();
  assert.equal(await job.result(), "The ferry leaves at nine.");
});
