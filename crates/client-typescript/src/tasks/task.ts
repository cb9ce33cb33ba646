/** A declared function, which producers enqueue and workers run. */

import type { Ferry } from "../ferry.js";
import { encode } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";
import { Job } from "./job.js";
import { merged, type Options, type Overrides, taskFields } from "./options.js";
import type { Schema } from "./schema.js";
import { Step } from "./steps.js";

/** The running attempt. */
export interface Context {
  /** The id of the job, which is the same in all attempts. */
  readonly id: string;
  /** The name of the task. */
  readonly name: string;
  readonly queue: string;
  /** The number of this attempt, counted from 1. */
  readonly attempt: number;
  /** True if the job is dead when this attempt fails. */
  readonly isLastAttempt: boolean;
  /** The fencing token: every later attempt, at any job, has a larger one. */
  readonly token: number;
  readonly labels: Readonly<Api["Labels"]>;
  /** The time of the firing, if a schedule has enqueued the job. */
  readonly scheduledFor: Date | undefined;
  /** Aborted once the function should stop. Its `reason` is an `Interrupted`. */
  readonly signal: AbortSignal;
  /** Reports the progress: any JSON value of up to 1 KiB. `job.status()` has it within about a second. */
  readonly progress: (progress: unknown) => void;
  /** Adds a line to the log of the job. The last 100 lines are kept. */
  readonly log: (line: string) => void;
}

export type Definition<Input, Result> = Options & {
  /** The name by which workers find the task: the `type` of its jobs. */
  name: string;
  /** The function. Leave it out if another program runs the task. */
  run?: (input: Input, task: Context) => Result;
  /** For a function in Python with several parameters: passes the items or fields of the input as its arguments. */
  spread?: boolean;
};

/** @internal The parts of a definition that options cannot change. */
export interface Declaration {
  name: string;
  input: Schema | undefined;
  run: ((input: unknown, task: Context) => unknown) | undefined;
  spread: boolean;
}

/** A task of any type. */
export type AnyTask = Task<never, unknown>;

/** `ferry.task` declares a task. */
export class Task<in Input, out Result> {
  readonly name: string;
  readonly queue: string;
  /** @internal */
  readonly ferry: Ferry;
  /** @internal */
  readonly declaration: Declaration;
  /** @internal */
  readonly settings: Options;
  /** @internal The JSON of a new task without its payload. */
  readonly fields: string;

  /** @internal */
  constructor(ferry: Ferry, declaration: Declaration, settings: Options) {
    this.name = declaration.name;
    this.queue = settings.queue ?? ferry.queue;
    this.ferry = ferry;
    this.declaration = declaration;
    this.settings = settings;
    this.fields = encode({ type: this.name, ...taskFields(settings) });
  }

  /** Enqueues a job. Once the promise is fulfilled, the job is on disk on a majority of nodes. */
  async enqueue(input: Input, options?: Options | Overrides): Promise<Job<Result>> {
    return this.step(input, options).enqueue();
  }

  /** Enqueues a job for each input, in order. See `ferry.enqueueMany`. */
  async enqueueMany(inputs: Iterable<Input>, options?: Options | Overrides): Promise<Job<Result>[]> {
    const { idempotencyKey, ...others } = options ?? {};
    const task = this.options(others);
    return this.ferry.enqueueMany(
      Array.from(inputs, (input) => task.step(input)),
      { idempotencyKey: idempotencyKey ?? undefined },
    );
  }

  /** Returns a call without enqueueing it: for a workflow, a bulk enqueue or a schedule. */
  step(input: Input, options?: Options | Overrides): Step<Result> {
    return Step.of(options === undefined ? this : this.options(options), input);
  }

  /** Returns this task with other options, for the calls that are made through the copy. */
  options(options: Options | Overrides): Task<Input, Result> {
    return new Task(this.ferry, this.declaration, merged(this.settings, options));
  }

  /** Returns the job with an id, like `ferry.job`, but with the type of this task's result. */
  job(id: string): Job<Result> {
    return new Job(this.ferry, id);
  }
}
