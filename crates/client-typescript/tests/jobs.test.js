import assert from "node:assert/strict";
import { test } from "node:test";
import { Ferry, InvalidInput, RequestRejected } from "ferry-queue";
import { z } from "zod";
import { Cluster, gate, serve, until } from "./support.js";

const cluster = await Cluster.start();
const inputsOf = async (jobs, limit) => (await jobs.list(limit)).map((job) => job.input);

test("jobs are listed by filter, across pages", async () => {
  const ferry = cluster.app();
  assert.deepEqual(
    [await ferry.jobs().list(), await ferry.jobs({ state: "dead" }).purge(), await ferry.isPaused()],
    [[], 0, false],
  );
  const numbers = [...Array(1002).keys()];
  await ferry.named("many").enqueueMany(numbers);
  const fields = { key: "k", unique: "a&b c", labels: { to: "a,b=c", from: "d" } };
  await ferry.named("one").enqueue("x", fields);
  assert.deepEqual(await inputsOf(ferry.jobs()), numbers.slice(0, 100));
  assert.deepEqual(await inputsOf(ferry.jobs({ name: "many" }), Infinity), numbers);
  for (const [field, value] of Object.entries(fields))
    assert.deepEqual(await inputsOf(ferry.jobs({ [field]: value })), ["x"]);
  await assert.rejects(ferry.jobs({ name: "many" }).purge(), /needs a state/);
  assert.equal(await ferry.jobs({ name: "many", state: "ready" }).purge(), 1002);
  assert.deepEqual(await inputsOf(ferry.jobs()), ["x"]);
  await ferry.pause();
  assert.equal(await ferry.isPaused(), true);
});

test("selected jobs are started early and retried", async (context) => {
  const ferry = cluster.app();
  let isFixed = false;
  const task = ferry.task({ name: "send", retry: { attempts: 1 }, run: (reason) => assert(isFixed, reason) });
  const jobs = await task.enqueueMany(["no route", "no user"], { delay: "1h" });
  serve(context, ferry);
  assert.equal(await ferry.jobs().runNow(), 2);
  for (const job of jobs) await cluster.untilState(job, "dead");
  isFixed = true;
  assert.equal(await ferry.jobs({ error: "no route" }).retry(), 1);
  await jobs[0].result();
  assert.deepEqual(await inputsOf(ferry.jobs({ state: "dead" })), ["no user"]);
});

test("a selection is changed in pages, and paused by key", async () => {
  const ferry = cluster.app();
  await ferry.named("mail").enqueueMany([...Array(10_001).keys()], { key: "acme" });
  assert.equal(await ferry.jobs({ name: "mail" }).dryRun().cancel(), 10_001);
  assert.equal(await ferry.jobs().update({ delay: "1h", retry: { attempts: 2, delay: "5s" } }), 10_001);
  await ferry.jobs({ key: "acme" }).pause();
  const [{ key, paused, counts }] = await ferry.jobs({ name: "mail" }).countByKey();
  assert.deepEqual([key, paused, counts.scheduled], ["acme", true, 10_001]);
  assert.equal((await ferry.jobs({ labels: { a: "b,c" }, state: "dead" }).countByKey())[0].counts.scheduled, 0);
  await ferry.jobs({ key: "acme" }).resume();
  assert.equal((await ferry.jobs().countByKey())[0].paused, false);
  await assert.rejects(ferry.jobs({ key: "acme", state: "ready" }).pause(), /only a key and a queue/);
  await assert.rejects(ferry.jobs().move("missing"), RequestRejected);
});

test("jobs run again from a step, or as copies", async (context) => {
  const ferry = cluster.app();
  const [since, reserved] = [new Date(Date.now() - 60_000), []];
  let rate = 0;
  const bill = ferry.task({
    name: "bill",
    retry: { attempts: 1 },
    async run(amount, task) {
      await task.run("reserve", () => reserved.push(amount));
      const factor = await task.run("rate", () => rate);
      assert(factor, "no rate");
      return amount * factor;
    },
  });
  serve(context, ferry);
  const job = await bill.enqueue(8);
  await cluster.untilState(job, "dead");
  rate = 2;
  assert.equal(await ferry.jobs({ since }).retry({ fromStep: "rate" }), 1);
  assert.deepEqual([await job.result(), reserved], [16, [8]]);
  assert.equal(await ferry.jobs({ since }).copy(), 1);
  const copy = await ferry.jobs({ labels: { copy_of: job.id } }).first();
  assert.deepEqual([await copy.result(), reserved], [16, [8, 8]]);
});

test("a job is enqueued by name, and found and cancelled by its unique key", async () => {
  const ferry = cluster.app();
  ferry.task({ name: "remind", queue: `${ferry.queue}.other`, input: z.number() });
  await assert.rejects(ferry.named("remind").enqueue("1"), InvalidInput);
  await ferry.named("remind").enqueue(1, { unique: "one" });
  const job = await ferry.named("remind").enqueue(2, { unique: "two" });
  const selected = ferry.jobs({ name: "remind", unique: "two" });
  assert.deepEqual(
    [(await selected.first()).id, await selected.cancel(), await selected.first()],
    [job.id, 1, undefined],
  );
  assert.deepEqual(await inputsOf(ferry.jobs({ name: "remind", state: "ready" })), [1]);
});

for (const [uniqueEnds, state] of [
  ["start", "leased"],
  ["death", "dead"],
]) {
  test(`a unique key can end at the ${uniqueEnds} of its job`, async (context) => {
    const ferry = cluster.app({ defaults: { retry: { attempts: 1 } } });
    const end = gate();
    const task = ferry.task({
      name: "sync",
      unique: "u",
      uniqueEnds,
      run: () => (state === "dead" ? assert.fail() : end),
    });
    const job = await task.enqueue();
    await assert.rejects(task.enqueue(), RequestRejected);
    serve(context, ferry);
    await cluster.untilState(job, state);
    assert.notEqual((await task.enqueue()).id, job.id);
    end.open();
  });
}

test("a declared rate for each key delays no other key", async (context) => {
  const ferry = cluster.app();
  ferry.declareQueue(ferry.queue, { keyRate: 0.001, keyBurst: 2 });
  const task = ferry.task({ name: "call", run() {} });
  await serve(context, ferry).started();
  const [, second, third] = await task.enqueueMany([1, 2, 3], { key: "a" });
  await second.result();
  await (await task.enqueue(4, { key: "b" })).result();
  assert.match(JSON.stringify((await cluster.task(third)).waits_for), /"reason":"rate"/);
});

test("bad options are reported where they are declared", (context) => {
  context.mock.method(process, "emitWarning", (message) => assert.fail(message));
  const ferry = new Ferry();
  const good = ferry.task({ name: "good", run() {} });
  const task = (options) => ferry.task({ name: "bad", ...options });
  const batch = (options) => ferry.batch({ name: "bad", run() {}, ...options });
  const queue = (options) => ferry.declareQueue("q", options);
  const schedule = (options) => ferry.schedule("s", good.step(), options);
  const worker = (options) => ferry.worker([good], options);
  const jobs = (filter) => ferry.jobs(filter);
  for (const [declare, options, message] of [
    [task, { priority: 10 }, /priority must be an integer from 0 to 9/],
    [task, { retry: { jitter: 2 } }, /retry.jitter must be/],
    [task, { timeLimit: 0 }, /timeLimit must be/],
    [task, { queue: "a b" }, /a queue name has/],
    [task, { uniqueEnds: "never" }, /one of start, death/],
    [task, { onFailure: "log" }, /onFailure of bad/],
    [task, { retryOn: RangeError }, /array of classes/],
    [task, { retryOn: async () => false }, /not async/],
    [batch, { size: 0 }, /size must be/],
    [batch, { size: 2, wait: -1 }, /wait must/],
    [queue, { keyRate: 0 }, /keyRate must be/],
    [queue, { keyBurst: 1 }, /keyBurst needs keyRate/],
    [() => [{ maxConcurrency: 1 }, {}].map(queue), {}, /the queue q already/],
    [schedule, { every: "1m", overlap: "no" }, /one of allow, skip/],
    [worker, { queueSlots: { other: 1 } }, /queueSlots names other/],
    [worker, { health: 8080 }, /health must be like/],
    [jobs, { unique: undefined }, /leave it out/],
    [jobs, { labels: {} }, /leave it out/],
  ])
    assert.throws(() => declare(options), message);
});

test("a filter that is not a plain object is refused, instead of selecting all jobs", () => {
  const ferry = cluster.app();
  const filters = [undefined, [], Promise.resolve({ key: "a" }), new Map([["key", "a"]]), new URLSearchParams("key=a")];
  for (const filter of filters) assert.throws(() => ferry.jobs(filter), /must be a plain object/);
  assert.doesNotThrow(() => ferry.jobs(Object.assign(Object.create(null), { key: "a" })));
});

/** Returns the messages of the warnings about skipped jobs. */
function skipWarnings(context) {
  const messages = [];
  context.mock.method(process, "emitWarning", (text, { code }) => code === "FERRY_SKIPPED_JOBS" && messages.push(text));
  return messages;
}

for (const kind of ["job", "selection"]) {
  test(`after a failure handler, the retry of a ${kind} needs a choice`, async (context) => {
    const ferry = cluster.app({ defaults: { retry: { attempts: 1 } } });
    const [warnings, keys] = [skipWarnings(context), []];
    const run = (_, task) => task.run("charge", ({ key }) => keys.push(key)).then(() => assert.fail("no stock"));
    const job = await ferry.task({ name: "order", run, onFailure() {} }).enqueue();
    let handled = 0;
    serve(context, ferry).on("succeeded", () => handled++);
    const retried = kind === "job" ? job : ferry.jobs();
    await until("the handler has succeeded", () => handled === 1);
    if (kind === "job") await assert.rejects(job.retry(), (error) => error.problem.field === "records");
    else assert.deepEqual([await retried.retry(), /skipped 1 .* records/.test(warnings)], [0, true]);
    for (const [records, charges] of Object.entries({ keep: 1, discard: 2 })) {
      const before = handled;
      assert(await retried.retry({ records }));
      await until("the handler has succeeded again", () => handled > before);
      assert.deepEqual([keys.length, new Set(keys).size], [charges, charges]);
    }
  });
}

test("a selection cancels failure tasks only by their name", async (context) => {
  const ferry = cluster.app();
  const warnings = skipWarnings(context);
  await (await ferry.task({ name: "order", undo: true }).enqueue()).cancel();
  assert.deepEqual([await ferry.jobs().cancel(), /skipped 1 .* failure handlers/.test(warnings)], [0, true]);
  assert.equal(await ferry.jobs({ name: "order:failed" }).cancel(), 1);
});

test("a schedule catches up after outages unless it says otherwise", async () => {
  const ferry = cluster.app();
  for (const [catchUp, stored] of [
    [undefined, "outages"],
    ["outages", "outages"],
    ["none", "none"],
  ]) {
    await ferry.putSchedule(ferry.queue, ferry.named("tick").step(), { every: "1h", catchUp });
    assert.equal((await ferry.request("GET", `/v1/schedules/${ferry.queue}`)).catch_up, stored);
  }
});
