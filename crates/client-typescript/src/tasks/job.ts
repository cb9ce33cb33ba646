/** Enqueued calls, whose results any process can fetch. */

import { hasCode, JobNotFound, RequestRejected, TaskCancelled, TaskFailed } from "../errors.js";
import { opened } from "../transport/codec.js";
import { encode, withField } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";
import { type Method, pathOf } from "../transport/request.js";
import type { Application } from "./application.js";
import { checkNames, type Options, taskFields } from "./options.js";
import { deadSteps, documentOf, isFinished, resultsOf, Wait, type WaitOptions } from "./results.js";
import { type JobStatus, statusOf } from "./status.js";
import { type JobUpdate, updatesOf, type WatchOptions } from "./updates.js";

export interface RetryOptions {
  /**
   * Continues with the recorded steps, or runs from the start with new keys. A job needs this choice if a failure
   * handler or its parent has dealt with its failure.
   */
  records?: "keep" | "discard" | undefined;
}

/** An enqueued call. Its methods throw `JobNotFound` if the cluster does not have it, or no longer. */
export class Job<out Result = unknown> {
  readonly id: string;
  /** True if the enqueue has returned the job that already had its `unique` key. */
  readonly existed: boolean;
  readonly #ferry: Application;

  /** @internal */
  constructor(ferry: Application, id: string, existed = false) {
    this.id = String(id);
    this.existed = existed;
    this.#ferry = ferry;
  }

  /**
   * Waits until the job has finished, through all its retries, and returns its result.
   *
   * Throws `TaskFailed` if it has not succeeded, or if a dead step holds up its workflow.
   */
  async result(options: WaitOptions = {}): Promise<Result> {
    const task = await new Wait(this.#ferry.sender, options).forTask(this.id);
    if (task.state === "succeeded") return opened(task.result) as Result;
    if (task.state === "cancelled") throw new TaskCancelled(task.id);
    // A worker in Python adds a line of JSON.
    throw new TaskFailed(task.id, task.state, task.last_error?.replace(/\n\{"exception":[^\n]*$/, ""));
  }

  /** Returns the state, the progress and the result without waiting. */
  async status(): Promise<JobStatus<Result>> {
    const task = await documentOf(this.#ferry.sender, this.id);
    return statusOf(task);
  }

  /** Yields the status, the steps and the output as they change, until the job has finished. Any node can continue. */
  watch(options: WatchOptions = {}): AsyncGenerator<JobUpdate<Result>, void, undefined> {
    return updatesOf(this.#ferry.sender, this.id, options);
  }

  /** Cancels the job, even if it is running, and the rest of its workflow. Returns false if it has finished. */
  async cancel(): Promise<boolean> {
    const task = await documentOf(this.#ferry.sender, this.id);
    if (isFinished(task)) return false;
    return this.#write("DELETE", task.workflow ? pathOf("workflows", task.workflow) : pathOf("tasks", task.id));
  }

  /**
   * Runs the job again if it is dead, or else the dead steps of its workflow. Returns false if nothing was dead.
   *
   * With `fromStep`, that durable step and all later ones run again. `occurrence` counts the uses of its name from 0.
   * Throws `RequestRejected` if the job needs `records`, or does not allow that choice.
   */
  async retry(options?: {
    records?: RetryOptions["records"];
    fromStep?: string | undefined;
    occurrence?: number | undefined;
  }): Promise<boolean> {
    const { fromStep, occurrence, records } = options ?? {};
    const body = encode({ records, ...(fromStep != null && { from: fromStep, occurrence }) });
    const { id, state, workflow } = await documentOf(this.#ferry.sender, this.id);
    let wasDead = false;
    for (const dead of state !== "dead" && workflow ? await deadSteps(this.#ferry.sender, workflow) : [id]) {
      if (await this.#write("POST", pathOf("tasks", dead, "retry"), body)) wasDead = true;
    }
    return wasDead;
  }

  /** Deletes the job with its result, which frees a `unique` key without a time. Returns false if it is running. */
  async delete(): Promise<boolean> {
    const { id } = await documentOf(this.#ferry.sender, this.id);
    return this.#write("POST", pathOf("tasks", id, "delete"));
  }

  /** Changes the priority or the time of a waiting job. Returns false if it is running or has finished. */
  async change(changes: Pick<Options, "priority" | "delay" | "runAt">): Promise<boolean> {
    checkNames(changes, ["priority", "delay", "runAt"]);
    const { id } = await documentOf(this.#ferry.sender, this.id);
    return this.#write("PATCH", pathOf("tasks", id), encode(taskFields(changes)));
  }

  /** Sends a signal to a `wait` of the job, which may begin later. Returns false if the job has ended and is not dead. */
  async signal(name: string, value?: unknown, options?: Pick<Options, "idempotencyKey">): Promise<boolean> {
    return sendSignal(this.#ferry, pathOf("tasks", this.id, "signals"), { name }, value, options);
  }

  /** Returns false if the state of the task does not allow a write. */
  async #write(method: Method, path: string, body?: string): Promise<boolean> {
    try {
      await this.#ferry.sender.send({ method, path, body });
      return true;
    } catch (error) {
      if (hasCode(error, "wrong_state") && (error as RequestRejected).problem.field !== "records") return false;
      throw error;
    }
  }
}

/** An enqueued group. */
export class GroupJob<out Results extends unknown[]> {
  /** The id of its workflow. */
  readonly id: string;
  /** A job for each step of the group. */
  readonly jobs: readonly Job<Results[number]>[];
  readonly #ferry: Application;

  /** @internal */
  constructor(ferry: Application, id: string, tasks: readonly string[]) {
    this.id = id;
    this.jobs = tasks.map((task) => new Job(ferry, task));
    this.#ferry = ferry;
  }

  /** Waits until no step can run, and returns the results in order. Throws for the first job without a result. */
  async result(options: WaitOptions = {}): Promise<Results> {
    await new Wait(this.#ferry.sender, options).forWorkflow(this.id);
    const wanted = new Set(this.jobs.map((job) => job.id));
    const found = await resultsOf(
      this.#ferry.sender,
      pathOf("workflows", this.id, "results"),
      wanted,
      (item) => item.id,
    );
    const results: unknown[] = [];
    for (const job of this.jobs) results.push(found.has(job.id) ? found.get(job.id) : await job.result(options));
    return results as Results;
  }
}

/** @internal */
export async function sendSignal(
  ferry: Application,
  path: string,
  fields: Api["SignalRequest"],
  value: unknown,
  options: Pick<Options, "idempotencyKey"> | undefined,
): Promise<boolean> {
  const key = options?.idempotencyKey;
  taskFields({ idempotencyKey: key });
  const body =
    value === undefined ? encode(fields) : withField(encode(fields), "value", encode(value, ferry.valueBytesMax));
  try {
    await ferry.sender.send({ method: "POST", path, body, key, expects: "state" });
    return true;
  } catch (error) {
    if (!(error instanceof RequestRejected)) throw error;
    const isUnknown = hasCode(error, "task_not_found", "queue_not_found");
    if (hasCode(error, "wrong_state") || (isUnknown && fields.unique)) return false;
    throw isUnknown ? new JobNotFound(error.problem) : error;
  }
}
