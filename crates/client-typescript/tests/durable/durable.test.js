// Durable steps in a worker. `tests/workers/test_durable.py` has the scenarios of all libraries.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { group, JobNotFound } from "ferry-queue";
import { aborted, Cluster, gate, serve, startProxy, until } from "../support.js";

const cluster = await Cluster.start();
const refusal = (status, code, detail) => ({ status, text: JSON.stringify({ code, detail }) });

async function behindProxy(context, handle) {
  const { url, requests } = await startProxy(context, cluster.urls[0], handle);
  return { ferry: cluster.app({ servers: url }), requests };
}

test("a waiting function is collected, does not hang, and keeps its progress", async (context) => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc");
  const ferry = cluster.app();
  const held = [];
  const waiter = ferry.task({
    name: "waiter",
    async run(_, task) {
      const local = { none: await task.run("a", () => {}), nil: await task.run("b", () => null) };
      held.push(new WeakRef(local), new WeakRef(task));
      task.progress("asking");
      return [await task.wait("go"), local];
    },
  });
  const worker = serve(context, ferry, { slots: 1, prefetch: 4, hungAfter: "1s" });
  const jobs = await ferry.enqueueMany(["a", "b", "c"].map((unique) => waiter.step(0, { unique })));
  for (const job of jobs) assert.equal((await cluster.untilState(job, "scheduled")).report.progress, "asking");
  await until("the functions are collected", () => collect() ?? held.every((each) => !each.deref()));
  assert(await waiter.signal({ unique: "a" }, "go", 1));
  assert.deepEqual(await jobs[0].result(), [{ name: "go", value: 1 }, { nil: null }]);
  assert.equal(await jobs[0].signal("go"), false);
  assert.equal(await waiter.signal({ unique: "d" }, "go"), false);
  await assert.rejects(ferry.job("t999999").signal("go"), JobNotFound);
  assert.doesNotMatch(worker.log.join(), /job t/);
});

test("records share requests, and a lost response repeats neither a record nor a child", async (context) => {
  const losing = new Set(["extend", "children"]);
  const { ferry, requests } = await behindProxy(context, async ({ path }, forward) => {
    const answer = await forward();
    return losing.delete(path.split("/").at(-1)) ? undefined : answer;
  });
  const child = ferry.task({ name: "child", run: (all) => all.length });
  const run = async (_, task) =>
    task.call("count", child.step(await Promise.all(Array.from({ length: 50 }, (_, n) => task.run(`r${n}`, () => n)))));
  const job = await ferry.task({ name: "wide", run }).enqueue();
  const worker = serve(context, ferry);
  assert.equal(await job.result(), 50);
  await worker.stop();
  assert.equal((await cluster.task(job)).records, 52);
  assert.equal(losing.size, 0);
  assert(requests.filter(({ body }) => body.includes('"records"')).length < 10);
});

test("children wait for room without an attempt, and one that expires wakes its parent", async (context) => {
  const [ferry, other] = [cluster.app(), cluster.app()];
  await ferry.request("PUT", `/v1/queues/${other.queue}`, { max_tasks: 1 });
  const child = other.task({ name: "child" });
  const filler = await child.enqueue();
  const run = (_, task) => task.call("a", child.step(0, { ttl: 1 })).catch((error) => error.state);
  const job = await ferry.task({ name: "parent", retry: { attempts: 1 }, run }).enqueue();
  serve(context, ferry);
  await cluster.untilState(job, "scheduled");
  await filler.delete();
  assert.equal(await job.result(), "expired");
});

test("a refused record fails the attempt, whatever the function catches", async (context) => {
  const answers = [refusal(404, "not_found", "no such route")];
  const { ferry } = await behindProxy(context, ({ path, body }, forward) =>
    answers.length > 0 && body.includes('"records"')
      ? path === "/v1/writes"
        ? answers[0]
        : answers.shift()
      : forward(),
  );
  const run = (_, task) => task.sleep("a", 1).catch(() => {});
  const job = await ferry.task({ name: "new", retry: { delay: 1 }, run }).enqueue();
  const worker = serve(context, ferry);
  assert.equal((await cluster.untilState(job, "succeeded")).attempt, 2);
  await worker.logged(/no such route/);
  await worker.stop();
});

test("an interrupted run is not recorded, no step follows, and the slot is free", async (context) => {
  const ferry = cluster.app();
  const started = gate();
  const ran = [];
  const slow = ferry.task({
    name: "slow",
    retry: { attempts: 1 },
    async run(isLast, task) {
      if (isLast) started.open();
      await task.run("a", () => aborted(task.signal)).catch(() => {});
      await task.run("b", () => ran.push("b"));
    },
  });
  const worker = serve(context, ferry, { slots: 1, hungAfter: Infinity });
  assert(!(await cluster.untilState(await slow.enqueue(false, { timeLimit: 300 }), "dead")).records);
  const job = await slow.enqueue(true);
  await started;
  await worker.stop({ grace: 0 });
  assert(!(await cluster.untilState(job, "ready")).records);
  assert.deepEqual(ran, []);
});

test("a group can be larger than its queue", async (context) => {
  const [ferry, other] = [cluster.app(), cluster.app()];
  await ferry.request("PUT", `/v1/queues/${other.queue}`, { max_tasks: 2 });
  const child = other.task({ name: "child", ttl: 1 });
  const run = (_, task) => task.call("a", group([1, 2, 3].map((n) => child.step(n)))).catch((error) => error.state);
  const job = await ferry.task({ name: "parent", run }).enqueue();
  serve(context, ferry);
  assert.equal(await job.result({ timeout: "30s" }), "expired");
});

test("a retry restarts a child whose failure was wrapped, but none whose failure was handled", async (context) => {
  const [ferry, seen] = [cluster.app(), new Set()];
  const failOnce = (name) => (seen.has(name) ? "done" : seen.add(name) && assert.fail());
  const child = ferry.task({ name: "child", retry: { attempts: 1 }, run: failOnce });
  const parents = {
    wrapped: (_, { call }) =>
      call("a", child.step("a")).catch((cause) => Promise.reject(new Error("no order", { cause }))),
    handled: (_, { call, run }) =>
      Promise.all([
        call("b", child.step("b")).catch(() => run("refund", () => seen.add("refunded") && "refunded")),
        call("c", late.step()),
      ]),
  };
  const late = ferry.task({
    name: "late",
    retry: { attempts: 1 },
    run: () => until("the refund has begun", () => seen.has("refunded")).then(() => failOnce("c")),
  });
  const jobs = await ferry.enqueueMany(
    Object.entries(parents).map(([name, run]) => ferry.task({ name, retry: { attempts: 2, delay: 1 }, run }).step()),
  );
  serve(context, ferry, { slots: 4 });
  for (const job of jobs) await cluster.untilState(job, "dead").then(() => job.retry());
  assert.deepEqual(await jobs[1].result(), ["refunded", "done"]);
  assert.equal(await jobs[0].result(), "done");
});

test("more children than records return their sums", async (context) => {
  const ferry = cluster.app();
  const part = ferry.task({ name: "part", retry: { attempts: 1 }, run: (n) => assert(n % 5_000) });
  const parts = () => group(Array.from({ length: 10_500 }, (_, n) => part.step(n)));
  const run = (_, task) => task.call("parts", parts(), { results: false });
  const job = await ferry.task({ name: "whole", run }).enqueue();
  serve(context, ferry);
  assert.deepEqual(await job.result(), { succeeded: 10_497, failed: 3 });
});
