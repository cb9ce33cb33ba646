// Enqueues, leases and completes a task with the types that openapi-typescript generates.

import assert from "node:assert/strict";
import createClient from "openapi-fetch";
import type { paths } from "./openapi.d.ts";

const client = createClient<paths>({ baseUrl: process.argv[2] });
const path = { queue: "typescript" };

await client.PUT("/v1/queues/{queue}", { params: { path }, body: {} });

const enqueued = await client.POST("/v1/queues/{queue}/tasks", {
  params: { path },
  body: { payload: { order: 7 } },
});
assert(enqueued.data && "id" in enqueued.data, JSON.stringify(enqueued.error));

const dequeued = await client.POST("/v1/queues/{queue}/dequeue", { params: { path } });
const task = dequeued.data?.tasks[0];
assert(task?.lease, JSON.stringify(dequeued.error));
assert.deepEqual(task.payload, { order: 7 });

const settled = await client.POST("/v1/leases/{lease}/ack", {
  params: { path: { lease: task.lease.id } },
  body: { result: "done" },
});
assert.equal(settled.data?.state, "succeeded", JSON.stringify(settled.error));
assert.equal(settled.data.task, enqueued.data.id);
