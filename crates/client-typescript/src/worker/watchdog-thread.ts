/** The thread of `watchdog.ts`. */

import { parentPort, workerData } from "node:worker_threads";
import { sleep } from "../time.js";
import { Cluster } from "../transport/cluster.js";
import type { Api } from "../transport/openapi.js";
import { pathOf } from "../transport/request.js";
import type { WatchdogData } from "./watchdog.js";

// A third of the shortest session.
const CHECK_MS = 330;

async function watch({ connection, worker, ticks }: WatchdogData): Promise<never> {
  const cluster = new Cluster(connection);
  parentPort?.postMessage("ready");
  for (;;) {
    const before = Atomics.load(ticks, 0);
    await sleep(CHECK_MS);
    // The next check tries again.
    if (Atomics.load(ticks, 0) === before) await extendAll(cluster, worker).catch(() => {});
  }
}

/** Counts as a heartbeat, too. */
async function extendAll(cluster: Cluster, worker: string): Promise<void> {
  const { leases } = await cluster.send<Api["WorkerDocument"]>({ method: "GET", path: pathOf("workers", worker) });
  const settle = (leases ?? []).map(({ lease }) => ({ action: "extend", lease }));
  if (settle.length > 0)
    await cluster.send({ method: "POST", path: pathOf("leases", "settle"), body: JSON.stringify({ settle }) });
}

void watch(workerData);
