/** The requests that enqueue steps. */

import { isDeepStrictEqual } from "node:util";
import { OutcomeUnknown, PartlyEnqueued } from "../errors.js";
import { BODY_BYTES_MAX } from "../transport/codec.js";
import { encode, VALUE_BYTES_MAX, withField } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";
import { ID_ONLY, newKey, pathOf, type Request, runningLeases } from "../transport/request.js";

import type { Step, WorkflowOptions } from "./steps.js";
import type { AnyTask } from "./task.js";
import { sending } from "./tracing.js";

type AnyStep = Step<unknown>;
/** Steps for one request, each with its JSON. */
type Batch = { task: AnyTask; item: string }[];

// Limits of a request with many tasks.
const BATCH_TASKS_MAX = 1_000;
const BATCH_BYTES_MAX = 2 << 20;
export const NAME_LENGTH_MAX = 80;

/** Enqueues a step that waits for no other. */
export async function enqueue(step: AnyStep): Promise<Api["EnqueuedTask"]> {
  await step.check();
  const { queue, settings } = step.task;
  return post(step.task, 0, {
    path: pathOf("queues", queue, "tasks"),
    body: step.encode(),
    key: settings.idempotencyKey ?? undefined,
    expects: "id",
    lease: runningLeases([settings.unique]),
  });
}

/** Enqueues steps that wait for no others, in order. A repetition with the same key adds none twice. */
export async function enqueueMany(steps: readonly AnyStep[], key: string = newKey()): Promise<Api["EnqueuedTask"][]> {
  for (const step of steps) {
    if (step.source || step.dependencies.length > 0 || step.task.settings.idempotencyKey) {
      throw new TypeError(`a step of ${step.task.name} is a workflow or has an idempotencyKey: call its enqueue()`);
    }
    await step.check();
  }
  const enqueued: Api["EnqueuedTask"][] = [];
  for (const batch of batchesOf(steps)) {
    try {
      enqueued.push(...(await enqueueBatch(batch, `${key}/${enqueued.length}`)));
    } catch (failure) {
      const error = failure instanceof OutcomeUnknown ? new OutcomeUnknown(failure.reason, key) : failure;
      throw enqueued.length > 0 ? new PartlyEnqueued(enqueued.length, error as Error) : error;
    }
  }
  return enqueued;
}

/** Submits steps and all that they wait for. Returns the id of the workflow, and those of the tasks of `last`. */
export async function submit(
  last: readonly AnyStep[],
  options: WorkflowOptions,
): Promise<{ id: string; last: string[] }> {
  const { task } = last.at(-1) as AnyStep;
  const { idempotencyKey } =
    options.idempotencyKey == null ? task.settings : task.options({ idempotencyKey: options.idempotencyKey }).settings;
  const positions = positionsOf(last);
  for (const step of [...positions.keys(), options.onFailure]) await step?.check();
  const body = encodeWorkflow(task, positions, options, (each) => each.newTask());
  const { id, tasks } = await post<Api["SubmittedWorkflow"]>(task, positions.size, {
    path: pathOf("workflows"),
    body,
    key: idempotencyKey ?? undefined,
    expects: "tasks",
    lease: runningLeases(Array.from(positions.keys(), (step) => step.task.settings.unique)),
  });
  return { id, last: last.map((step) => tasks[positions.get(step) as number]?.id as string) };
}

/** Returns the JSON of a workflow that ends with `task`. */
export function encodeWorkflow(
  task: AnyTask,
  positions: ReadonlyMap<AnyStep, number>,
  options: WorkflowOptions,
  fieldsOf: (task: AnyTask) => Api["NewTask"],
): string {
  const steps = [...positions.keys()];
  const keys = [task.settings.idempotencyKey, options.idempotencyKey];
  for (const { name, settings } of steps.map((step) => step.task))
    if (settings.idempotencyKey != null && !keys.includes(settings.idempotencyKey))
      throw new TypeError(`a workflow cannot keep the idempotencyKey of ${name}; pass one key to its enqueue()`);
  const items = steps.map((step) => encodeInWorkflow(step, fieldsOf(step.task), positions));
  const { onFailure } = options;
  if (onFailure) checkFailureHandler(onFailure.task, steps);
  const on_failure = onFailure && { type: onFailure.task.name, payload_json: onFailure.payload };
  const head = { name: options.name ?? task.name, keep_results: true, wait_for_retry: true, on_failure };
  const body = withField(encode(head, task.ferry.valueBytesMax), "tasks", `[${items.join(",")}]`);
  const bytes = Buffer.byteLength(body);
  // A node would close the connection, which leaves the outcome unknown. With a store, the codec checks the rest.
  if (bytes > BODY_BYTES_MAX && task.ferry.valueBytesMax === VALUE_BYTES_MAX)
    throw new RangeError(`the workflow has ${bytes} bytes as JSON, and the limit is ${BODY_BYTES_MAX}`);
  return body;
}

/** Returns a name with only the characters that the cluster allows in names. */
export function safeName(name: string): string {
  return name.replace(/[^\w.-]/g, "_").slice(0, NAME_LENGTH_MAX);
}

/** The cluster stores only the name and the input of the handler, and runs it in the queue of the step that fails. */
function checkFailureHandler({ name, queue, settings, declaration, ferry }: AnyTask, steps: AnyStep[]): void {
  const { onFailure, onCancel, undo } = declaration;
  const own = Object.entries(settings)
    .filter(([option, value]) => value != null && !isDeepStrictEqual(value, Reflect.get(ferry.defaults, option)))
    .map(([option]) => option);
  const isInQueue = (step: AnyStep): boolean => step.task.queue === queue;
  if (!(own.includes("queue") ? steps.every(isInQueue) : steps.some(isInQueue)))
    throw new TypeError(`onFailure cannot keep the queue of ${name}; give it the queue of all steps, where it runs`);
  const lost = own.find((option) => option !== "queue");
  if (lost) throw new TypeError(`onFailure cannot keep the ${lost} of ${name}; set ${lost}: null in its step`);
  if (onFailure || onCancel || undo)
    throw new TypeError(`onFailure cannot keep the handlers of ${name}; use a task without handlers`);
}

function post<T>(task: AnyTask, count: number, request: Omit<Request, "method">): Promise<T> {
  const { path, body, key, expects, lease } = request;
  return sending(task.name, task.queue, count, (traceparent) =>
    task.ferry.sender.send<T>({ method: "POST", path, body, key, expects, lease, prefer: ID_ONLY, traceparent }),
  );
}

/** Sends an enqueue, or else a transaction, which allows several queues and equal unique keys. */
async function enqueueBatch(batch: Batch, key: string): Promise<Api["EnqueuedTask"][]> {
  const first = batch[0]?.task as AnyTask;
  const uniques = batch.flatMap(({ task }) => task.settings.unique ?? []);
  // The cluster must not send back a job whose earlier batches it has accepted.
  const lease = runningLeases(uniques, true);
  if (batch.every(({ task }) => task.queue === first.queue) && new Set(uniques).size === uniques.length) {
    const body = `{"tasks":[${batch.map(({ item }) => item)}]}`;
    const request = { path: pathOf("queues", first.queue, "tasks"), body, key, expects: "tasks" };
    return (await post<Api["EnqueuedTasks"]>(first, batch.length, { ...request, lease })).tasks;
  }
  const operations = batch.map(({ task, item }) => `{"enqueue":${withField(item, "queue", encode(task.queue))}}`);
  const request = { path: pathOf("transactions"), body: `{"operations":[${operations}]}`, key, expects: "results" };
  return (await post<{ results: Api["EnqueuedTask"][] }>(first, batch.length, { ...request, lease })).results;
}

/** Yields runs of steps of one application that fit into one request. */
export function* batchesOf(steps: readonly AnyStep[]): Generator<Batch> {
  let batch: Batch = [];
  let total = 0;
  for (const step of steps) {
    const item = step.encode();
    const bytes = Buffer.byteLength(item);
    const isFull = batch.length === BATCH_TASKS_MAX || total + bytes > BATCH_BYTES_MAX;
    if (batch[0] && (isFull || batch[0].task.ferry !== step.task.ferry)) {
      yield batch;
      batch = [];
      total = 0;
    }
    batch.push({ task: step.task, item });
    total += bytes;
  }
  if (batch.length > 0) yield batch;
}

/** Numbers the steps of a workflow, each after those that it waits for. A chain can be too long for recursion. */
export function positionsOf(last: readonly AnyStep[]): Map<AnyStep, number> {
  const positions = new Map<AnyStep, number>();
  const todo = last.toReversed().map((step) => ({ step, isReady: false }));
  for (let next = todo.pop(); next; next = todo.pop()) {
    if (positions.has(next.step)) continue;
    if (next.isReady) {
      positions.set(next.step, positions.size);
    } else {
      todo.push({ step: next.step, isReady: true });
      for (const step of next.step.dependencies.toReversed()) todo.push({ step, isReady: false });
    }
  }
  return positions;
}

function encodeInWorkflow(step: AnyStep, own: Api["NewTask"], positions: ReadonlyMap<AnyStep, number>): string {
  const { task, source } = step;
  // Workers read the position of a result from its `ref`.
  const refOf = (each: AnyStep): string => safeName(`${positions.get(each)}-${each.task.name}`);
  const depends_on = [...new Set([...(own.depends_on ?? []), ...step.dependencies.map(refOf)])];
  const fields: Api["WorkflowTask"] = { ...own, ref: refOf(step), queue: task.queue, depends_on };
  if (source === undefined) return step.encode(encode(fields));
  const payload =
    "steps" in source
      ? withField(step.payload as string, "inputs", `[${source.steps.map((each) => positions.get(each))}]`)
      : withField(step.payload as string, "input", `${positions.get(source)}`);
  return step.encode(encode(fields), payload);
}
