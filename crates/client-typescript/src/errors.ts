/** The errors of this package. All errors of the cluster are subclasses of `FerryError`. */

import { type Duration, milliseconds } from "./time.js";
import type { Api } from "./transport/openapi.js";

/** Base class for errors that the cluster reports, and for failed connections to it. */
export class FerryError extends Error {}

/** The cluster has rejected the request, and nothing has changed. `code` gives the reason. */
export class RequestRejected extends FerryError {
  /** Newer nodes can send other codes. */
  readonly code: Api["ProblemCode"] | (string & {});
  readonly status: number;
  readonly problem: Partial<Api["Problem"]>;

  constructor(problem: Partial<Api["Problem"]>) {
    super(`${problem.code}: ${problem.detail}`);
    this.code = problem.code ?? "";
    this.status = problem.status ?? 0;
    this.problem = problem;
  }
}

/** No job has this id, or the job has finished and is no longer kept. */
export class JobNotFound extends RequestRejected {}

/** No node could handle the request within the timeout. Nothing was written. */
export class ClusterUnavailable extends FerryError {}

/** A write was sent, but its outcome was not reported. Repeat it with `key` as its `idempotencyKey`. */
export class OutcomeUnknown extends FerryError {
  readonly key: string;
  /** @internal */
  readonly reason: string;

  constructor(reason: string, key: string) {
    super(`${reason}; the write may have taken effect (idempotency key ${key})`);
    this.key = key;
    this.reason = reason;
  }
}

/** A bulk enqueue has failed after its first `count` jobs, for the reason in `cause`. */
export class PartlyEnqueued extends FerryError {
  readonly count: number;

  constructor(count: number, cause: Error) {
    super(`the first ${count} jobs were enqueued, then: ${cause.message}`, { cause });
    this.count = count;
  }
}

/** The job is dead or has expired. The message has the first line of its error. */
export class TaskFailed extends FerryError {
  readonly jobId: string;
  /** The error of the last attempt, with the stack trace from the worker. */
  readonly error: string;

  constructor(jobId: string, state: string, error = "") {
    super(`job ${jobId} is ${state}${error && `: ${error.split("\n", 1)[0]}`}`);
    this.jobId = jobId;
    this.error = error;
  }
}

/** The job was cancelled, so it has no result. */
export class TaskCancelled extends TaskFailed {
  constructor(jobId: string) {
    super(jobId, "cancelled");
  }
}

/** The job has not finished within the timeout of `result`. It goes on. */
export class ResultTimeout extends FerryError {}

/** This process lacks the key for a value, or its store is down. A job that meets this uses no attempt. */
export class ValueUnavailable extends FerryError {}

/** A sealed or stored value was changed or deleted. A job that meets this is dead. */
export class ValueDamaged extends FerryError {}

/** One reason why a value does not fit a schema. */
export interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The input does not fit the schema of its task, would not arrive equal, or is too large. */
export class InvalidInput extends TypeError {
  /** The issues that the schema has reported. */
  readonly issues: readonly Issue[];

  constructor(task: string, reason: string, issues: readonly Issue[] = []) {
    super(`the input of ${task} is invalid: ${reason}`);
    this.issues = issues;
  }
}

/** Throw this error, or a subclass, in a task that must not be retried. */
export class NonRetryableError extends Error {}

/** Throw this error in a task to run it again after a delay. The attempt does not count. */
export class Snooze extends Error {
  readonly delayMs: number;

  constructor(delay: Duration) {
    const delayMs = Math.max(milliseconds(delay, "the delay of Snooze"), 0);
    super(`run again in ${delayMs} ms`);
    this.delayMs = delayMs;
  }
}

/** Throw this error to fail an attempt, and to set the wait before the next. Its `cause` is stored as the error. */
export class RetryAfter extends Error {
  readonly delayMs: number;

  constructor(delay: Duration, options?: { cause?: unknown }) {
    const delayMs = Math.max(milliseconds(delay, "the delay of RetryAfter"), 0);
    super(`retry in ${delayMs} ms`, options);
    this.delayMs = delayMs;
  }
}

/** The function of a `run` has thrown. Decide by `type` and `reason`, because later passes have no `cause`. */
export class RunFailed extends Error {
  /** The name of the run. */
  readonly run: string;
  /** The name of the original error, such as `RangeError`. */
  readonly type: string;
  /** The message of the original error. */
  readonly reason: string;

  constructor(
    run: string,
    { type = "Error", message = "" }: { type?: string; message?: string },
    options?: { cause?: unknown },
  ) {
    super(`${run} has failed: ${type}: ${message}`, options);
    this.run = run;
    this.type = type;
    this.reason = message;
  }
}

/** A child of a `call` has ended without a result. */
export class ChildFailed extends Error {
  /** The name of the call. */
  readonly call: string;
  /** The place of the child in its group, from 0. */
  readonly position: number;
  /** Missing if an import has brought the parent from another cluster. */
  readonly jobId: string | undefined;
  readonly state: Api["TaskState"] | "deleted";
  /** The error of its last attempt. */
  readonly error: string;
  /** The results of the children that have succeeded, by their places. */
  readonly results?: ReadonlyMap<number, unknown> | undefined;

  constructor(
    call: string,
    { position, jobId, state, error }: Pick<ChildFailed, "position" | "jobId" | "state" | "error">,
    results?: ReadonlyMap<number, unknown>,
  ) {
    super(`child ${jobId ?? position} of ${call} is ${state}${error && `: ${error.split("\n", 1)[0]}`}`);
    this.call = call;
    this.position = position;
    this.jobId = jobId;
    this.state = state;
    this.results = results;
    this.error = error;
  }
}

/** The `reason` of `task.signal`. */
export class Interrupted extends Error {
  readonly code: "cancelled" | "time_limit" | "lease_lost" | "stopping";

  constructor(code: Interrupted["code"], message: string) {
    super(message);
    this.code = code;
  }
}

// Stack traces take the name from the prototype, and a bundler may rename the classes.
for (const [name, kind] of Object.entries({
  FerryError,
  RequestRejected,
  JobNotFound,
  ClusterUnavailable,
  OutcomeUnknown,
  PartlyEnqueued,
  TaskFailed,
  TaskCancelled,
  ResultTimeout,
  ValueUnavailable,
  ValueDamaged,
  InvalidInput,
  NonRetryableError,
  Snooze,
  Interrupted,
  RetryAfter,
  RunFailed,
  ChildFailed,
})) {
  Object.defineProperty(kind.prototype, "name", { value: name, writable: true, configurable: true });
  // An application can contain several copies of this package.
  const mark = Symbol.for(`ferry-queue.${name}`);
  Object.defineProperty(kind.prototype, mark, { value: true });
  Object.defineProperty(kind, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      return this === kind ? mark in Object(value) : Function.prototype[Symbol.hasInstance].call(this, value);
    },
  });
}

/** @internal Returns true for a rejection with one of the codes. */
export function hasCode(error: unknown, ...codes: Api["ProblemCode"][]): boolean {
  return error instanceof RequestRejected && codes.some((code) => code === error.code);
}
