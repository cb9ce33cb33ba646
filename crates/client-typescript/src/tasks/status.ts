/** The state of a job, as applications see it. */

import { Unopened } from "../transport/codec.js";
import type { Api } from "../transport/openapi.js";
import { callOf, inputOf } from "./payload.js";
import { isFinished } from "./results.js";

/** A job at one moment. Reading `input`, `progress` or `result` throws if that value is unavailable or damaged. */
export interface JobStatus<Result> {
  id: string;
  /** The name of its task. */
  name: string;
  queue: string;
  /** The input as JSON values, without the results of earlier steps. */
  input?: unknown;
  /** `stalled` while its workflow waits for the retry of a dead step. Newer nodes can have more states. */
  state: Api["TaskState"] | "stalled";
  finished: boolean;
  attempt: number;
  /** The last value that the function has reported. */
  progress: unknown;
  log: string[];
  result: Result | undefined;
  /** The first line of the last error, unless the job has succeeded. While it is stalled, that of the dead step. */
  error: string | undefined;
  /** The id of its workflow. */
  workflow: string | undefined;
  /** The number of children that it has started. */
  children?: number;
  unfinishedChildren?: number;
  enqueuedAt: Date;
  startedAt: Date | undefined;
  finishedAt: Date | undefined;
}

/** @internal */
export async function statusOf<Result>(task: Api["TaskDocument"]): Promise<JobStatus<Result>> {
  const status: JobStatus<Result> = {
    id: task.id,
    name: task.type ?? "",
    queue: task.queue,
    input: inputOf(callOf(task)),
    state: task.stalled_by ? "stalled" : task.state,
    finished: isFinished(task),
    attempt: task.attempt,
    progress: task.report?.progress,
    log: task.report?.log ?? [],
    result: task.result as Result | undefined,
    error: task.state === "succeeded" ? undefined : task.last_error?.split("\n", 1)[0],
    workflow: task.workflow ?? undefined,
    children: task.children ?? 0,
    unfinishedChildren: task.unfinished_children ?? 0,
    enqueuedAt: new Date(task.enqueued_at),
    startedAt: task.started_at ? new Date(task.started_at) : undefined,
    finishedAt: task.finished_at ? new Date(task.finished_at) : undefined,
  };
  for (const field of ["input", "progress", "result"] as const) {
    const value = status[field];
    if (!(value instanceof Unopened)) continue;
    try {
      const payload = await value.open();
      status[field] = (field === "input" ? inputOf(callOf({ ...task, payload })) : payload) as Result;
    } catch (error) {
      // One damaged job must not hide its own error, or the other jobs of a list.
      const get = (): never => {
        throw error;
      };
      Object.defineProperty(status, field, { get });
    }
  }
  return status;
}
