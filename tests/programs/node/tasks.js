// The application of all programs for Node.js. It is CommonJS, because Jest by default loads nothing else.

const { appendFileSync } = require("node:fs");
const { Ferry } = require("ferry-queue");

const ferry = new Ferry({ queue: process.env.QUEUE });
const refresh = ferry.task({ name: "refresh", run: (user) => user });
const handler = ferry.serve([refresh], { secret: process.env.PUSH_SECRET });

async function enqueue(task = refresh) {
  const job = await task.enqueue(7);
  appendFileSync(process.env.CONFIRMED, `${job.id}\n`);
  return job;
}

/** Enqueues a job, and returns the id of this process. */
async function visit() {
  await enqueue();
  return String(process.pid);
}

/** Enqueues jobs, and runs them in a worker. */
async function work(task = refresh, logger = undefined) {
  const jobs = await Promise.all(Array.from({ length: 8 }, () => enqueue(task)));
  const worker = ferry.worker([task], { signals: false, logger });
  const results = Promise.all(jobs.map((job) => job.result()));
  await Promise.all([worker.run(), results.finally(() => worker.stop())]);
}

module.exports = { ferry, handler, visit, work };
