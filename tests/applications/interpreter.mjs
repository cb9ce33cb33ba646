// The program of `interpreter.py` in JavaScript. LIBRARY can name the `dist` folder of a release.

import { AsyncLocalStorage } from "node:async_hooks";
import { writeSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

const library = process.env.LIBRARY ?? "../../crates/client-typescript/dist";
const { Ferry, NonRetryableError } = await import(`${library}/index.js`);
const { capture } = await import(`${library}/testing.js`);

const app = JSON.parse(process.env.APP);
const isWorker = process.argv[2] === "work";
const ferry = new Ferry({ queue: app.home });
const [setting, tag, leak] = [0, 1, 2].map(() => new AsyncLocalStorage());

class Transient extends Error {}

const ofProcess = (run) => (app.context === "process" ? setting.run("process", run) : run());
const ofAttempt = (run) => (app.hook === "no" ? run() : tag.run("hook", run));
const hooks = {
  scoped: (_, run) => ofAttempt(run),
  quiet: async (_, run) => void (await ofAttempt(run)),
  hasty: async (_, run) => void ofAttempt(run),
};

function outcomeOf(job, task) {
  task.progress(job.n);
  if (job.n % 2) task.emit?.([job.n, task.attempt]);
  task.log(`job ${job.n}`);
  if (job.error === "once" ? task.attempt === 1 : job.error !== "no")
    return new ({ final: NonRetryableError, excluded: RangeError }[job.error] ?? Transient)(`error ${job.n}`);
  const value = [job.n, ...[setting, tag, leak].map((it) => it.getStore() ?? null)];
  const unfit = [];
  unfit.push(unfit);
  return { value, unfit, huge: "x".repeat(1 << 20) }[job.result];
}

function end(jobs, tasks) {
  const outcomes = jobs.map((job, at) => outcomeOf(job, tasks[at]));
  leak.enterWith("another job");
  const error = outcomes.find((it) => it instanceof Error);
  if (app.batch === "nothing") return error;
  if (error && app.batch !== "each") throw error;
  return { no: outcomes[0], each: outcomes, raises: outcomes, summary: { count: jobs.length } }[app.batch];
}

function call(jobs, tasks) {
  if (isWorker) writeSync(1, `${JSON.stringify(jobs.map((job, at) => [job.n, tasks[at].attempt]))}\n`);
  if (isWorker && jobs.some((job, at) => job.hangs && tasks[at].attempt === 1)) return new Promise(() => {});
  if (app.function === "plain") return end(jobs, tasks);
  const later = () => setTimeout(isWorker ? jobs[0].ms : 0).then(() => end(jobs, tasks));
  // biome-ignore lint/suspicious/noThenProperty: like a query builder, it runs each time that it is awaited
  return app.function === "async" ? later() : { then: (...handlers) => later().then(...handlers) };
}

if (app.context === "module") setting.enterWith("module");
if (app.hook !== "no") ferry.around(hooks[app.hook]);
ferry.task({ name: "other", run: () => {} });
const options = { name: process.env.OLD ? "old" : "job", queue: app.queue, retryOn: [Transient] };
options.timeLimit = app.time_limit * 1000 || undefined;
const declared =
  app.batch === "no"
    ? ferry.task({ ...options, run: (job, task) => call([job], [task]) })
    : ferry.batch({ ...options, size: app.size, wait: 100, run: call });

function plainCall(job, attempt) {
  const report = {};
  const progress = (progress) => Object.assign(report, { progress });
  const log = (line) => Object.assign(report, { log: [line] });
  const outcome = ofAttempt(() => outcomeOf(job, { attempt, progress, log }));
  if (outcome instanceof Error) return { report, error: outcome.message };
  return { report, result: job.result === "value" ? outcome : null };
}

async function produce() {
  const [ids, captured] = [[], []];
  const plain = app.jobs.map((job) => [plainCall(job, 1), plainCall(job, 2)]);
  for (const job of app.jobs) ids.push((await declared.enqueue(job)).id);
  const enqueued = capture(ferry);
  for (const job of app.jobs) {
    const { id } = await declared.enqueue(job);
    await enqueued.run().catch(() => {});
    captured.push(await ferry.request("GET", `/v1/tasks/${id}/result`));
  }
  console.log(JSON.stringify({ ids, plain, captured }));
}

const settings = { name: process.env.NAME, slots: app.slots, prefetch: app.prefetch, hungAfter: 0 };
await ofProcess(isWorker ? () => ferry.worker(undefined, settings).run() : produce);
