// Copies itself with the addon in its argument. Both copies print the identities that they generate.

import { randomUUID } from "node:crypto";
import { writeSync } from "node:fs";
import { Ferry } from "ferry-queue";

const ferry = new Ferry({ queue: "copies" });
const refresh = ferry.task({ name: "refresh", run() {} });
const row = () => refresh.step(7).enqueueIn({ query() {} });
// Seeds the generators of Node.js.
randomUUID();
await row();

const addon = { exports: {} };
process.dlopen(addon, process.argv[2]);

const jobs = [
  await refresh.enqueue(7),
  ...(await Promise.all([7, 7, 7].map((user) => refresh.enqueue(user)))),
  ...(await ferry.enqueueMany([refresh.step(7)])),
];
writeSync(1, `${jobs.map((job) => job.id).join(" ")} ${await row()} ${ferry.worker().name} `);
addon.exports();
