/** The events of a worker. Each follows the answer of the cluster, so it says what was stored. */

import type { JobContext } from "../tasks/task.js";

/** @internal */
export const EVENT_NAMES: readonly JobEventName[] = ["succeeded", "failed", "dead", "released", "lost"];

/**
 * The end of an attempt. After `failed`, the job is retried. After `released`, the attempt does not count. After `lost`,
 * its outcome is discarded, for example because the job was cancelled.
 */
export type JobEventName = "succeeded" | "failed" | "dead" | "released" | "lost";

export interface JobEvent {
  readonly name: JobEventName;
  readonly task: JobContext;
  /** The stored result. */
  readonly result: unknown;
  /** The time since the worker has received the job. */
  readonly durationMs: number;
  /** The error with its stack trace, or the reason of an interruption. */
  readonly error: string | undefined;
}
