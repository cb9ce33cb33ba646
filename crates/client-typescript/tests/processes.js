// The binary, ports and folders for the processes of tests and benchmarks.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";

export const binary = process.env.FERRY_BIN;
assert(binary, "set FERRY_BIN to the path of the ferry binary");

export async function until(description, condition, seconds = 30) {
  const deadline = Date.now() + seconds * 1000;
  for (;;) {
    const value = await condition();
    if (value) return value;
    assert(Date.now() < deadline, `not true after ${seconds} s: ${description}`);
    await setTimeout(10);
  }
}

export function temporaryFolder() {
  const folder = mkdtempSync(join(tmpdir(), "ferry-typescript-"));
  process.on("exit", () => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }));
  return folder;
}

/** Returns the first of three free HTTP ports, below those of outgoing connections. Peers use those 100 above. */
export async function freePorts() {
  const isFree = (port) =>
    new Promise((resolve) => {
      const probe = net.createServer().on("error", () => resolve(false));
      probe.listen(port, "127.0.0.1", () => probe.close(() => resolve(true)));
    });
  for (let block = process.pid; ; block++) {
    const first = 14_000 + (block % 30) * 128;
    if ((await Promise.all([0, 1, 2, 100, 101, 102].map((offset) => isFree(first + offset)))).every(Boolean))
      return first;
  }
}
