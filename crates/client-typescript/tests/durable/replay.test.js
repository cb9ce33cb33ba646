// The rules of durable steps, in a capture. `tests/workers/test_durable.py` has the scenarios of all libraries.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { ChildFailed, group, JobNotFound } from "ferry-queue";
import { fail, resultOf, start } from "./captured.js";

test("each pass sees the same input and JSON, and a day passes at once", async () => {
  const seen = [];
  await resultOf(async ({ run, sleep }, _, input) => {
    for (const value of ["text", undefined, null, 2n ** 60n]) input.push(await run("a", () => value));
    input.push(await run("count", () => seen.length));
    seen.push(input);
    await sleep("nap", "1d");
  });
  assert.deepEqual(seen, Array(2).fill(["text", undefined, null, 2n ** 60n, 0]));
});

test("a job waits visibly, as do those that depend on it, and hooks see no failure", async () => {
  const { ferry, child, main, job, finish } = await start(async ({ wait }) => [
    (await wait("go", { timeout: "1d" })) ?? "timeout",
    await wait("go").catch(() => "caught"),
  ]);
  const waits = [];
  ferry.around((task, run) => run().then((result) => waits.push(task.isWaiting) && result));
  const later = await child.enqueue(1, { dependsOn: [job] });
  await assert.rejects(finish(), /waits: send its signal/);
  assert.equal((await job.status()).state, "scheduled");
  assert(await main.signal({ unique: "only" }, "go", null));
  assert.deepEqual(await finish(), ["timeout", { name: "go", value: null }]);
  assert.equal(await later.result(), 1);
  assert.deepEqual(waits, [true, true, false, false]);
  assert.equal(await job.signal("go"), false);
  assert.equal(await main.signal({ unique: "other" }, "go"), false);
  await assert.rejects(ferry.job("t99").signal("go"), JobNotFound);
});

test("a branch goes on while another waits", async () => {
  const { job, finish } = await start(({ run, wait }) =>
    Promise.all([wait("go"), run("a", () => setImmediate()).then(() => run("b", () => job.signal("go", 1)))]),
  );
  assert.deepEqual(await finish(), [{ name: "go", value: 1 }, true]);
});

test("a failure is final only if the function goes on", async () => {
  let runs = 0;
  const refunding = ({ run, sleep }) => run("a", () => fail(runs++)).finally(() => sleep("refund", 1));
  await assert.rejects(resultOf(refunding), { name: "RunFailed", run: "a", type: "RangeError", reason: "no stock" });
  assert.equal(runs, 1);
  const busy = async ({ run }) => {
    for (let at = 0; at < 9; at++) await run(`b ${at}`, () => 1);
  };
  await assert.rejects(
    resultOf((task) => Promise.all([task.run("a", fail), busy(task)])),
    RangeError,
  );
});

test("children run in their queues, fail in their parent, and are cancelled with it", async () => {
  const results = await resultOf(async ({ call }, child) => [
    await call("none", group([])),
    await call("mixed", group([child.step(1), child.step(2, { queue: "other" }), child.step(3)])),
    await call("bad", group([child.step(1), child.step(0)])).catch((it) => [
      it instanceof ChildFailed,
      it.position,
      it.state,
    ]),
  ]);
  assert.deepEqual(results, [[], [1, 2, 3], [true, 1, "dead"]]);
  const { ferry, captured, job } = await start(({ call }, child) => call("a", child.step("wait")));
  await captured.run();
  await job.cancel();
  assert.equal((await ferry.job(captured.jobs[1].id).status()).state, "cancelled");
});

test("a hook that calls the function again repeats no recorded step", async () => {
  let [runs, calls] = [0, 0];
  const { ferry, finish } = await start(async ({ run }) => [await run("a", () => ++runs), calls++ || fail()]);
  ferry.around((_, run) => run().catch(run));
  assert.deepEqual(await finish(), [1, 1]);
});

test("mistakes have clear errors", async () => {
  for (const [run, message] of [
    [
      ({ run, sleep }) => run("a", () => setImmediate().then(() => sleep("b", 1))),
      /sleep 'b' cannot begin inside run 'a'/,
    ],
    [({ run }) => run("a", Promise.resolve()), /run takes a function/],
    [({ run }) => run("a", () => new Map()).catch(() => {}), /cannot be recorded: the result of 'a'/],
    [({ sleep }) => sleep("", 1), /a name has 1 to 256 bytes/],
    [({ sleep }) => Promise.all([setImmediate().then(() => sleep("a", 1)), sleep("a", 1)]), /sleep 'a' .* task.map/],
    [({ map }) => map("a", [new Map()], () => {}), /add the option key/],
    [({ map }) => map("a", [1], () => {}, { limit: 0 }), /limit must be/],
    [({ run }) => run("a", fail, { retry: 3 }), /retry must be like/],
    [({ call }, child) => call("a", group(Array(10_000).fill(child.step(1)))), /children of call 'a' exceed/],
    [({ startOver }) => startOver(), /does main ever end/],
    [({ run, wait }) => Promise.all([wait("go"), run("a", () => setImmediate()).then(() => wait("go"))]), /wait once/],
    [({ wait }) => wait([]), /wait needs signals/],
    [({ wait }) => wait("yes", "no"), /expected an object with options/],
    [({ call }, child) => call("a", child.step(1).pipe(child)), /cannot wait for other jobs/],
  ])
    await assert.rejects(resultOf(run), message);
  const { ferry, captured } = await start(() => {});
  await ferry.batch({ name: "many", size: 2, run: (_, [task]) => task.sleep("a", 1) }).enqueue(1);
  await assert.rejects(captured.run(), /not in a batch/);
});

test("a loop can repeat steps that begin together", async () => {
  await resultOf(async ({ run, sleep, call }, child) => {
    for (const at of [1, 2, 3]) {
      const found = await Promise.all([run("a", () => at), sleep("nap", "1d"), call("b", child.step(at))]);
      assert.deepEqual(found, [at, undefined, at]);
    }
  });
});

test("a run with an unknown option is refused before its function is called", async () => {
  const result = resultOf(({ run }) => run("a", assert.fail, { retries: 3 }));
  await assert.rejects(result, { name: "TypeError", message: /no option retries/ });
});

test("a call without results counts failures instead of throwing", async () => {
  const sums = await resultOf(async ({ call }, child) => [
    await call("none", group([]), { results: false }),
    await call("many", group(Array.from({ length: 1_001 }, (_, n) => child.step(n))), { results: false }),
  ]);
  assert.deepEqual(sums, [
    { succeeded: 0, failed: 0 },
    { succeeded: 1_000, failed: 1 },
  ]);
});
