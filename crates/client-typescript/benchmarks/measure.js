// Measures one library in a new process, and prints the rates as JSON. The first tenth of each run is warm-up.
//
//   node measure.js ferry|bullmq ADDRESS JOBS

import { Queue, Worker } from "bullmq";
import { Ferry } from "../dist/index.js";

const AT_A_TIME = 64;
const [library, address, count] = process.argv.slice(2);
const jobs = Number(count);

/** Each returns functions that enqueue one job or many, and one that starts a worker. */
const LIBRARIES = {
  ferry(queue, run) {
    const ferry = new Ferry({ queue, servers: address });
    const task = ferry.task({ name: "empty", run });
    const quiet = { info() {}, warn: console.error, error: console.error };
    return {
      enqueue: (n) => task.enqueue({ n }),
      enqueueMany: (all) => task.enqueueMany(all.map((n) => ({ n }))),
      work() {
        const worker = ferry.worker([task], { slots: AT_A_TIME, logger: quiet });
        worker.run();
        return () => worker.stop();
      },
    };
  },
  bullmq(name, run) {
    const connection = { host: "127.0.0.1", port: Number(address) };
    const queue = new Queue(name, { connection });
    return {
      enqueue: (n) => queue.add("empty", { n }),
      enqueueMany: (all) => queue.addBulk(all.map((n) => ({ name: "empty", data: { n } }))),
      work() {
        const worker = new Worker(name, run, { connection, concurrency: AT_A_TIME });
        return () => worker.close();
      },
    };
  },
};

/** Returns a function to call for each item, and a promise of the items per second. */
function stopwatch(total) {
  const { promise, resolve } = Promise.withResolvers();
  let done = 0;
  let start;
  const tick = () => {
    done += 1;
    if (done === total / 10) start = performance.now();
    if (done === total) resolve((0.9 * total * 1000) / (performance.now() - start));
  };
  return { tick, rate: promise };
}

async function produce(total, producers, enqueue) {
  const { tick, rate } = stopwatch(total);
  let next = 0;
  const loop = async () => {
    while (next < total) tick(await enqueue(next++));
  };
  await Promise.all(Array.from({ length: producers }, loop));
  return rate;
}

const watch = stopwatch(jobs);
const [single, concurrent, bulk] = ["single", "concurrent", "bulk"].map((name) =>
  LIBRARIES[library](name, async () => watch.tick()),
);
const rates = { "enqueues/s, one at a time": await produce(jobs / 20, 1, single.enqueue) };
rates["enqueues/s, 64 at a time"] = await produce(jobs, AT_A_TIME, concurrent.enqueue);
const stop = concurrent.work();
rates["jobs/s, 64 at a time"] = await watch.rate;
await stop();
rates["enqueues/s, in bulks of 1,000"] =
  1000 * (await produce(jobs / 1000, 1, () => bulk.enqueueMany([...Array(1000).keys()])));
console.log(JSON.stringify(rates));
process.exit();
