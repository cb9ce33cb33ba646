/** An attempt at a task, and the call of its function. */

import * as durable from "../durable/methods.js";
import { Pass } from "../durable/pass.js";
import { type Interrupted, NonRetryableError, RequestRejected } from "../errors.js";
import type { Collector } from "../tasks/batch.js";
import type { DurableContext } from "../tasks/context.js";
import { around } from "../tasks/hooks.js";
import { type Outcome, ofError, ofRefusal, ofResult, RELEASED } from "../tasks/outcome.js";
import { type Call, callOf, copyOf, inputOf } from "../tasks/payload.js";
import { documentOf, resultsOf } from "../tasks/results.js";
import { validate } from "../tasks/schema.js";
import type { Declaration, Failure } from "../tasks/task.js";
import { processing } from "../tasks/tracing.js";
import { encode, withField } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";
import { pathOf } from "../transport/request.js";
import type { Host } from "./host.js";
import type { Lease } from "./lease.js";

export type LeasedTask = Api["TaskDocument"] & { lease: Api["LeaseDocument"] };

const ATTEMPTS_DEFAULT = 25;
const PROGRESS_BYTES_MAX = 1024;
const LOG_LINES_MAX = 100;
const LOG_LENGTH_MAX = 8192;

/** A leased task, as its function and its worker share it. */
export class Attempt {
  readonly task: LeasedTask;
  readonly context: DurableContext;
  readonly holder: Pick<Lease, "lose">;
  /** The time limit of the task or of its queue. */
  limitMs: number = Infinity;
  /** Collects the job, if its task takes batches. */
  collector: Collector | undefined;
  /** Set once the outcome is no longer wanted. */
  interruption: Interrupted | undefined;
  /** True if something was reported since the last extension. */
  hasNews: boolean = false;
  /** The limit for a task that has none of its own. */
  attemptsOfQueue: number | undefined;
  /** Set if this worker cannot call the function, whatever a hook does with the error. */
  refusal: { error: unknown } | undefined;
  #controller: AbortController | undefined;
  #progress: string | undefined;
  #log: string[] = [];
  /** Set while a function that may have durable steps runs. */
  #ferry: Host | undefined;
  /** Created by its first step. */
  #pass: Pass | undefined;
  #leave: ((result?: unknown) => void) | undefined;
  #calls = 0;

  constructor(task: LeasedTask, holder: Pick<Lease, "lose">) {
    this.holder = holder;
    this.task = task;
    this.context = new AttemptContext(this);
  }

  /** Created at first use, because it costs as much as the rest of an empty job. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.interruption) this.#controller.abort(this.interruption);
    return this.#controller.signal;
  }

  /** True if the function may know of an interruption, so that its result may be incomplete. */
  get mayHaveStopped(): boolean {
    return this.#controller?.signal.aborted ?? false;
  }

  /** Set if a durable step has decided how the attempt ends. */
  get outcome(): Outcome | undefined {
    return this.#pass?.outcome;
  }

  /** Identifies the call of its function, which the jobs of a batch share. */
  get call(): object {
    return this.collector?.calls.get(this.context) ?? this;
  }

  /** Returns a durable step as the context offers it. */
  bind<Args extends unknown[], T>(method: (pass: Pass, ...args: Args) => Promise<T>): (...args: Args) => Promise<T> {
    return async (...args) => {
      // A hook can call the function again.
      const hasRecords = Boolean(this.task.records) || this.#calls > 1;
      this.#pass ??= this.#ferry && new Pass(this.#ferry.sender, this, hasRecords, () => this.#leave?.());
      if (!this.#pass)
        throw new NonRetryableError("durable steps belong in the function of a task, not in a batch or a hook");
      return method(this.#pass, ...args);
    };
  }

  /** Asks the function to stop. */
  interrupt(reason: Interrupted): void {
    this.interruption ??= reason;
    this.#controller?.abort(this.interruption);
    if (reason.code !== "stopping") this.#pass?.recorder.abandon();
  }

  setProgress(progress: unknown): void {
    try {
      this.#progress = encode(progress ?? null, PROGRESS_BYTES_MAX);
    } catch (cause) {
      throw new TypeError(`the progress cannot be stored: ${(cause as Error).message}`, { cause });
    }
    this.hasNews = true;
  }

  addLine(line: string): void {
    this.#log.push(String(line).slice(0, LOG_LENGTH_MAX).toWellFormed());
    while (this.#log.length > LOG_LINES_MAX || this.#log.join("").length > LOG_LENGTH_MAX) this.#log.shift();
    this.hasNews = true;
  }

  /** Returns the JSON of a request with the report, if there is one. */
  withReport(body: string): string {
    if (this.#progress === undefined && this.#log.length === 0) return body;
    const log = JSON.stringify({ log: this.#log });
    return withField(body, "report", this.#progress === undefined ? log : withField(log, "progress", this.#progress));
  }

  /** Removes a progress that the cluster may have rejected. Returns false if there is none. */
  dropProgress(): boolean {
    const hadProgress = this.#progress !== undefined;
    this.#progress = undefined;
    return hadProgress;
  }

  /** Runs the task, and returns how its lease must be settled. Never throws. */
  perform(ferry: Host, tasks: ReadonlyMap<string, Declaration>, deployWaitMs: number): Promise<Outcome> {
    const { name } = this.context;
    // A function that stops because the worker does has neither failed nor succeeded.
    return this.run(ferry, tasks).then(
      (result) => {
        if (this.mayHaveStopped) return RELEASED;
        if (this.refusal) return ofRefusal(this.refusal.error, deployWaitMs);
        return this.outcome ?? ofResult(result, name);
      },
      (error) => {
        if (this.interruption) return RELEASED;
        if (this.refusal) return ofRefusal(error, deployWaitMs);
        return this.outcome?.action === "nack" ? this.outcome : ofError(error, tasks.get(name)?.isRetried);
      },
    );
  }

  /** Calls the function of the task within the hooks of the application, and returns its result. */
  run(ferry: Host, tasks: ReadonlyMap<string, Declaration>): Promise<unknown> {
    const enter = async (depth: number): Promise<unknown> => {
      const hook = ferry.hooks[depth];
      return hook ? await around(hook, this.context, () => enter(depth + 1)) : await this.#call(ferry, tasks);
    };
    return processing(this.task, () => enter(0));
  }

  async #call(ferry: Host, tasks: ReadonlyMap<string, Declaration>): Promise<unknown> {
    let call: () => unknown;
    try {
      call = await this.#prepare(ferry, tasks);
      this.refusal = undefined;
    } catch (error) {
      this.refusal = { error };
      throw error;
    }
    if (this.interruption) this.signal.throwIfAborted();
    this.#open(tasks.get(this.context.name)?.batch ? undefined : ferry);
    let result: unknown;
    try {
      const pending = Promise.resolve(call());
      result = await new Promise((resolve, reject) => {
        this.#leave = resolve;
        pending.then(resolve, reject);
      });
    } catch (error) {
      await this.#pass?.close({ error });
      throw error;
    } finally {
      this.#ferry = undefined;
    }
    if (this.#pass) await this.#pass.close();
    return result;
  }

  #open(ferry: Host | undefined): void {
    this.#ferry = ferry;
    this.#pass = undefined;
    this.#calls += 1;
  }

  async #prepare(ferry: Host, tasks: ReadonlyMap<string, Declaration>): Promise<() => unknown> {
    const { name } = this.context;
    const { input: schema, run } = tasks.get(name) ?? {};

    if (run === undefined) {
      throw new Error(
        `this worker has no task named ${JSON.stringify(name)}: check the type of the job, and the tasks of the worker`,
      );
    }
    const call = callOf(this.task);
    try {
      if (call.input !== undefined || call.inputs) call.args = [await this.#earlierResults(ferry, call), ...call.args];
    } catch (error) {
      // The handler of a failed step must also run if the earlier results are gone.
      if (!this.task.failed || !(error instanceof RequestRejected || error instanceof NonRetryableError)) throw error;
      return run.bind(undefined, inputOf({ ...call, args: [undefined, ...call.args] }), this.context);
    }
    if (this.collector) {
      const load = async (): Promise<unknown> => {
        const copy = copyOf(inputOf(call));
        return schema ? validate(name, schema, copy) : copy;
      };
      const item = await load();
      return () => this.collector?.run(item, load, this.context, this.limitMs);
    }
    const input = schema ? await validate(name, schema, inputOf(call)) : inputOf(call);
    return run.bind(undefined, input, this.context);
  }

  /** Returns the result of an earlier step, or those of a group. One that has failed is left undefined. */
  async #earlierResults(ferry: Host, { input, inputs }: Call): Promise<unknown> {
    const positions = inputs ?? [input];
    const step = this.task.failed && (await documentOf(ferry.sender, this.task.failed.id ?? ""));
    const path = step
      ? pathOf("workflows", step.workflow ?? "", "results")
      : pathOf("leases", this.task.lease.id, "results");
    const found = await resultsOf(ferry.sender, path, new Set(positions), (item) => Number.parseInt(item.ref, 10));
    const results = positions.map((position) => {
      if (found.has(position) || (step ?? this.task).on_dependency_failure === "run") return found.get(position);
      throw new NonRetryableError(`the result of step ${position} has been deleted`);
    });
    return inputs ? results : results[0];
  }
}

/** The part of an attempt that its function sees. Its functions can be destructured. */
class AttemptContext implements DurableContext {
  readonly id: string;
  readonly name: string;
  readonly queue: string;
  readonly attempt: number;
  readonly token: number;
  readonly labels: Api["Labels"];
  readonly scheduledFor: Date | undefined;
  readonly progress = (progress: unknown): void => this.#attempt.setProgress(progress);
  readonly log = (line: string): void => this.#attempt.addLine(line);
  readonly #attempt: Attempt;

  constructor(attempt: Attempt) {
    const { task } = attempt;
    this.id = task.id;
    this.name = task.type ?? "";
    this.queue = task.queue;
    this.attempt = task.attempt;
    this.token = task.lease.token;
    this.labels = task.labels ?? {};
    this.scheduledFor = task.firing ? new Date(task.firing.at) : undefined;
    this.#attempt = attempt;
  }

  get signal(): AbortSignal {
    return this.#attempt.signal;
  }

  get run(): DurableContext["run"] {
    return this.#attempt.bind(durable.run) as DurableContext["run"];
  }

  get call(): DurableContext["call"] {
    return this.#attempt.bind(durable.call) as DurableContext["call"];
  }

  get wait(): DurableContext["wait"] {
    return this.#attempt.bind(durable.wait) as DurableContext["wait"];
  }

  get sleep(): DurableContext["sleep"] {
    return this.#attempt.bind(durable.sleep);
  }

  get isWaiting(): boolean {
    return this.#attempt.outcome?.action === "release";
  }

  get input(): unknown {
    return inputOf(callOf(this.#attempt.task));
  }

  get enqueuedAt(): Date {
    return new Date(this.#attempt.task.enqueued_at);
  }

  get failure(): Failure | undefined {
    if (!this.#attempt.task.failed) return undefined;
    const { id, type, expired, attempt, last_error } = this.#attempt.task.failed;
    return {
      id: id ?? undefined,
      name: type ?? "",
      expired: Boolean(expired),
      attempt,
      error: expired ? "expired" : (last_error ?? ""),
    };
  }

  get isLastAttempt(): boolean {
    const { task, attemptsOfQueue } = this.#attempt;
    const limit = task.max_attempts ?? attemptsOfQueue ?? ATTEMPTS_DEFAULT;
    // Older nodes do not have this field.
    return task.last_attempt ?? (limit > 0 && task.attempt - (task.lost_leases ?? 0) >= limit);
  }
}
