/** The memory and the rules that a worker shares with the thread of its watchdog. */

import type { ConnectionOptions } from "../../transport/cluster.js";
import type { Request } from "../../transport/request.js";

// The positions in the cells of a worker. Times are those of `performance.now` in its own thread.
/** The last time at which the event loop has run. */
export const TICK = 0;
/** Leases up to this token may have been released by the thread, unless their functions had started. */
export const REVOKED = 1;
/** The position of the job whose function has just started, or 0. */
export const STARTING = 2;
/** Two cells for each started job: its token, and the end of its time limit, which is 0 after its function has ended. */
export const JOBS = 3;

export const NO_LIMIT: number = Number.MAX_SAFE_INTEGER;
/** A function that is not known to be past a time limit may only be long, and has this much more time. */
export const PATIENCE_FACTOR = 60;

export interface Watch {
  name: string;
  connection: ConnectionOptions;
  environment: NodeJS.ProcessEnv;
  hungAfterMs: number;
  cells: BigInt64Array;
}

export type Message = { id: number } & (
  | { kind: "watch"; watch: Watch }
  | { kind: "outcome"; token: bigint; request: Request }
  | { kind: "end" }
);

/** Returns the time that a job with a time limit may spend waiting for its start in a worker. */
export function startWaitMs(limitMs: number): number {
  return Math.min(Math.max(limitMs / 20, 50), 2_000);
}
