// The program of `conftest.py` in JavaScript.

import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { setImmediate, setTimeout } from "node:timers/promises";

const { env } = process;
const { Ferry, group, NonRetryableError, Snooze } = await import(
  env.PACKAGE ?? "../../crates/client-typescript/dist/index.js"
);
const isNew = env.VERSION === "2";
const OUTCOMES = { ClusterUnavailable: "not written", OutcomeUnknown: "unknown", RequestRejected: "rejected" };

const ferry = new Ferry({ queue: env.QUEUE, timeout: (env.TIMEOUT ?? 30) * 1000 });

ferry.around(async (task, run) => {
  console.log("started", task.id);
  return run().finally(() => console.log("ended", task.id));
});

const block = (seconds) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, seconds * 1000);
const echo = ferry.task({ name: "echo", run: (value) => value });

ferry.task({
  name: "obey",
  async run(order, { progress, signal }) {
    if (order.do === "fail") throw new Error(order.text);
    if (order.do === "give up") throw new NonRetryableError(order.text);
    if (order.do === "crash") throw order.text;
    if (order.do === "abort") process.exit(1);
    if (order.do === "block") return block(order.text);
    while (order.do === "compute" && !existsSync(order.text)) await setImmediate(block(0.08));
    if (order.do === "snooze") throw new Snooze("1h");
    if (order.do === "return too much") return "x".repeat(1 << 20);
    if (order.do === "return too deep") return Array.from({ length: 70 }).reduce((inner) => [inner], 0);
    progress("waiting");
    while (!existsSync(order.text)) await setTimeout(10, undefined, { signal });
    return "done";
  },
});

ferry.task({ name: "hang", run: () => new Promise(() => {}) });

const validate = (value) =>
  isNew || !("urgent" in value) ? { value } : { issues: [{ message: "urgent is unknown" }] };
async function run({ user, rows, urgent = false, dry_run }, { signal }) {
  if (user < 0) throw new Error("no such user");
  let done = 0;
  for (; done < rows && !signal.aborted; done++) await setTimeout(10);
  return { user, rows: done, urgent, dry_run };
}
const notify = ferry.task({ name: "notify", input: { "~standard": { validate } }, run });
const added = isNew && ferry.task({ name: "added", run });

const { limit, lease } = JSON.parse(env.DECLARED ?? "{}");
if (limit) ferry.declareQueue(ferry.queue, { maxConcurrency: limit, lease: lease * 1000 });

function stepFor(user) {
  const more = isNew && user % 3 === 1 ? { urgent: true } : {};
  return (isNew && user % 3 === 0 ? added : notify).step({
    user,
    rows: user % 100 ? 0 : 50,
    dry_run: user % 2 === 0,
    ...more,
  });
}

async function call(name) {
  if (name === "together") return (await Promise.all([1, 2, 3].map((value) => echo.enqueue(value))))[0];
  if (name === "enqueue") return echo.enqueue(1);
  const job = ferry.job(name === "wait" ? (env.JOB ?? "t1") : name);
  await job.result();
  return job;
}

const times = { grace: env.GRACE, session: env.SESSION, deployWait: env.DEPLOY_WAIT, hungAfter: env.HUNG_AFTER };
const options = { name: env.NAME };
for (const [name, seconds] of Object.entries(times)) if (seconds) options[name] = seconds * 1000;

const [command, argument, ...more] = process.argv.slice(2);
const lines = command === "listen" ? createInterface(process.stdin) : [];
for await (const name of command === "call" ? [argument, ...more] : lines) {
  console.log(
    await call(name).then(
      ({ id }) => `done: ${id}`,
      (error) => `${OUTCOMES[error.name]}: ${error.message}`,
    ),
  );
}
if (command === "produce") {
  const steps = Array.from({ length: more[0] - argument }, (_, offset) => stepFor(Number(argument) + offset));
  console.log((await ferry.enqueueMany(steps)).map((job) => job.id).join(" "));
}
if (command === "work") await ferry.worker(undefined, { slots: Number(argument), ...options }).run();
if (command === "enqueue") console.log((await echo.enqueue(JSON.parse(argument))).id);
if (command === "workflow") {
  const both = group([echo.step("a").pipe(echo), echo.step("b")]);
  console.log((await both.pipe(echo).enqueue()).id);
}
