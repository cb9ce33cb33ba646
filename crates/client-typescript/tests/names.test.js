import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { names } from "./names.js";

const releases = join(import.meta.dirname, "../../../tests/releases");
const lists = readdirSync(releases).map((release) => join(releases, release, "typescript.txt"));
const released = new Set(lists.filter(existsSync).flatMap((list) => readFileSync(list, "utf8").trim().split("\n")));

function broken(edit) {
  const current = names(undefined, edit);
  return [...released].filter((line) => !current.has(line));
}

test("the package has the names of every release", () => {
  assert(released.size > 300);
  assert.deepEqual(broken(), []);
});

test("the guard notices removed and newly required names, and accepts additions", () => {
  const edit = (text) =>
    text
      .replace("export { Ferry,", "export { type Ferry,")
      .replace("interface Options {", "$& optional?: number;")
      .replace("interface WaitOptions {", "$& required: number;")
      .replace("slots?:", "renamed?:");
  const found = broken(edit);
  for (const line of ["Ferry value", "WaitOptions requires nothing", "WorkerOptions.slots"]) {
    assert(found.includes(`ferry-queue.${line}`), line);
  }
  assert(!found.some((line) => line.startsWith("ferry-queue.Options")));
});
