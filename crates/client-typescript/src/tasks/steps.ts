/** Calls that have not been enqueued yet, and the workflows that they form. */

import { inspect, types } from "node:util";
import { InvalidInput } from "../errors.js";
import { type Change, decode, encode, VALUE_BYTES_MAX, withField } from "../transport/json.js";
import { GroupJob, Job } from "./job.js";
import { checkNames } from "./options.js";
import { callOf, callWith, inputOf, payloadOf } from "./payload.js";
import { enqueue, submit } from "./producer.js";
import { type DatabaseClient, insert, type OutboxEntry, type OutboxOptions, type OutboxRow, rowOf } from "./relay.js";
import { validate } from "./schema.js";
import type { AnyTask, Task } from "./task.js";

export interface WorkflowOptions {
  /** The name in the dashboard. Default: that of the last task. */
  name?: string | undefined;
  /** A repeated enqueue with this key returns the first workflow. Default: that of the last step. */
  idempotencyKey?: string | undefined;
  /** A step that runs when the first step of the workflow dies or expires. */
  onFailure?: Step<unknown> | undefined;
}

/** The input of a step after another one: the result, or an array of the result and more values. */
type Piped<Result, More extends unknown[]> = More extends [] ? Result : [Result, ...More];

type Earlier = Step<unknown> | Group<unknown[]>;

/** A call of a task, with the steps that it waits for. Steps never change. One that is used twice runs once. */
export class Step<out Result> {
  /** @internal */
  readonly task: AnyTask;
  /** @internal The JSON of the payload, or a binary payload. */
  readonly payload: string | Buffer;
  /** @internal Its result becomes the first argument. */
  readonly source: Earlier | undefined;
  /** @internal All steps that this one waits for. */
  readonly dependencies: readonly Step<unknown>[];
  /** @internal The parts of the input that its schema must convert back. */
  readonly changes: readonly Change[];

  private constructor(
    task: AnyTask,
    payload: string | Buffer,
    changes: readonly Change[],
    source?: Earlier,
    dependencies: readonly Step<unknown>[] = [],
  ) {
    this.task = task;
    this.payload = payload;
    this.changes = changes;
    this.source = source;
    this.dependencies = dependencies;
  }

  /** @internal Copies the input, so that later changes to it have no effect. */
  static of<Result>(task: AnyTask, input: unknown): Step<Result> {
    const { input: schema, spread } = task.declaration;
    const changes: Change[] = [];
    const payload = encodeInput(task, () => {
      if (!types.isUint8Array(input)) return payloadOf(input, spread, task.ferry.valueBytesMax, schema && changes);
      if (input.length > VALUE_BYTES_MAX)
        throw new RangeError(`it has ${input.length} bytes, and the limit is ${VALUE_BYTES_MAX}`);
      return Buffer.from(input);
    });
    return new Step(task, payload, changes);
  }

  /** @internal */
  static piped<Result>(source: Earlier, task: AnyTask, more: unknown[]): Step<Result> {
    if (task?.declaration === undefined) {
      throw new TypeError(
        "pipe takes a task, as in pipe(resize); to wait for a step without its result, use later.after(earlier)",
      );
    }
    return new Step(
      task,
      encodeInput(task, () => callWith(task.ferry.valueBytesMax, encode(more, task.ferry.valueBytesMax))),
      [],
      source,
      membersOf(source),
    );
  }

  /** Returns a step that gets the result of this one as its input; with `more`, the array `[result, ...more]`. */
  pipe<Next, More extends unknown[] = []>(task: Task<NoInfer<Piped<Result, More>>, Next>, ...more: More): Step<Next> {
    return Step.piped(this, task, more);
  }

  /** Returns this step, but waiting for others, whose results it does not get. */
  after(...earlier: Earlier[]): Step<Result> {
    return new Step(this.task, this.payload, this.changes, this.source, [
      ...this.dependencies,
      ...earlier.flatMap(membersOf),
    ]);
  }

  /** Enqueues this step and those that it waits for, all or none. Returns the job of this step. */
  async enqueue(options?: WorkflowOptions): Promise<Job<Result>> {
    const { id, existed } =
      options === undefined && isAlone(this)
        ? await enqueue(this)
        : { id: (await submit([this], checkedOptions(options))).last[0] as string, existed: false };
    return new Job(this.task.ferry, id, existed);
  }

  /** Inserts this step and those that it waits for into the outbox, in the open transaction of `client`. Returns the id of the row. */
  async enqueueIn(client: DatabaseClient, { table, ...options }: OutboxOptions = {}): Promise<string> {
    return insert(client, table, entryOf(this, options));
  }

  /** Returns the columns that `enqueueIn` would insert, for other ways to reach the database. */
  async row(options: Omit<OutboxOptions, "table"> = {}): Promise<OutboxRow> {
    return rowOf(entryOf(this, options));
  }

  /** @internal Calls `validate` with the input as a worker will get it. The results of other steps are not known yet. */
  check(): unknown {
    const { name, input: schema, spread } = this.task.declaration;
    if (schema === undefined || this.source !== undefined) return;
    if (typeof this.payload !== "string") return validate(name, schema, this.payload);
    const call = callOf({ payload: decode(this.payload) });
    const input = spread ? (call.args.length > 0 ? call.args : call.kwargs) : inputOf(call);
    return validate(name, schema, input, this.changes);
  }

  /** @internal Returns the JSON of a new task. */
  encode(fields: string = this.task.fields, payload: string | Buffer = this.payload): string {
    if (typeof payload === "string") return withField(fields, "payload", payload);
    return withField(fields, "payload_base64", `"${payload.toString("base64")}"`);
  }
}

/** Steps that can run at the same time. `group` creates it. */
export class Group<out Results extends unknown[]> {
  /** @internal */
  readonly steps: readonly Step<unknown>[];

  /** @internal */
  constructor(steps: Iterable<Step<unknown>>) {
    this.steps = checkedSteps(steps);
  }

  /** Returns a step that gets the array of the results as its input; with `more`, the array `[results, ...more]`. */
  pipe<Next, More extends unknown[] = []>(task: Task<NoInfer<Piped<Results, More>>, Next>, ...more: More): Step<Next> {
    return Step.piped(this, task, more);
  }

  /** Enqueues the steps and those that they wait for, all or none, as a workflow. */
  async enqueue(options?: WorkflowOptions): Promise<GroupJob<Results>> {
    const { ferry } = firstOf(this).task;
    const { id, last } = await submit(this.steps, checkedOptions(options));
    return new GroupJob(ferry, id, last);
  }

  /** Inserts the workflow into the outbox, in the open transaction of `client`. Returns the id of the row. */
  async enqueueIn(client: DatabaseClient, { table, ...options }: OutboxOptions = {}): Promise<string> {
    return insert(client, table, entryOf(this, options));
  }

  /** Returns the columns that `enqueueIn` would insert, for other ways to reach the database. */
  async row(options: Omit<OutboxOptions, "table"> = {}): Promise<OutboxRow> {
    return rowOf(entryOf(this, options));
  }
}

/** Returns steps that can run at the same time. */
export function group<Results extends unknown[]>(
  steps: readonly [...{ [Position in keyof Results]: Step<Results[Position]> }],
): Group<Results> {
  return new Group(steps);
}

/** @internal */
export function checkedSteps(steps: Iterable<Step<unknown>>): Step<unknown>[] {
  const all = typeof steps?.[Symbol.iterator] === "function" ? [...steps] : [undefined];
  if (all.every((step) => step instanceof Step)) return all;
  const found = inspect(steps, { depth: 0, maxArrayLength: 3, breakLength: Infinity }).slice(0, 200);
  throw new TypeError(`expected an array of steps, such as [resize.step(image)], not ${found}`);
}

function isAlone(step: Step<unknown>): boolean {
  return step.source === undefined && step.dependencies.length === 0;
}

function firstOf(earlier: Earlier): Step<unknown> {
  const [first] = membersOf(earlier);
  if (first === undefined) throw new TypeError("an empty group cannot be enqueued without a step after it");
  return first;
}

function entryOf(last: Earlier, options: WorkflowOptions): OutboxEntry {
  const isWorkflow =
    !isAlone(firstOf(last)) || last instanceof Group || Object.values(options).some((value) => value !== undefined);
  return { last: membersOf(last), options: checkedOptions(options), isWorkflow };
}

function checkedOptions(options: WorkflowOptions = {}): WorkflowOptions {
  checkNames(options, ["name", "idempotencyKey", "onFailure"]);
  const { onFailure } = options;
  if (
    onFailure &&
    !(onFailure instanceof Step && !onFailure.dependencies.length && typeof onFailure.payload === "string")
  )
    throw new TypeError("onFailure must be one step with JSON as its input, such as undo.step(order)");
  return options;
}

function membersOf(earlier: Earlier): readonly Step<unknown>[] {
  return earlier instanceof Group ? earlier.steps : checkedSteps([earlier]);
}

function encodeInput<T>(task: AnyTask, encoded: () => T): T {
  try {
    return encoded();
  } catch (error) {
    throw new InvalidInput(task.name, error instanceof Error ? error.message : String(error));
  }
}
