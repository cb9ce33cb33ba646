/** The memory and the rules that a worker shares with the thread of its watchdog. */

import type { Found } from "../../transport/addresses.js";
import type { ConnectionOptions } from "../../transport/cluster.js";
import type { CodecOptions } from "../../transport/codec.js";
import type { Request } from "../../transport/request.js";

// The positions in the cells of a worker. Times are those of `performance.now` in its own thread.
/** The last time at which the event loop has run. */
export const TICK = 0;
/** Leases up to this token may have been released by the thread, unless their functions had started. */
export const REVOKED = 1;
/** The position of the job whose function has just started, or 0. */
export const STARTING = 2;
/** The session of the worker, or 0. Another process with its name can have another one. */
export const SESSION = 3;
/** The end of the cells that jobs have used. The memory beyond it is never touched. */
export const USED = 4;
/** The first started job. The cells of each begin with its token. */
export const JOBS = 5;
/** Within them: the end of its time limit, or 0 after its function has ended. */
export const END = 1;
/** Its token again, once the thread has stored its outcome. */
export const SETTLED = 2;
/** The beginning of its time limit if the cluster has to learn of that, or 0. */
export const START = 3;
/** The duration of its time limit. It stays until another job takes the cells. */
export const LIMIT = 4;
/** The length of the body of a small ack, or 0, and then its bytes. */
export const ACK_LENGTH = 5;
export const ACK = 6;
export const JOB_CELLS = 64;

export const NO_LIMIT: number = Number.MAX_SAFE_INTEGER;
/** A function that is not known to be past a time limit may only be long, and has this much more time. */
export const PATIENCE_FACTOR = 60;

export interface Watch {
  name: string;
  connection: ConnectionOptions & CodecOptions;
  environment: NodeJS.ProcessEnv;
  hungAfterMs: number;
  cells: BigInt64Array;
}

export type Message = { id: number } & (
  | { kind: "watch"; watch: Watch }
  | { kind: "outcome"; token: bigint; request: Request }
  | { kind: "addresses"; found: Found }
  | { kind: "end" }
);

/**
 * Returns the time that a job may spend waiting for its start in a worker. Some job must wait patiently, or none could
 * start on an event loop that is merely slow.
 */
export function startWaitMs(limitMs: number, isPatient = false): number {
  return Math.max(isPatient ? Math.min(limitMs / 2, 15_000) : Math.min(limitMs / 20, 2_000), 50);
}
