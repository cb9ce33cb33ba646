// The program of `conftest.py` in JavaScript.

import { existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { Ferry, group, NonRetryableError, Snooze } from "../../crates/client-typescript/dist/index.js";

const ferry = new Ferry({ queue: process.env.QUEUE });

ferry.around(async (task, run) => {
  console.log("started", task.id);
  return run().finally(() => console.log("ended", task.id));
});

const echo = ferry.task({ name: "echo", run: (value) => value });

ferry.task({
  name: "obey",
  async run(order, { progress, signal }) {
    if (order.do === "fail") throw new Error(order.text);
    if (order.do === "give up") throw new NonRetryableError(order.text);
    if (order.do === "crash") throw order.text;
    if (order.do === "snooze") throw new Snooze("1h");
    if (order.do === "return too much") return "x".repeat(1 << 20);
    if (order.do === "return too deep") return Array.from({ length: 70 }).reduce((inner) => [inner], 0);
    progress("waiting");
    while (!existsSync(order.text)) await setTimeout(10, undefined, { signal });
    return "done";
  },
});

const [command, argument] = process.argv.slice(2);
if (command === "work") await ferry.worker(undefined, { slots: Number(argument) }).run();
if (command === "enqueue") console.log((await echo.enqueue(JSON.parse(argument))).id);
if (command === "workflow") {
  const both = group([echo.step("a").pipe(echo), echo.step("b")]);
  console.log((await both.pipe(echo).enqueue()).id);
}
