/** The options of a worker. */

import { inspect } from "node:util";
import { checkInteger, SLOTS_MAX } from "../tasks/checks.js";
import { checkNames } from "../tasks/options.js";
import { type Duration, milliseconds } from "../time.js";
import type { Api } from "../transport/openapi.js";
import type { Logger } from "./journal.js";

export interface WorkerOptions {
  /** The number of jobs that run at a time, up to 1,000. Default: 10. */
  slots?: number | undefined;
  /** The number of jobs that may wait for a slot, up to 1,000. Default: up to 200, while jobs are short. */
  prefetch?: number | undefined;
  /** Gives queues slots of their own. The others share `slots`. */
  queueSlots?: Readonly<Record<string, number>> | undefined;
  /** An address such as `0.0.0.0:8080`, at which the worker answers `/livez` and `/readyz`. */
  health?: string | undefined;
  /** Deletes the schedules that earlier code has declared, and this code does not. Default: true. */
  pruneSchedules?: boolean | undefined;
  /** The queues to serve. Default: those of the tasks. */
  queues?: readonly string[] | undefined;
  /** A name that no other worker has. Default: the host, the process id and a random part. */
  name?: string | undefined;
  /** The resources that the worker has for its jobs, such as `{ gpu: 2 }`. */
  resources?: Api["Resources"] | undefined;
  /** The labels by which jobs select their worker. */
  labels?: Api["Labels"] | undefined;
  /** The time for which a stopping worker lets its jobs finish. Default: 25 seconds. */
  grace?: Duration | undefined;
  /** The time after the death of the worker at which others get its jobs. Default: 10 seconds. */
  session?: Duration | undefined;
  /** The time for which a job that this worker does not know waits for a newer worker. Default: 1 hour. */
  deployWait?: Duration | undefined;
  /** The time after its time limit at which a function counts as hung, or `Infinity`. Default: 10 seconds. */
  hungAfter?: Duration | undefined;
  /** The queue settings and schedules to apply at the start. Default: `changes`, those that the code has changed. */
  declare?: "changes" | "always" | "never" | undefined;
  /** With false, SIGTERM and SIGINT are left to the application, which calls `stop`. */
  signals?: boolean | undefined;
  /** Default: writes to stderr, without the jobs that succeed. */
  logger?: Logger | undefined;
}

export interface DeclareOptions extends Pick<WorkerOptions, "pruneSchedules" | "logger"> {
  /** With `always`, the code also replaces the values that an operator has set. Default: `changes`. */
  declare?: "changes" | "always" | undefined;
  /** Logs what would change, and writes nothing. */
  preview?: boolean | undefined;
}

const OPTIONS: (keyof WorkerOptions)[] = [
  "slots",
  "prefetch",
  "queues",
  "queueSlots",
  "health",
  "pruneSchedules",
  "name",
  "resources",
  "labels",
  "grace",
  "session",
  "deployWait",
  "hungAfter",
  "declare",
  "signals",
  "logger",
];

/** @internal Throws for an option that cannot work. */
export function checkOptions(options: WorkerOptions): void {
  checkNames(options, OPTIONS);
  const { slots = 1, prefetch = 0, declare = "changes" } = options;
  checkInteger("slots", slots, 1, SLOTS_MAX);
  checkInteger("prefetch", prefetch, 0, SLOTS_MAX);
  if (typeof (options.queueSlots ?? {}) !== "object") throw new TypeError("queueSlots must be like { mail: 5 }");
  for (const [queue, own] of Object.entries(options.queueSlots ?? {}))
    checkInteger(`queueSlots.${queue}`, own, 1, SLOTS_MAX);
  if (options.queues !== undefined && !(Array.isArray(options.queues) && options.queues.length > 0)) {
    throw new TypeError("queues must be an array with at least one name");
  }
  if (!["changes", "always", "never"].includes(declare)) {
    throw new TypeError(`declare must be "changes", "always" or "never", not ${inspect(declare)}`);
  }
}

/** @internal */
export function deployWaitOf({ deployWait }: Pick<WorkerOptions, "deployWait">): number {
  return limitOf(deployWait ?? "1h", "deployWait");
}

/** @internal Returns the milliseconds of a limit that can be `Infinity`. */
export function limitOf(duration: Duration, name: string): number {
  const limit = duration === Infinity ? duration : milliseconds(duration, name);
  if (limit < 0) throw new RangeError(`${name} must not be negative`);
  return limit;
}
