/** The updates of a job that is watched. */

import { JobNotFound } from "../errors.js";
import { sleep } from "../time.js";
import { opened } from "../transport/codec.js";
import { decode } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";
import { pathOf, type Sender } from "../transport/request.js";
import { checkNames } from "./options.js";
import { aboutJob, shared } from "./results.js";
import { type JobStatus, statusOf } from "./status.js";

export interface WatchOptions {
  /** The `id` of an earlier update, or the number of a chunk. Default: the beginning. */
  after?: string | number | null | undefined;
  /** Ends the updates with the reason of the signal. */
  signal?: AbortSignal | undefined;
}

/** A value that the job has passed to `emit`. */
export interface Chunk {
  /** Counts from 1, across all attempts. */
  readonly number: number;
  readonly attempt: number;
  /** The token of the lease. Unlike `attempt`, it changes whenever a worker starts the job. */
  readonly token: number;
  /** The name of the `run` that has emitted it. */
  readonly step: string | undefined;
  readonly occurrence: number;
  /** Identifies that run, or the code between two steps. */
  readonly part: string;
  /** Changes when that part runs again. Its earlier chunks are then outdated. */
  readonly tryId: string;
  readonly value: unknown;
}

/** A durable step at one moment. */
export interface StepStatus {
  readonly name: string;
  readonly occurrence: number;
  /** Newer nodes can have more states. */
  readonly state: Api["StepState"];
  readonly error: string | undefined;
}

/** News of a job. One of the members after `id` is set. */
export interface JobUpdate<Result> {
  /** Pass it as `after` to continue from here, in any process. */
  readonly id: string;
  readonly status?: JobStatus<Result>;
  readonly step?: StepStatus;
  readonly chunk?: Chunk;
  /** The numbers of chunks that were dropped. */
  readonly gap?: { readonly first: number; readonly last: number };
}

const RECONNECT_DELAY_MS = 50;

/** @internal */
export async function* updatesOf<Result>(
  sender: Sender,
  job: string,
  options: WatchOptions,
): AsyncGenerator<JobUpdate<Result>, void, undefined> {
  checkNames(options, ["after", "signal"]);
  const signal = options.signal && shared(options.signal);
  let input: Pick<Api["TaskDocument"], "payload" | "payload_base64"> | undefined;
  for await (const [id, event] of eventsOf(sender, job, String(options.after || 0), signal)) {
    const { task, step, chunk, gap, removed, end } = event;
    if (removed) throw new JobNotFound({ status: 404, code: "task_not_found", detail: `the job ${job} was removed` });
    if (task) {
      // Only the first event of a stream has the payload.
      if ("payload" in task || "payload_base64" in task) input = task;
      yield { id, status: await statusOf({ ...task, payload: input?.payload, payload_base64: input?.payload_base64 }) };
    } else if (step) {
      const { name, occurrence = 0, state, error } = step;
      yield { id, step: { name, occurrence, state, error: error ?? undefined } };
    } else if (chunk) {
      const { number, attempt, token, step, occurrence = 0, part = "", try_id: tryId = "" } = chunk;
      const value = await opened(chunk.value);
      yield { id, chunk: { number, attempt, token, step: step ?? undefined, occurrence, part, tryId, value } };
    } else if (gap) yield { id, gap };
    if (end) return;
  }
}

/** Yields the events of one stream after another, each with its id. */
async function* eventsOf(
  sender: Sender,
  job: string,
  after: string,
  signal: AbortSignal | undefined,
): AsyncGenerator<[string, Api["WatchEvent"]]> {
  let last = after;
  for (;;) {
    let id = last;
    const path = `${pathOf("tasks", job, "watch")}?after=${encodeURIComponent(last)}`;
    const open = (): Promise<AsyncIterable<string>> => sender.send({ method: "GET", path, isStream: true, signal });
    try {
      for await (const line of await aboutJob(job, open)) {
        if (line.startsWith("id:")) id = line.slice(3).trim();
        if (!line.startsWith("data:")) continue;
        last = id;
        yield [id, (sender.codec ?? { decode }).decode(line.slice(5)) as Api["WatchEvent"]];
      }
    } catch (error) {
      throw signal?.aborted ? signal.reason : error;
    }
    await sleep(RECONNECT_DELAY_MS, signal);
  }
}
