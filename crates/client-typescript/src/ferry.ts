/** The tasks, queues and schedules of an application. */

import { inspect } from "node:util";
import { hasCode } from "./errors.js";
import { type Handler, handlerOf } from "./serve/handler.js";
import { Receiver, type ServeOptions } from "./serve/receiver.js";
import { runAlone } from "./tasks/batch.js";
import { checkInteger, checkValues, SLOTS_MAX, warnOfValues } from "./tasks/checks.js";
import type { TaskContext } from "./tasks/context.js";
import { type Declarations, listSchedules, read, Schedule } from "./tasks/declarations.js";
import { type AnyDefinition, refuseGenerator, split } from "./tasks/definitions.js";
import type { Hook } from "./tasks/hooks.js";
import { Job } from "./tasks/job.js";
import { type JobFilter, Jobs } from "./tasks/jobs.js";
import {
  checkNames,
  merged,
  type Options,
  type QueueOptions,
  queueFields,
  type ScheduleOptions,
  taskFields,
} from "./tasks/options.js";
import { enqueueMany, safeName } from "./tasks/producer.js";
import type { Schema } from "./tasks/schema.js";
import { checkedSteps, type Step } from "./tasks/steps.js";
import {
  type AnyTask,
  type BatchDefinition,
  type Definition,
  type DefinitionFor,
  type EndHandler,
  Task,
} from "./tasks/task.js";
import { milliseconds } from "./time.js";
import { Cluster, type ConnectionOptions } from "./transport/cluster.js";
import { Codec, type CodecOptions } from "./transport/codec.js";
import { encode, STORED_BYTES_MAX, VALUE_BYTES_MAX } from "./transport/json.js";
import type { Api } from "./transport/openapi.js";
import { type Method, pathOf, type Sender } from "./transport/request.js";
import { Declaration } from "./worker/declaration.js";
import { Journal } from "./worker/journal.js";
import type { DeclareOptions, WorkerOptions } from "./worker/options.js";
import { Worker } from "./worker/worker.js";

export interface FerryOptions extends ConnectionOptions, CodecOptions {
  /** The queue of tasks that name no other. Default: `default`. */
  queue?: string | undefined;
  /** Options of all tasks. */
  defaults?: Options | undefined;
  /** Tells the application apart from others with the same queue. By default, its tasks do. */
  name?: string | undefined;
}

const NO_JOBS: Api["StateCounts"] = {
  scheduled: 0,
  blocked: 0,
  ready: 0,
  leased: 0,
  retrying: 0,
  succeeded: 0,
  dead: 0,
  cancelled: 0,
  expired: 0,
};

type ItemOf<Outcomes> = Outcomes extends readonly (infer Item)[] ? ValueOf<Awaited<Item>> : undefined;
type ValueOf<Item> =
  Item extends PromiseFulfilledResult<infer Value> ? Value : Exclude<Item, Error | PromiseRejectedResult>;
type ResultOf<Each> = Each extends Step<infer Result> ? Result : never;

/** Declares the tasks that producers enqueue and workers run. It connects at first use, and needs no closing. */
export class Ferry {
  readonly queue: string;
  /** @internal */
  readonly tasks: Map<string, AnyTask> = new Map();
  /** @internal */
  readonly hooks: Hook[] = [];
  /** @internal */
  readonly declarations: Declarations;
  /** @internal */
  readonly connection: ConnectionOptions;
  /** @internal Replaces the cluster in a test. */
  replacement: Sender | undefined;
  /** @internal */
  readonly defaults: Options;
  /** @internal */
  readonly valueBytesMax: number;
  readonly #codecOptions: CodecOptions;
  #codec: Codec | undefined;
  #cluster: Cluster | undefined;

  constructor(options: FerryOptions = {}) {
    checkNames(options, "queue defaults servers apiKey authority timeout name sealingKeys store prefix".split(" "));
    const { queue = "default", defaults = {}, name = "", sealingKeys, store, prefix, ...connection } = options;
    this.queue = queue;
    this.declarations = { home: queue, queues: new Map(), schedules: new Map(), name };
    this.defaults = merged({}, defaults);
    this.connection = connection;
    this.valueBytesMax = store ? STORED_BYTES_MAX : VALUE_BYTES_MAX;
    this.#codecOptions = { sealingKeys, store, prefix };
  }

  /** @internal The environment is read at first use, so an application can change it before. */
  get cluster(): Cluster {
    this.#cluster ??= new Cluster(this.connection, this.codec);
    return this.#cluster;
  }

  /** @internal */
  get codec(): Codec {
    this.#codec ??= new Codec(this.#codecOptions);
    return this.#codec;
  }

  /** @internal */
  get sender(): Sender {
    return this.replacement ?? this.cluster;
  }

  /** Declares a task whose input is checked by a schema, when it is enqueued and before it runs. */
  task<Input, Parsed, Result = unknown>(
    definition: { input: Schema<Input, Parsed> } & DefinitionFor<TaskContext, NoInfer<Parsed>, Result>,
  ): Task<Input, Awaited<Result>>;
  /** Declares a task whose input is not checked. */
  task<Input = void, Result = unknown>(
    definition: { input?: undefined } & DefinitionFor<TaskContext, Input, Result>,
  ): Task<Input, Awaited<Result>>;
  task(definition: AnyDefinition): AnyTask {
    const [declaration, options] = split(definition);
    if (this.tasks.has(declaration.name)) throw new TypeError(`there is a task named ${declaration.name} already`);
    const task = new Task(this, declaration, merged(this.defaults, options));
    warnOfValues(`the task ${task.name}`, task.settings);
    this.tasks.set(task.name, task);
    return task;
  }

  /** Declares a task whose function takes the inputs of many jobs at once. */
  batch<Input, Parsed, Result>(
    definition: { input: Schema<Input, Parsed> } & BatchDefinition<NoInfer<Parsed>, Result>,
  ): Task<Input, ItemOf<Awaited<Result>>>;
  batch<Input, Result>(
    definition: { input?: undefined } & BatchDefinition<Input, Result>,
  ): Task<Input, ItemOf<Awaited<Result>>>;
  batch({
    size,
    wait = "1s",
    run,
    ...others
  }: { input?: Schema | undefined } & BatchDefinition<unknown, unknown>): AnyTask {
    checkInteger("size", size, 1, SLOTS_MAX);
    checkValues({ wait });
    if (typeof run !== "function") throw new TypeError(`run of ${others.name} must be a function, not ${inspect(run)}`);
    refuseGenerator(`run of ${others.name}`, run);
    const batch = { size, waitMs: milliseconds(wait, "wait"), run };
    const task = this.task<unknown>({
      ...(others as Definition<unknown, unknown>),
      run: (input, job) => runAlone(batch, input, job),
    });
    task.declaration.batch = batch;
    return task;
  }

  /** Gives a declared task its functions, for example methods of a service. Workers that exist keep their tasks. */
  implement<Input, Result, Parsed = Input>(
    task: Task<Input, Result>,
    functions: {
      run: (input: Parsed, task: TaskContext) => unknown;
      onFailure?: EndHandler<Parsed>;
      onCancel?: EndHandler<Parsed>;
      undo?: EndHandler<Parsed>;
    },
  ): void {
    checkNames(functions, ["run", "onFailure", "onCancel", "undo"]);
    const { declaration } = task;
    if (declaration.batch) throw new TypeError(`${task.name} takes batches, and has its function`);
    if (typeof functions.run !== "function")
      throw new TypeError(`run of ${task.name} must be a function, not ${inspect(functions.run)}`);
    for (const option of ["onFailure", "onCancel", "undo"] as const)
      if (Boolean(functions[option]) !== Boolean(declaration[option]))
        throw new TypeError(
          `${task.name} needs both ${option}: true where it is declared and the function here, or neither`,
        );
    const [{ run, onFailure, onCancel, undo }] = split({
      name: task.name,
      spread: declaration.spread,
      ...functions,
    } as AnyDefinition);
    Object.assign(declaration, { run, onFailure, onCancel, undo });
  }

  /** Returns the task with a name. If another program declares it, nothing is checked. */
  named(name: string): Task<unknown, unknown> {
    return (this.tasks.get(name) as Task<unknown, unknown>) ?? new Task(this, split({ name })[0], this.defaults);
  }

  /** Selects jobs, to list or change them. */
  jobs(...filter: [] | [filter: JobFilter]): Jobs {
    return new Jobs(this, filter.length === 0 ? {} : filter[0]);
  }

  /** Returns a worker for some tasks, by default for all that have a function. Its `run` starts it. */
  worker(tasks?: readonly AnyTask[], options: WorkerOptions = {}): Worker {
    return new Worker(this, tasks ?? this.#runnable(), options);
  }

  /** Returns a handler for the requests of `ferry push`. With `undefined`, it runs all tasks that have a function. */
  serve(tasks: readonly AnyTask[] | undefined, options: ServeOptions): Handler {
    return handlerOf(new Receiver(this, tasks ?? this.#runnable(), options));
  }

  /** Applies the declared queues and schedules now. Call it in each deploy; workers then need only `consume`. */
  async declare(options: DeclareOptions = {}): Promise<void> {
    checkNames(options, ["declare", "pruneSchedules", "preview", "logger"]);
    checkValues(options);
    for (const { step } of this.declarations.schedules.values()) await step.check();
    const tasks = this.#runnable();
    const queues = tasks.map((task) => task.queue);
    await new Declaration(this.sender, new Journal(options.logger), this.declarations, queues, tasks, {
      mode: options.preview ? "preview" : "deploy",
      force: options.declare === "always",
      prune: options.pruneSchedules !== false,
    }).send();
  }

  /** Runs each attempt inside a hook, for example to report errors. The first hook is the outermost. */
  around(hook: Hook): void {
    refuseGenerator("a hook", hook);
    this.hooks.push(hook);
  }

  /** Returns the job with an id, whichever process has enqueued it. */
  job<Result = unknown>(id: string): Job<Result> {
    return new Job(this, id);
  }

  /**
   * Enqueues steps in order, up to 1,000 with each request. All inputs are checked first.
   *
   * Each request enqueues all of its jobs or none. If a later one fails, throws `PartlyEnqueued`. A repetition with the
   * same `idempotencyKey`, or with the `key` of `OutcomeUnknown`, is safe.
   */
  async enqueueMany<Each extends Step<unknown>>(
    steps: Iterable<Each>,
    options: Pick<Options, "idempotencyKey"> = {},
  ): Promise<Job<ResultOf<Each>>[]> {
    const { idempotencyKey } = options;
    taskFields({ idempotencyKey });
    const enqueued = await enqueueMany(checkedSteps(steps), idempotencyKey);
    return enqueued.map(({ id, existed }) => new Job(this, id, existed));
  }

  /** Makes workers give a queue these settings when they start, and reset those that earlier code has set. */
  declareQueue(name: string, settings: QueueOptions): void {
    const fields = queueFields(settings);
    warnOfValues(`the queue ${name}`, settings);
    if (this.declarations.queues.has(name))
      throw new TypeError(`there is a declaration of the queue ${name} already: merge the two`);
    this.declarations.queues.set(name, fields);
  }

  /** Makes workers create a schedule when they start. It is named `QUEUE.NAME`, after the queue of the application. */
  schedule(name: string, step: Step<unknown>, options: ScheduleOptions): void {
    const fullName = safeName(`${this.queue}.${name}`);
    if (this.declarations.schedules.has(fullName)) throw new TypeError(`there is a schedule named ${fullName} already`);
    const schedule = new Schedule(step, options);
    warnOfValues(`the schedule ${name}`, options);
    this.declarations.schedules.set(fullName, schedule);
  }

  /** Creates or replaces a schedule now, with exactly this name. */
  async putSchedule(name: string, step: Step<unknown>, options: ScheduleOptions): Promise<void> {
    await new Schedule(step, options).put(this.sender, name);
  }

  /** Deletes a schedule. Returns false if there is none with this name. */
  async deleteSchedule(name: string): Promise<boolean> {
    try {
      await this.request("DELETE", pathOf("schedules", name));
      return true;
    } catch (error) {
      if (hasCode(error, "schedule_not_found")) return false;
      throw error;
    }
  }

  /** Returns all schedules that the API key may read, as the HTTP API describes them. */
  async schedules(): Promise<Api["ScheduleDocument"][]> {
    return listSchedules(this.sender);
  }

  /** Returns the number of jobs in each state. */
  async counts(queue: string = this.queue): Promise<Api["StateCounts"]> {
    try {
      return (await this.request<Api["QueueDocument"]>("GET", pathOf("queues", queue))).counts;
    } catch (error) {
      // The first job creates the queue.
      if (hasCode(error, "queue_not_found")) return { ...NO_JOBS };
      throw error;
    }
  }

  /** Keeps all workers from starting jobs of a queue. */
  async pause(queue: string = this.queue): Promise<void> {
    try {
      await this.request("POST", pathOf("queues", queue, "pause"));
    } catch (error) {
      if (!hasCode(error, "queue_not_found") || !this.#names(queue)) throw error;
      await this.request("PUT", `${pathOf("queues", queue)}?if_absent=true`, this.declarations.queues.get(queue) ?? {});
      await this.request("POST", pathOf("queues", queue, "pause"));
    }
  }

  async isPaused(queue: string = this.queue): Promise<boolean> {
    return (await read<Api["QueueDocument"]>(this.sender, pathOf("queues", queue)))?.paused ?? false;
  }

  async resume(queue: string = this.queue): Promise<void> {
    try {
      await this.request("POST", pathOf("queues", queue, "resume"));
    } catch (error) {
      if (!hasCode(error, "queue_not_found") || !this.#names(queue)) throw error;
    }
  }

  /** Sends any request of the HTTP API, with failover and an idempotency key. Returns the JSON of the response. */
  async request<Response = unknown>(method: Method, path: string, body?: unknown): Promise<Response> {
    if (!/^\/[!-~]*$/.test(path))
      throw new TypeError(`the path must be like /v1/queues, and URL-encoded, not ${inspect(path)}`);
    return this.sender.send({ method, path, body: body === undefined ? undefined : encode(body, Infinity) });
  }

  #runnable(): AnyTask[] {
    return [...this.tasks.values()].filter((task) => task.declaration.run);
  }

  #names(queue: string): boolean {
    return (
      queue === this.queue ||
      this.declarations.queues.has(queue) ||
      [...this.tasks.values()].some((task) => task.queue === queue)
    );
  }
}
