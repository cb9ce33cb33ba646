// The application of `sealed.py` in JavaScript.

import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { json, text } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";
import { Ferry, RunFailed } from "../../crates/client-typescript/dist/index.js";

const { env } = process;

function pathOf(name) {
  if (existsSync(join(env.STORE, "down"))) throw new Error("the store is down");
  return join(env.STORE, name);
}

const folder = {
  keeps: env.KEEPS ? env.KEEPS * 1000 : null,
  put: (name, bytes) => writeFile(pathOf(name), bytes),
  get: (name) => (existsSync(pathOf(name)) ? readFile(pathOf(name)) : null),
};

const ferry = new Ferry({ queue: env.QUEUE, store: env.STORE ? folder : undefined });
const print = (value) => console.log(JSON.stringify(value, (_, each) => each ?? null));
const effect = ({ id, queue }, name, value) => print({ kind: "effect", id, name, queue, value });
const retry = { attempts: 1 };

const echo = ferry.task({ name: "echo", run: (value) => value });

ferry.task({
  name: "locked",
  locks: ["printer"],
  async run(gate, task) {
    effect(task, "locked");
    while (!existsSync(gate)) await setTimeout(10);
  },
});

ferry.task({
  name: "inflate",
  retry,
  async run(size, task) {
    const made = await task.run("make", () => effect(task, "grow") ?? "x".repeat(size));
    return task.call("echo", echo.step(made));
  },
});

ferry.task({ name: "grow", retry, run: (size, task) => effect(task, "grow") ?? "x".repeat(size) });

ferry.task({
  name: "blame",
  retry,
  run: (secret, task) => task.call("child", fail.step(secret)).catch((failure) => failure.error),
});

const fail = ferry.task({
  name: "fail",
  retry,
  run: (secret, task) =>
    task.run("burn", () => {
      throw new RangeError(secret);
    }),
  onFailure: (secret, task) => effect(task, "handler", [secret, task.failure.error]),
});

ferry.task({
  name: "saga",
  retry,
  async run(secret, task) {
    const say = (branch, name, value) =>
      branch.run(name, () => {
        effect(task, `${name} ${value}`);
        return value;
      });
    task.progress(secret);
    task.emit(secret);
    task.log(secret);
    const first = await say(task, "first", secret);
    const items = await task.map("each", [`${secret}-a`, `${secret}-b`], (item, branch) => say(branch, "item", item));
    let hasMessage;
    try {
      await task.run("risky", () => {
        effect(task, "risky");
        throw new RangeError(secret);
      });
    } catch (error) {
      if (!(error instanceof RunFailed)) throw error;
      hasMessage = error.reason.includes(secret);
    }
    const child = await task.call("child", echo.step(secret));
    const signal = await task.wait("go");
    return [first, items, hasMessage, child, await say(task, "last", signal.value ?? null)];
  },
});

if (env.SCHEDULE) ferry.schedule("yearly", echo.step(env.SCHEDULE), { cron: "0 0 29 2 *" });

const commands = {
  work: () => ferry.worker(undefined, { slots: 16 }).run(),
  deploy: () => ferry.declare(),
  async call(name) {
    for (const line of (await text(process.stdin)).split("\n").filter(Boolean))
      console.log((await ferry.named(name).enqueue(JSON.parse(line), { idempotencyKey: env.KEY })).id);
  },
  signal: async (id) => ferry.job(id).signal("go", await json(process.stdin)),
  async result(id) {
    try {
      print({ result: await ferry.job(id).result({ timeout: "60s" }) });
    } catch (error) {
      print({ error: error.message });
    }
  },
  async watch(id) {
    const updates = await Array.fromAsync(ferry.job(id).watch());
    const chunks = updates.filter(({ chunk }) => chunk).map(({ chunk }) => chunk.value);
    print({ chunks, progress: (await ferry.job(id).status()).progress });
  },
};

await commands[process.argv[2]](process.argv[3]);
