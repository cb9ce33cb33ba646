// The binary, ports and folders for the processes of tests and benchmarks.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";

export const binary = process.env.FERRY_BIN;
assert(binary, "set FERRY_BIN to the path of the ferry binary");

export async function until(description, condition, seconds = 30) {
  const deadline = Date.now() + seconds * 1000;
  for (let pause = 10; ; pause = Math.min(pause * 1.1, 60)) {
    const value = await condition();
    if (value) return value;
    assert(Date.now() < deadline, `not true after ${seconds} s: ${description}`);
    await setTimeout(pause);
  }
}

export function temporaryFolder() {
  const folder = mkdtempSync(join(tmpdir(), "ferry-typescript-"));
  process.on("exit", () => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }));
  return folder;
}

/** Runs `ferry dev` on free ports. Returns its URLs, its options for the data directory, and a function `stop`. */
export async function startCluster(...options) {
  const data = ["--data-dir", join(temporaryFolder(), "data")];
  const dev = spawn(binary, ["dev", "--http-port=0", "--print-urls", ...data, ...options]);
  const ended = once(dev, "close");
  let log = "";
  dev.stderr.on("data", (chunk) => (log += chunk));
  const [line] = await Promise.race([once(createInterface(dev.stdout), "line"), ended.then(() => [])]);
  assert(line, `the cluster does not start:\n${log}`);
  return { urls: JSON.parse(line).urls, data, stop: () => dev.kill("SIGINT") && ended };
}

/** Returns a port for another server, below those of outgoing connections. The one 100 above is free too. */
export async function freePort() {
  const isFree = (port) =>
    new Promise((resolve) => {
      const probe = net.createServer().on("error", () => resolve(false));
      probe.listen(port, "127.0.0.1", () => probe.close(() => resolve(true)));
    });
  for (let port = 21_000 + (process.pid % 5_000); ; port++) {
    if ((await isFree(port)) && (await isFree(port + 100))) return port;
  }
}
