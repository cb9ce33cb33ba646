/**
 * Keeps the leases of a worker while its functions block the event loop.
 *
 * The event loop increments a shared counter. A thread extends all leases of the worker while the counter stands still.
 * It asks the cluster for them, so a job costs no message between the threads.
 */

import { once } from "node:events";
import { performance } from "node:perf_hooks";
import { clearInterval, setInterval } from "node:timers";
import { Worker as Thread } from "node:worker_threads";
import { within } from "../time.js";
import type { ConnectionOptions } from "../transport/cluster.js";
import type { Journal } from "./journal.js";

export interface WatchdogData {
  connection: ConnectionOptions;
  worker: string;
  ticks: Int32Array;
}

const TICK_MS = 100;
// Time from which a blocked event loop is logged.
const REPORT_AFTER_MS = 5_000;
const START_MS = 5_000;

/** Starts the thread, which ends when the signal is aborted. Without it, the worker goes on with a warning. */
export async function startWatchdog(
  connection: ConnectionOptions,
  worker: string,
  journal: Journal,
  closed: AbortSignal,
): Promise<void> {
  const workerData: WatchdogData = { connection, worker, ticks: new Int32Array(new SharedArrayBuffer(4)) };
  let tickedAt = performance.now();
  const timer = setInterval(() => {
    const pauseMs = performance.now() - tickedAt;
    tickedAt += pauseMs;
    Atomics.add(workerData.ticks, 0, 1);
    if (pauseMs > REPORT_AFTER_MS) {
      journal.write(
        "warn",
        `the event loop was blocked for ${(pauseMs / 1000).toFixed(1)} s, which delays all jobs of this worker`,
      );
    }
  }, TICK_MS).unref();
  closed.addEventListener("abort", () => clearInterval(timer));

  const warn = (error: unknown): void => {
    const advice = "jobs that block the event loop can run twice; in a bundle, mark ferry-queue as external";
    journal.write("warn", `cannot run the thread that extends leases, so ${advice}: ${(error as Error).message}`);
  };
  try {
    // The flags of the process can name a script or a loader that the thread must not run.
    const thread = new Thread(new URL("./watchdog-thread.js", import.meta.url), { workerData, execArgv: [] });
    thread.on("error", warn).unref();
    closed.addEventListener("abort", () => void thread.terminate());
    await within(START_MS, once(thread, "message"));
  } catch (error) {
    warn(error);
  }
}
