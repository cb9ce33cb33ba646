// Also uses a schema of ArkType, and a logger of Pino.

import assert from "node:assert/strict";
import { type } from "arktype";
import { InvalidInput } from "ferry-queue";
import pino from "pino";
import { ferry, work } from "./tasks.js";

const lines: string[] = [];
const checked = ferry.task({ name: "checked", input: type("number"), run: (user: number) => user });

await assert.rejects(checked.enqueue("seven"), InvalidInput);
await work(checked, pino({}, { write: (line: string) => lines.push(line) }));
assert.match(lines.join(), /is ready/);
