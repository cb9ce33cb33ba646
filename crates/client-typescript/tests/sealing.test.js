// The shared vectors, and the parts of sealing that the tests of all languages do not reach.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import * as library from "ferry-queue";
import { capture } from "ferry-queue/testing";
import { Codec, noncesFor, opened } from "../dist/transport/codec.js";
import { pushed, secret as pushSecret } from "./bridges/requests.js";
import { Cluster, gate, serve, startProgram, startProxy, temporaryFolder, until } from "./support.js";

const { Ferry, group, NonRetryableError, OutcomeUnknown, RetryAfter, Snooze, ValueDamaged, ValueUnavailable } = library;
const read = (name) => JSON.parse(readFileSync(join(import.meta.dirname, `../../../tests/vectors/${name}.json`)));
const vectors = read("envelopes");
const sealingKeys = vectors.keys;
const ENVELOPE = "$ferry:value";
const LARGE = "secret ".repeat(200_000);
const once = { attempts: 1 };
const cluster = await Cluster.start();

function newStore(entries) {
  const objects = new Map(entries);
  return { objects, keeps: null, put: async (name, bytes) => objects.set(name, bytes), get: (it) => objects.get(it) };
}

function sealedApp(options) {
  const store = newStore();
  const ferry = cluster.app({ sealingKeys, store, prefix: "p", ...options });
  const stored = async () => (await cluster.admin.request("GET", `/v1/tasks?queue=p.${ferry.queue}`)).tasks;
  return { ferry, store, stored, echo: ferry.task({ name: "echo", run: (input) => input }) };
}

test("the vectors of envelopes", async () => {
  const store = newStore(Object.entries(vectors.store).map(([name, it]) => [name, Buffer.from(it, "base64url")]));
  const codec = new Codec({ sealingKeys, store });
  const { keys, key } = codec.envelopes;
  const open = async (text) => opened(codec.decode(JSON.stringify({ result: { [ENVELOPE]: text } })).result);
  assert.deepEqual([...keys.keys()], vectors.ids);
  const nonce = noncesFor(vectors.seed);
  for (const { json, key, text } of vectors.values) {
    const data = keys.get(vectors.ids[key]).seal(nonce(), Buffer.from(json));
    assert.equal(`siv1.${vectors.ids[key]}.${data.toString("base64url")}`, text);
  }
  for (const { json, text } of [...vectors.values, ...vectors.opens]) {
    assert.equal(await codec.envelopes.open(text), json);
    assert.deepEqual(await open(text), /^\d+$/.test(json) ? BigInt(json) : JSON.parse(json));
  }
  for (const [name, text] of Object.entries(vectors.damaged)) await assert.rejects(open(text), ValueDamaged, name);
  for (const text of Object.values(vectors.unavailable)) await assert.rejects(open(text), ValueUnavailable);
  for (let bytes = 0; bytes < 30; bytes++) assert.throws(() => key.open(Buffer.alloc(bytes)), ValueDamaged);
  for (const [name, digest] of Object.entries(vectors.blinded)) assert.equal(key.blind(name), digest);
  for (const { path, body, sent_path, sent_body } of vectors.requests) {
    const sent = new Codec({ prefix: vectors.prefix }).encode({ path, body: JSON.stringify(body) });
    assert.deepEqual([sent.path, sent.body && JSON.parse(sent.body)], [sent_path, sent_body]);
  }
});

test("nonces carry into the next byte", () => {
  const next = noncesFor(vectors.seed);
  const numbers = Array.from({ length: 600 }, () => BigInt(`0x${next().toString("hex")}`));
  assert(numbers.every((number, at) => number === numbers[0] + BigInt(at)));
});

test("a wrong file of keys is an error that shows no key", (context) => {
  const file = join(temporaryFolder(), "keys");
  const [first, second] = sealingKeys;
  const isDiscreet = ({ message }) => /sealing.?key/i.test(message) && !/hunter2|AAECAw/.test(message);
  context.after(() => delete process.env.FERRY_SEALING_KEYS_FILE);
  process.env.FERRY_SEALING_KEYS_FILE = file;
  for (const text of ["", "\r\n", "hunter2", first.slice(0, -4), `${first},${second}`, Buffer.from(first, "utf16le")]) {
    writeFileSync(file, text);
    assert.throws(() => new Codec({}), isDiscreet);
  }
  writeFileSync(file, `\ufeff${first}\r\n\r\n${second}\r\n`);
  assert.deepEqual([...new Codec({}).envelopes.keys.keys()], vectors.ids);
  process.env.FERRY_SEALING_KEYS_FILE = first;
  assert.throws(() => new Codec({}), isDiscreet);
  for (const sealingKeys of ["", [""], [first, undefined]]) assert.throws(() => new Codec({ sealingKeys }), isDiscreet);
  assert.throws(() => new Codec({ sealingKeys, store: { put() {}, get() {} } }), /keeps/);
  assert.throws(() => new Codec({ sealingKeys, prefix: "a.b" }), /a prefix has/);
});

test("batches, combined writes and workflows are sealed, and use the store", async (context) => {
  const { ferry, store, stored, echo } = sealedApp();
  serve(context, ferry);
  for (const value of [["secret", 2n ** 70n, 1e21], LARGE]) {
    const jobs = [
      ...(await echo.enqueueMany([value, value])),
      ...(await ferry.enqueueMany([echo.step(value, { unique: "u", onConflict: "return" }), echo.step(value)])),
      ...(await Promise.all([echo.enqueue(value), echo.enqueue(value)])),
      await echo
        .step(value)
        .pipe(echo)
        .enqueue({ onFailure: echo.step(value) }),
    ];
    for (const job of jobs) assert.deepEqual(await job.result(), value);
    const all = await group(Array.from({ length: 4 }, () => echo.step(value))).enqueue();
    assert.deepEqual(await all.result(), Array(4).fill(value));
    const { input, result, queue } = await jobs[0].status();
    assert.deepEqual([input, result, queue], [value, value, ferry.queue]);
  }
  const tasks = await stored();
  assert.equal(new Set(tasks.map(({ payload }) => payload[ENVELOPE])).size, 24);
  for (const text of [JSON.stringify(tasks), ...store.objects.values()]) assert(!text.includes("secret"));
  assert.equal((await ferry.jobs().list()).filter(({ input }) => input === LARGE).length, 11);
  await assert.rejects(echo.enqueue(Buffer.from("secret")), /bytes cannot be sealed/);
  const medium = Array.from({ length: 60 }, () => echo.step("x".repeat(60_000)));
  await assert.rejects(group(medium).enqueue(), { code: "body_too_large" });
});

test("a large value with many escapes and a long number arrives", async () => {
  const { echo } = sealedApp();
  const value = [2n ** 70n, "\n".repeat(6_000_000)];
  assert.deepEqual((await (await echo.enqueue(value)).status()).input, value);
});

test("the key of an unknown outcome repeats the write once", async (context) => {
  const proxy = await startProxy(context, cluster.urls[0], (_, forward) => forward().then(() => undefined));
  const { ferry, echo, stored } = sealedApp();
  const cut = new Ferry({ queue: ferry.queue, servers: proxy.url, sealingKeys, prefix: "p", timeout: "1s" });
  const error = await cut
    .named("echo")
    .enqueue("secret")
    .catch((it) => it);
  assert(error instanceof OutcomeUnknown);
  await echo.enqueue("secret", { idempotencyKey: error.key });
  assert.equal((await stored()).length, 1);
});

test("rows of the outbox are sealed and prefixed", async (context) => {
  const { ferry, store, echo } = sealedApp();
  serve(context, ferry);
  for (const value of ["secret", LARGE]) {
    const inserted = [];
    const pending = echo.step(value).enqueueIn({ query: async (_, [, queue, body]) => inserted.push({ queue, body }) });
    assert.equal(inserted.length, 1, "a ROLLBACK cannot overtake the insert");
    await pending;
    const workflow = echo.step(value).pipe(echo);
    for (const { queue, body } of [...inserted, await workflow.row({ onFailure: echo.step(value) })]) {
      assert(!body.includes("secret"));
      const url = `${cluster.urls[0]}/v1/${queue ? `queues/${queue}/tasks` : "workflows"}`;
      const response = await fetch(url, { method: "POST", body, headers: { "content-type": "application/json" } });
      const { id, tasks } = await response.json();
      assert.equal(await ferry.job(tasks?.at(-1).id ?? id).result(), value);
    }
  }
  store.put = () => Promise.reject(new Error("down"));
  await assert.rejects(echo.step(LARGE).enqueueIn({ query() {} }), ValueUnavailable);
  await assert.rejects(sealedApp({ store: undefined }).echo.step("x".repeat(1_000_000)).row(), /size of an input/);
});

test("the handler of pushes opens its task, and seals its answer", async () => {
  const store = newStore();
  const ferry = new Ferry({ servers: "no url", sealingKeys, store, prefix: "p" });
  ferry.task({
    name: "echo",
    run(input, task) {
      task.progress(`secret of ${task.queue}`);
      task.log("secret");
      if (input === "fail") throw new RangeError("secret");
      return input === "grow" ? LARGE : input;
    },
  });
  const handler = ferry.serve(undefined, { secret: pushSecret, logger: { info() {}, warn() {}, error() {} } });
  const codec = new Codec({ sealingKeys, store });
  const push = async (payload) => {
    const response = await handler(pushed({ queue: "p.q", payload }));
    const text = await response.text();
    assert(!text.includes("secret"));
    return { action: response.headers.get("ferry-action"), ...codec.decode(text) };
  };
  const sealed = async (payload) => {
    const { body, uploads } = codec.encode({ path: "", body: JSON.stringify({ payload }) });
    await codec.envelopes.put(uploads);
    return JSON.parse(body).payload;
  };
  const report = { log: ["secret"], progress: "secret of q" };
  assert.deepEqual(await push(await sealed("secret")), { action: "ack", result: "secret", report });
  assert.equal(await opened((await push(await sealed(LARGE))).result), LARGE);
  assert.match((await push(await sealed("fail"))).error, /^RangeError: secret\n/);
  assert.equal((await push({ [ENVELOPE]: vectors.damaged["a changed tag"] })).dead, true);
  const { action, dead, decline_ms } = await push({ [ENVELOPE]: vectors.unavailable["an unknown key"] });
  assert.deepEqual([action, dead, decline_ms], ["nack", false, 3_650 * 86_400_000]);
  const { put } = store;
  store.put = () => {
    store.put = put;
    throw new Error("down");
  };
  assert.equal(await opened((await push(await sealed("grow"))).result), LARGE);
  assert.throws(() => new Codec({ sealingKeys: [] }), /no sealing key/);
  assert.throws(() => ferry.jobs({ error: "secret" }), /cannot be searched/);
});

test("only the class and the place of an error stay readable", async (context) => {
  class Declined extends Error {}
  const frame = "\n    at secret (/secret/secret.js:1:1)";
  const place = " at sealing.test.js:\\d+";
  const cases = [
    [() => new Declined(`secret${"é".repeat(3_000)}`), `Declined${place}`],
    [() => Object.assign(new RangeError("secret"), { name: "secret", code: "secret" }), `RangeError${place}`],
    [() => new TypeError(`secret${frame}`), `TypeError${place}`],
    [() => Object.assign(new TypeError("a"), { stack: `TypeError: a${frame}` }), "TypeError"],
    [() => Object.assign(new TypeError(""), { stack: `secret${frame}`, constructor: { name: "secret" } }), "TypeError"],
    [() => `secret: secret${frame}`, "Error"],
    [() => ({ name: "secret", message: "secret", stack: `secret${frame}` }), "Error"],
  ];
  const { ferry } = sealedApp();
  const fail = (at) => Promise.reject(cases[at][0]());
  const task = ferry.task({ name: "fail", retry: once, run: (at, task) => task.run("step", () => fail(at)) });
  serve(context, ferry);
  for (const [at, [, headline]] of cases.entries()) {
    const job = await task.enqueue(at);
    await assert.rejects(job.result(), library.TaskFailed);
    assert.match((await cluster.task(job)).last_error, new RegExp(`^${headline} \\(sealed\\)\\n\\S+ siv1\\S+$`));
    for (const part of ["records", "history"])
      assert.doesNotMatch(JSON.stringify(await cluster.admin.request("GET", `/v1/tasks/${job.id}/${part}`)), /secret/);
  }
});

test("a replay and a watcher get the errors of steps and children", async (context) => {
  const { ferry } = sealedApp();
  const message = `secret${"é".repeat(590)}`;
  const fail = () => Promise.reject(Object.assign(new Error(message), { name: "SecretName" }));
  const child = ferry.task({ name: "child", retry: once, run: fail });
  const parent = ferry.task({
    name: "parent",
    async run(_, task) {
      task.log("first");
      const { type, reason } = await task.run("step", fail).catch((error) => error);
      const { error } = await task.call("call", child.step()).catch((error) => error);
      const { value } = await task.wait("go");
      return [type, reason, error.split(" ")[0], value];
    },
  });
  serve(context, ferry);
  const job = await parent.enqueue();
  await until("the job waits", async () => (await cluster.task(job)).wake?.signals);
  await job.signal("go", LARGE);
  assert.deepEqual(await job.result(), ["SecretName", message, "SecretName:", LARGE]);
  assert.doesNotMatch(JSON.stringify(await cluster.admin.request("GET", `/v1/tasks/${job.id}/records`)), /secret/i);
  const updates = await Array.fromAsync(job.watch());
  assert.equal(updates.findLast(({ step }) => step?.name === "step").step.error, `Error: ${message}`);
  assert.deepEqual(updates.at(-1).status.log, ["first"]);
});

test("the status of a damaged job has its error, and no input", async (context) => {
  const { ferry, store, echo } = sealedApp();
  const job = await echo.enqueue(LARGE);
  store.objects.clear();
  serve(context, ferry, { deployWait: 0 });
  await assert.rejects(job.result(), /ValueDamaged: .* is missing from the store/);
  const [status] = await ferry.jobs({ state: "dead" }).list();
  assert.match(status.error, /missing/);
  assert.throws(() => status.input, ValueDamaged);
});

test("a slow upload keeps its lease and delays no dequeue, and a failed one repeats no work", async (context) => {
  const { ferry, store, echo } = sealedApp();
  const [{ put }, started, upload] = [store, gate(), gate()];
  const value = "x".repeat(70_000);
  const attempts = [];
  const run = (_, task) => attempts.push(task.attempt) && value;
  const job = await ferry.task({ name: "grow", lease: "1s", retry: once, run }).enqueue();
  const others = await echo.enqueueMany(Array(50).keys());
  store.put = async () => {
    store.put = put;
    started.open();
    await upload;
    throw new Error("down");
  };
  serve(context, ferry, { slots: 2, deployWait: 0 });
  await started;
  for (const other of others) await other.result();
  await setTimeout(2_000);
  assert.equal((await cluster.task(job)).state, "leased");
  upload.open();
  assert.equal(await job.result(), value);
  assert.deepEqual(attempts, [1]);
});

test("a worker with a long name gets sealed assignments, and a copy lists only its schedules", async (context) => {
  const { ferry, echo } = sealedApp({ prefix: "p".repeat(30) });
  ferry.declareQueue(ferry.queue, { assign: "least_loaded" });
  ferry.schedule("a", echo.step("secret"), { every: "1w" });
  await cluster.admin.putSchedule("other", cluster.admin.named("echo").step(1), { every: "1w" });
  await serve(context, ferry, { name: "w".repeat(80) }).started();
  assert.equal(await (await echo.enqueue("secret")).result(), "secret");
  const found = (await ferry.schedules()).map(({ schedule, task }) => [schedule, task.payload]);
  assert.deepEqual(found, [[`${ferry.queue}.a`, "secret"]]);
});

test("the watchdog seals the outcomes that it sends", async (context) => {
  const file = join(temporaryFolder(), "keys");
  writeFileSync(file, sealingKeys[0]);
  const { ferry, stored } = sealedApp();
  const jobs = await ferry.named("end").enqueueMany(["secret", "secret".repeat(500), "fail"], { retry: once });
  const source = `
    let left = 3;
    const all = Promise.withResolvers();
    async function run(input) {
      if (--left === 0) setImmediate(all.resolve);
      await all.promise;
      process.nextTick(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0));
      if (input === "fail") throw new RangeError("secret");
      return input;
    }
    ferry.task({ name: "end", run });
    ferry.worker().run();
    (await import("node:fs")).rmSync(process.env.FERRY_SEALING_KEYS_FILE);`;
  startProgram(context, cluster, ferry, source, { FERRY_SEALING_KEYS_FILE: file, FERRY_PREFIX: "p" });
  assert.deepEqual([await jobs[0].result(), await jobs[1].result()], ["secret", "secret".repeat(500)]);
  await assert.rejects(jobs[2].result(), /RangeError: secret/);
  const results = await Promise.all(jobs.map(({ id }) => cluster.admin.request("GET", `/v1/tasks/${id}/result`)));
  assert.doesNotMatch(JSON.stringify([results, await stored()]), /secret/);
});

for (const each of read("retries").cases) {
  test(`a capture retries as a node does: ${each.name}`, async () => {
    const retryOf = ({ max_attempts, retry: { initial_ms, multiplier, max_ms } = {} }) => ({
      attempts: max_attempts === 0 ? Infinity : max_attempts,
      ...{ delay: initial_ms, multiplier, maxDelay: max_ms },
    });
    const errors = {
      fail: new RangeError(),
      "give up": new NonRetryableError(),
      "retry after 90 s": new RetryAfter("90s"),
      "snooze 90 s": new Snooze("90s"),
    };
    const [ferry, seen, handled] = [new Ferry(), [], []];
    ferry.declareQueue("default", { retry: retryOf(each.queue) });
    const obey = ferry.task({
      name: "obey",
      retry: retryOf(each.task),
      run(_, { attempt, isLastAttempt }) {
        const error = errors[each.attempts[seen.push([attempt, isLastAttempt, captured.elapsedMs]) - 1]];
        if (error) throw error;
      },
      onFailure: (_, task) => handled.push(task.failure.attempt),
    });
    const captured = capture(ferry, { retries: true });
    const job = await obey.enqueue();
    if (each.end === "dead") await assert.rejects(captured.run(), (error) => error === errors[each.attempts.at(-1)]);
    await captured.run();
    assert.equal((await job.status()).state, each.end);
    const timeOf = (at) => each.delays_ms.slice(0, at).reduce((sum, ms) => sum + ms, 0);
    const expected = each.numbers.map((number, at) => [number, number === each.last_attempt, timeOf(at)]);
    assert.deepEqual([seen, handled], [expected, each.end === "dead" ? each.numbers.slice(-1) : []]);
  });
}

test("a capture with retries keeps finished steps, and leaves assertions to the test", async () => {
  const ferry = new Ferry({ sealingKeys, prefix: "p" });
  const calls = [];
  const flaky = ferry.task({
    name: "flaky",
    async run(_, task) {
      await task.run("first", () => calls.push("first"));
      return task.run("second", () => (calls.push("second") < 4 ? Promise.reject(new Error()) : task.attempt));
    },
  });
  const wrong = ferry.task({ name: "wrong", run: () => assert.fail() });
  const captured = capture(ferry, { retries: true });
  const [job, failed] = [await flaky.enqueue(), await wrong.enqueue()];
  await assert.rejects(captured.run(), assert.AssertionError);
  await captured.run();
  assert.deepEqual([await job.result(), (await failed.status()).attempt, captured.elapsedMs], [3, 1, 3_000]);
  assert.deepEqual(calls, ["first", "second", "second", "second"]);
});
