// The application of `jobs.py` in JavaScript.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import {
  ChildFailed,
  Ferry,
  group,
  NonRetryableError,
  RetryAfter,
  RunFailed,
  Snooze,
} from "../../crates/client-typescript/dist/index.js";

const { env } = process;
const ferry = new Ferry({ queue: env.QUEUE });
const side = `${ferry.queue}-side`;
let worker;

class ConnectionError extends Error {}

const report = (kind, fields) => console.log(JSON.stringify({ kind, ...fields }, (_, value) => value ?? null));

ferry.around(async ({ id, input, isLastAttempt }, run) => {
  report("before", { id, input, last: isLastAttempt });
  const result = await run();
  if (String(result).length < 1000) report("after", { id, result });
  return result;
});

function reportEvent({ name, task, error, result, durationMs }) {
  report("event", { id: task.id, name, error, result, seconds: durationMs / 1000 });
  assert.notEqual(result, "the listener fails");
}

async function run({ do: action, text, queue }, { signal }) {
  if (action === "fail") throw new ConnectionError(text);
  if (action === "fail otherwise") throw new RangeError(text);
  if (action === "give up") throw new NonRetryableError(text);
  if (action === "give up unless" && !existsSync(text)) throw new NonRetryableError(text);
  if (action === "retry later") throw new RetryAfter("1h", { cause: new ConnectionError(text) });
  if (action === "snooze") throw new Snooze("1h");
  if (action === "crash") throw text;
  if (action === "abort") process.exit(1);
  if (action === "enqueue") for (const successor of JSON.parse(text)) await obey.enqueue(successor);
  if (action === "enqueue many") await ferry.enqueueMany(Array(Number(text)).fill(obey.step({ do: "", text: "" })));
  if (action === "return too much") return "x".repeat(1 << 20);
  if (action === "set slots") worker.setSlots(Number(text), queue);
  while (action === "block" && !existsSync(text)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
  while (action === "wait" && !existsSync(text)) await setTimeout(10, undefined, { signal });
  return text;
}

function onFailure(input, { attempt, failure }) {
  if (input?.text === "the handler fails once" && attempt === 1) throw new Error("the handler has failed");
  report("failure", { input, ...failure });
}

function bulk(orders, tasks) {
  report("batch", { ids: tasks.map((task) => task.id) });
  const outcomeOf = (order, position) =>
    run(order, tasks[position]).catch((error) => (order.raises ? Promise.reject(error) : error));
  return Promise.all(orders.filter((order) => order.do !== "omit").map(outcomeOf));
}

function emit({ emit: chunks = [], times = 1 }, task) {
  for (const chunk of Array(times).fill(chunks).flat()) task.emit(chunk);
}

function take(step, task) {
  const work = ({ key }) => {
    report("ran", { id: task.id, name: step.run, key });
    emit(step, task);
    const obeys = step.order && Number(env.VERSION ?? 1) < (step.fixed ?? Infinity);
    return obeys ? run(step.order, task) : step.run;
  };
  if (step.run) return task.run(step.run, work, step.tries && { retry: { attempts: step.tries, delay: step.ms } });
  if (step.emit) return emit(step, task);
  if (step.sleep) return task.sleep(step.sleep, step.ms);
  if (step.wait) return task.wait(step.wait, { timeout: step.ms });
  if (step.call)
    return task.call(step.call, group(step.scripts.map((script) => follow.step(script, { unique: step.unique }))));
  if (step.together) {
    const branches = step.together.map((each) => resultOf(each, task));
    return step.settle ? Promise.allSettled(branches).then(() => Promise.all(branches)) : Promise.all(branches);
  }
  if (step.race) return Promise.race(step.race.map((each) => resultOf(each, task)));
  if (step.steps) return takeAll(step, task);
  if (step.map) {
    const followBranch = (item, branch) => takeAll(step.scripts[step.items.indexOf(item)], branch);
    return task.map(step.map, step.items, followBranch, { limit: step.limit });
  }
  if (step.now) return task.now(step.now).then((time) => time.getTime());
  if (step.uuid) return task.uuid(step.uuid);
  if (step.start_over) return !step.if_advised || task.shouldStartOver ? task.startOver(step.start_over) : null;
  if (step.pause) return setTimeout(step.ms);
  return run(step.order, task);
}

async function resultOf(step, task) {
  try {
    return (await take(step, task)) ?? null;
  } catch (error) {
    if (step.catch && (error instanceof RunFailed || error instanceof ChildFailed)) return error.name;
    throw error;
  }
}

async function takeAll({ steps }, task) {
  const values = [];
  for (const step of steps)
    if (!step.version || step.version === (env.VERSION ?? "1")) values.push(await resultOf(step, task));
  return values;
}

async function undoRuns({ undo: steps = [] }, task) {
  await takeAll({ steps }, task);
  const runs = (await task.recordedRuns()).map(({ name }) => name);
  report("undone", { id: task.failure.id, runs });
}

const follow = ferry.task({ name: "follow", run: takeAll });
if (env.SAGA) ferry.task({ name: "saga", run: takeAll, undo: undoRuns });
const echo = ferry.task({ name: "echo", run: (value) => value });
const obey = ferry.task({
  name: "obey",
  run,
  retryOn: [ConnectionError],
  onFailure,
  retry: env.ONCE && { attempts: 1 },
});
const undo = ferry.task({ name: "undo", run: onFailure });
if (env.SIDE_SLOTS || env.SIDE_SHARED) ferry.task({ name: "side", queue: side, run });
if (env.BATCH_WAIT) ferry.batch({ name: "bulk", queue: side, size: 3, wait: env.BATCH_WAIT * 1000, run: bulk });

const { limit, lease, burst, priority = 4, schedules = {} } = JSON.parse(env.DECLARED ?? "{}");
if (limit) ferry.declareQueue(ferry.queue, { maxConcurrency: limit, lease: lease * 1000 });
if (burst) ferry.declareQueue(ferry.queue, { rate: 100, burst, keyRate: 100, keyBurst: burst });
for (const [name, [cron, value]] of Object.entries(schedules))
  ferry.schedule(name, echo.step(value, { priority }), { cron });

const [command, argument, after] = process.argv.slice(2);
if (command === "work") {
  worker = ferry.worker(undefined, {
    slots: Number(argument),
    prefetch: env.PREFETCH && Number(env.PREFETCH),
    name: env.NAME,
    grace: env.GRACE && env.GRACE * 1000,
    session: env.SESSION && env.SESSION * 1000,
    declare: env.DECLARE,
    health: env.HEALTH,
    queueSlots: env.SIDE_SLOTS && { [side]: Number(env.SIDE_SLOTS) },
    pruneSchedules: "PRUNE" in env,
  });
  for (const name of ["succeeded", "failed", "dead", "released", "lost"]) worker.on(name, reportEvent);
  await worker.run();
}
if (command === "deploy") await ferry.declare({ pruneSchedules: true });
if (command === "enqueue") console.log((await obey.enqueue(JSON.parse(argument))).id);
if (command === "watch")
  for await (const { chunk, step, status } of ferry.job(argument).watch({ after })) {
    if (chunk) report("chunk", { ...chunk, try: chunk.tryId });
    if (step) report("step", { name: step.name, state: step.state });
    if (status) report("status", { state: status.state });
  }
if (command === "workflow") {
  const last = echo.step(JSON.parse(argument)).pipe(obey).pipe(echo);
  console.log((await last.enqueue({ onFailure: undo.step("all") })).id);
}
