/** The durable steps as a function sees them. */

import type { Duration } from "../time.js";
import type { Retry } from "./options.js";
import type { Group, Step } from "./steps.js";
import type { Failure, JobContext } from "./task.js";

/** A message from `job.signal`. It has nothing to do with `task.signal`, which asks a function to stop. */
export interface Signal<Value = unknown> {
  readonly name: string;
  readonly value: Value;
}

export interface Run {
  /** The same each time that this step runs. Pass it to services that accept an idempotency key. */
  readonly key: string;
}

export interface RunOptions {
  /** Gives the step its own tries, by default 5. They have one key, and use no attempts of the job. */
  retry?: Retry | undefined;
}

export interface MapOptions<Item> {
  /** Identifies an item in all passes. Default: the item if it is a string or an integer, else a digest of its JSON. */
  key?: ((item: Item) => string | number | bigint) | undefined;
  /** The number of branches that run or wait at a time. Default: all. */
  limit?: number | undefined;
}

export interface RecordedRun {
  readonly name: string;
  /** The number of earlier runs with this name. */
  readonly occurrence: number;
  readonly value: unknown;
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
  readonly run: <Result>(name: string, work: (run: Run) => Result) => Promise<Awaited<Result>>;
  /** Starts one task or a group as children, waits for all, and returns their results. Throws `ChildFailed`. */
  readonly call: {
    <Result>(name: string, child: Step<Result>): Promise<Result>;
    <Results extends unknown[]>(name: string, children: Group<Results>): Promise<Results>;
    /** Only counts the children, so that there can be millions. Does not throw when they fail. */
    (name: string, children: Group<unknown[]>, options: { results: false }): Promise<Sums>;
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

/** The context that the function of a task gets. A test can implement the smaller `DurableContext`. */
export interface TaskContext extends DurableContext {
  /**
   * Adds to the output of the job: any JSON value of up to 64 KiB. `job.watch()` yields it.
   *
   * A replay does not repeat it.
   */
  readonly emit: (chunk: unknown) => void;
  readonly run: <Result>(name: string, work: (run: Run) => Result, options?: RunOptions) => Promise<Awaited<Result>>;
  /** Runs a branch with its own steps for each item. After all have ended, returns their results or throws the first error. */
  readonly map: <Item, Result>(
    name: string,
    items: Iterable<Item>,
    work: (item: Item, branch: TaskContext) => Result,
    options?: MapOptions<Item>,
  ) => Promise<Awaited<Result>[]>;
  /** Records the time. */
  readonly now: (name?: string) => Promise<Date>;
  /** Records a random UUID. */
  readonly uuid: (name?: string) => Promise<string>;
  /** Runs the job again with a new input and without records. It keeps its id, its unique key and its unused signals. */
  readonly startOver: (input?: unknown) => Promise<never>;
  /** True when a loop should call `startOver` to drop its records. */
  readonly shouldStartOver: boolean;
}

/** The numbers of children whose first ending was a success, and of the others. */
export interface Sums {
  readonly succeeded: number;
  readonly failed: number;
}

/** The context of `onFailure` and `onCancel`. */
export interface HandlerContext extends TaskContext {
  readonly failure: Failure;
  /** Returns the results that the runs of the failed or cancelled job have recorded, in order. */
  readonly recordedRuns: () => Promise<RecordedRun[]>;
}
