// Runs one durable function in a capture.

import { Ferry } from "ferry-queue";
import { capture } from "ferry-queue/testing";

export async function start(run, options) {
  const ferry = new Ferry();
  const captured = capture(ferry);
  const child = ferry.task({
    name: "child",
    run: (input, task) => (input === "wait" ? task.wait("go") : input || fail()),
  });
  const main = ferry.task({ name: "main", run: (input, task) => run(task, child, input), ...options });
  const job = await main.enqueue([], { unique: "only" });
  return { ferry, captured, child, main, job, finish: () => captured.run().then(() => job.result()) };
}

export const resultOf = async (run) => (await start(run)).finish();

export function fail() {
  throw new RangeError("no stock");
}
