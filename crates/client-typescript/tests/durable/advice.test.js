// Laws for `shouldStartOver` while deploys change a loop.

import assert from "node:assert/strict";
import { test } from "node:test";
import { resultOf, start } from "./captured.js";

const [PAGES, MESSAGES] = [4, 24];
const PARTS = {
  run: (task) => task.run("audit", () => "x".repeat(200_000)),
  call: (task, child) => task.call("child", child.step("x".repeat(200_000))),
  numbered: (task, _, count) => task.run(`audit-${count}`, () => 0),
  sleep: (task) => task.sleep("nap", "1d"),
  clock: (task) => task.now(),
  question: (task, _, count) => ask(task, count).then(() => task.uuid()),
};

async function ask(task, count) {
  if (!task.shouldStartOver) return;
  const summary = await task.run("summary", () => count);
  await task.wait("go");
  await task.startOver([summary]);
}

/** Loads pages, charges once, and then counts messages. Each deploy has an added part, and gets some signals. */
async function check(deploys) {
  const [effects, lives] = [[], []];
  let part;
  const { job, captured } = await start(async (task, child, [count = 0]) => {
    const round = async (name) => {
      await task.run(name, () => effects.push(count) && "x".repeat(150_000));
      count += 1;
      await part?.(task, child, count);
      await ask(task, count);
    };
    lives.push(count);
    await task.now();
    while (count < PAGES) await round("page");
    if (count === PAGES) await task.run("charge", () => effects.push("charge"));
    while ((await task.wait(["say", "stop"])).name === "say") await round("answer");
    return count - PAGES;
  });
  for (const [deployed, signals] of deploys) {
    part = deployed;
    for (const name of signals.split(" ")) await job.signal(name);
    await captured.run();
  }
  assert.equal(await job.result(), MESSAGES);
  assert.deepEqual(effects, [...Array(PAGES + MESSAGES).keys()].toSpliced(PAGES, 0, "charge"));
  assert.ok(lives.at(-1) > PAGES + MESSAGES - 8);
}

for (const [name, part] of Object.entries(PARTS))
  test(`deploys lose no message, repeat no effect, and only delay the advice: ${name}`, async () => {
    const rest = (sent) => `${"say go ".repeat(MESSAGES - sent)}stop`;
    for (const old of [undefined, part]) {
      const next = old ? undefined : part;
      await check([
        [old, "go say"],
        [next, rest(1)],
      ]);
      if (name === "question") continue;
      // The job has its yes, and waits for "go".
      await check([
        [old, "say say say say"],
        [next, "say go"],
        [old, rest(5)],
      ]);
    }
  });

test("the advice comes before the limit of signals", async () => {
  const { job, finish } = await start(async (task) => {
    while (!task.shouldStartOver) await task.wait("say");
    return "advised";
  });
  for (let at = 0; at < 9; at++) await job.signal("say", "x".repeat(100_000));
  assert.equal(await finish(), "advised");
});

test("a branch of a map gets no advice", async () => {
  const poll = (task) => task.map("shards", [1], () => task.shouldStartOver);
  await assert.rejects(resultOf(poll), /outside of runs and maps/);
});

test("a deploy that shortens a life cannot drop signals", async () => {
  let size = 5;
  const { job, captured } = await start(async (task) => {
    for (let at = 0; at < size; at++) await task.wait("say", { name: `say-${at}` });
    await task.sleep("replay", "1d");
    await task.startOver();
  });
  for (let at = 0; at < 3; at++) await job.signal("say");
  await captured.run();
  size = 2;
  await job.signal("say");
  await assert.rejects(captured.run(), /would drop a signal/);
});
