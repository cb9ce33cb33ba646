/** The durable steps as a function sees them. */

import type { Duration } from "../time.js";
import type { Stored } from "./schema.js";
import type { Group, Step } from "./steps.js";
import type { JobContext } from "./task.js";

/** A message from `job.signal`. It has nothing to do with `task.signal`, which asks a function to stop. */
export interface Signal<Value = unknown> {
  readonly name: string;
  readonly value: Value;
}

export interface Run {
  /** The same each time that this step runs. Pass it to services that accept an idempotency key. */
  readonly key: string;
}

export interface SignalOptions {
  timeout?: Duration | undefined;
  /** The name of the step. Default: that of the first signal. */
  name?: string | undefined;
}

/**
 * The running attempt, with steps whose results outlast it.
 *
 * The promise of a step that has to wait never settles. The job frees its slot, and later starts from the top.
 */
export interface DurableContext extends JobContext {
  /** Calls a function and records its result, or returns the record. Throws `RunFailed`. */
  readonly run: <Result>(name: string, work: (run: Run) => Result) => Promise<Stored<Awaited<Result>>>;
  /** Starts one task or a group as children, waits for all, and returns their results. Throws `ChildFailed`. */
  readonly call: {
    <Result>(name: string, child: Step<Result>): Promise<Result>;
    <Results extends unknown[]>(name: string, children: Group<Results>): Promise<Results>;
  };
  /** Returns the oldest unused signal with one of the names, or `undefined` after the timeout. */
  readonly wait: {
    <Value = unknown>(
      signals: string | readonly string[],
      options?: SignalOptions & { timeout?: undefined },
    ): Promise<Signal<Value>>;
    <Value = unknown>(signals: string | readonly string[], options: SignalOptions): Promise<Signal<Value> | undefined>;
  };
  /** Continues after a time. */
  readonly sleep: (name: string, duration: Duration) => Promise<void>;
}
