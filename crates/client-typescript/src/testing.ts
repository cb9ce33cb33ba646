/** Tests of an application without a server. */

import { isPending, Memory } from "./durable/memory.js";
import type { TaskRecord } from "./durable/step.js";
import { RequestRejected } from "./errors.js";
import type { Ferry } from "./ferry.js";
import type { HandlerContext } from "./tasks/context.js";
import { failureTypeOf, withFailureHandlers } from "./tasks/definitions.js";
import { checkNames } from "./tasks/options.js";
import { type Outcome, ofResult } from "./tasks/outcome.js";
import { callOf, inputOf } from "./tasks/payload.js";
import type { Declaration } from "./tasks/task.js";
import { decode, encode } from "./transport/json.js";
import type { Api } from "./transport/openapi.js";
import type { Request } from "./transport/request.js";
import { Attempt, type LeasedTask } from "./worker/attempt.js";

/** A job that was enqueued during a capture. */
export interface CapturedJob {
  id: string;
  /** The name of its task. */
  name: string;
  queue: string;
  /** The input after its conversion to JSON, without the results of earlier steps. */
  input: unknown;
  /** The options as fields of the HTTP API, such as `delay_ms`. */
  fields: Api["NewTask"];
}

export interface CaptureOptions {
  /** Runs a failed or snoozed job again as a node does, without jitter. Only its last error reaches the test. */
  retries?: boolean | undefined;
}

const ATTEMPTS_DEFAULT = 25;
// More retries are taken for a job that fails for ever.
const RETRIES_MAX = 10_000;

/** Makes an application record its jobs and send nothing, until `close` is called. */
export function capture(ferry: Ferry, options: CaptureOptions = {}): Capture {
  checkNames(options, ["retries"]);
  return new Capture(ferry, options.retries ?? false);
}

/** The jobs of a test. It knows no delays, priorities, unique keys or limits. */
export class Capture {
  /** All jobs, in the order of their enqueue. */
  readonly jobs: CapturedJob[] = [];
  readonly #ferry: Ferry;
  readonly #tasks = new Map<string, LeasedTask>();
  readonly #memory = new Memory((task) => this.#addFailureTasks(task));
  readonly #signalKeys = new Map<string, LeasedTask>();
  readonly #outputs = new Map<string, Api["Chunk"][]>();
  readonly #workflowHandlers = new Map<unknown, Api["FailureTask"]>();
  /** The number of failed attempts of each job that has had a retry. */
  readonly #failures = new Map<LeasedTask, number>();
  readonly #hasRetries: boolean;
  #retries = 0;

  /** @internal */
  constructor(ferry: Ferry, hasRetries: boolean) {
    this.#hasRetries = hasRetries;
    this.#ferry = ferry;
    ferry.replacement = { send: async <T>(request: Request): Promise<T> => this.#answer(request) as T };
  }

  /** The time that `run` has skipped for backoffs, snoozes, sleeps and timeouts. */
  get elapsedMs(): number {
    return this.#memory.elapsedMs;
  }

  /**
   * Runs the jobs that have not run, one at a time and in order, including those that they enqueue.
   *
   * If a job is dead, the error of its function is thrown at once; the next call runs its failure handlers.
   * The error of a child goes to its parent instead. Sleeps and timeouts pass when no job can run. A job that waits for
   * a signal without a timeout stays `scheduled`.
   *
   * `replacements` has other functions for tasks, by name, such as for those of another program.
   */
  async run(replacements: Record<string, (input: never, task: HandlerContext) => unknown> = {}): Promise<void> {
    const declared = withFailureHandlers([...this.#ferry.tasks.values()]);
    for (const [name, run] of Object.entries(replacements)) {
      const declaration = declared.get(name);
      if (declaration === undefined) throw new TypeError(`there is no task named ${name} to replace`);
      declared.set(name, { ...declaration, run: run as Declaration["run"] });
    }
    while ((await this.#runReady(declared)) || this.#memory.skipAhead());
  }

  /** Connects the application to its cluster again. */
  close(): void {
    this.#ferry.replacement = undefined;
  }

  /** Returns false if no job could go on. */
  async #runReady(declared: ReadonlyMap<string, Declaration>): Promise<boolean> {
    let hasRun = false;
    for (const task of this.#tasks.values()) {
      if (task.state !== "ready") continue;
      const earlier = task.depends_on?.flatMap((id) => this.#tasks.get(id) ?? []) ?? [];
      if (earlier.some(isPending) || this.#awaitsWork(task)) continue;
      hasRun = true;
      if (task.on_dependency_failure === "run" || earlier.every(({ state }) => state === "succeeded"))
        await this.#runOne(task, declared);
      else this.#memory.cancel(task);
    }
    return hasRun;
  }

  /** A failure task waits for the descendants of its job with their handlers, or for the rest of its workflow. */
  #awaitsWork(handler: LeasedTask): boolean {
    const failed = this.#tasks.get(handler.failed?.id ?? "");
    if (!failed) return false;
    const isOfWorkflow = handler.type !== failureTypeOf(failed.type ?? "");
    const isAwaited = (task: LeasedTask | undefined): boolean =>
      task !== undefined &&
      (isOfWorkflow
        ? task.workflow === failed.workflow && task.state === "scheduled"
        : task.parent === failed.id || isAwaited(this.#tasks.get(task.parent ?? task.failed?.id ?? "")));
    return [...this.#tasks.values()].some((task) => isPending(task) && isAwaited(task));
  }

  async #runOne(task: LeasedTask, declared: ReadonlyMap<string, Declaration>): Promise<void> {
    const number = (this.#failures.get(task) ?? 0) + 1;
    if (this.#failures.has(task)) task.lease.token += this.jobs.length;
    Object.assign(task, { state: "leased", attempt: number, started_at: new Date().toISOString() });
    task.last_attempt = number === (this.#hasRetries ? this.#policyOf(task).max_attempts : task.max_attempts);
    // Each pass gets the input as it was enqueued.
    const attempt = new Attempt(structuredClone(task), { isExtended: true, interrupt: () => {} });
    let outcome: Outcome | undefined;
    try {
      const result = await attempt.run(this.#ferry, declared);
      outcome = attempt.outcome ?? ofResult(result, this.#ferry.valueBytesMax);
      if (outcome.action === "release" && outcome.startOver) this.#failures.delete(task);
      else if (outcome.action === "release" && !outcome.wake && this.#retry(task, outcome)) return;
      if (outcome.action === "release" && outcome.startOver)
        return this.#memory.startOver(task, decode(outcome.startOver) as Parameters<Memory["startOver"]>[1]);
      if (outcome.action === "release") return this.#memory.suspend(task, outcome.delayMs, outcome.wake);
      if (outcome.action === "nack") throw new TypeError(outcome.error);
      if (outcome.result) task.result = decode(outcome.result);
      this.#memory.end(task, "succeeded");
    } catch (error) {
      // A failed assertion, a wrong input and a missing task are meant for the test.
      const isOrdinary = this.#hasRetries && !outcome && !attempt.refusal && !isAssertion(error);
      const failure = isOrdinary ? attempt.failureFor(error, declared) : undefined;
      if (failure?.action !== "release") task.last_error = String(error);
      if (failure && this.#retry(task, failure)) return;
      this.#memory.end(task, "dead");
      this.#addFailureTasks(task);
      if (!task.parent) throw error;
    } finally {
      attempt.live?.stop();
      await attempt.live?.flush();
      Object.assign(task, decode(attempt.withReport("{}")));
      if (!isPending(task)) task.finished_at = new Date().toISOString();
    }
  }

  /** Makes a job wait for its next attempt. Returns false if it has none. */
  #retry(task: LeasedTask, outcome: Outcome): boolean {
    if (!this.#hasRetries || outcome.action === "ack") return false;
    if (outcome.action === "nack" && (outcome.dead || task.last_attempt)) return false;
    if (++this.#retries > RETRIES_MAX)
      throw new Error(`the jobs of a capture can have ${RETRIES_MAX} retries; does ${task.type} ever succeed?`);
    const { initial_ms, multiplier, max_ms } = this.#policyOf(task).retry ?? {};
    const backoffMs = Math.min(
      (initial_ms ?? 1_000) * (multiplier ?? 2) ** (task.attempt - 1) || 0,
      max_ms ?? 3_600_000,
    );
    const delayMs = outcome.delayMs ?? Math.floor(backoffMs);
    this.#failures.set(task, outcome.action === "nack" ? task.attempt : task.attempt - 1);
    this.#memory.suspend(task, delayMs, delayMs > 0 ? {} : undefined);
    return true;
  }

  #policyOf(task: LeasedTask): Pick<Api["NewTask"], "max_attempts" | "retry"> {
    const queue = this.#ferry.declarations.queues.get(task.queue);
    const attempts = task.failed ? undefined : (task.max_attempts ?? queue?.max_attempts);
    return { max_attempts: attempts ?? ATTEMPTS_DEFAULT, retry: task.retry ?? queue?.retry };
  }

  #answer({ method, path, body = "{}", waitMs, isStream, key }: Request): unknown {
    const [kind, id = "", part] = path.replace(/^\/v1\/|\?.*/g, "").split("/");
    const task = this.#tasks.get(id);
    switch ([method, kind, part].join(" ").trim()) {
      case "POST queues tasks": {
        const sent = decode(body) as Api["NewTask"] | { tasks: Api["NewTask"][] };
        const queue = decodeURIComponent(id);
        return "tasks" in sent ? { tasks: sent.tasks.map((each) => this.#add(queue, each)) } : this.#add(queue, sent);
      }
      case "POST transactions": {
        const { operations } = decode(body) as { operations: { enqueue: Api["NewTask"] & { queue: string } }[] };
        if (!operations.every((each) => each.enqueue)) throw new Error("a capture can only enqueue in a transaction");
        return { results: operations.map(({ enqueue: { queue, ...sent } }) => this.#add(queue, sent)) };
      }
      case "POST workflows":
        return this.#addWorkflow(decode(body) as Api["WorkflowRequest"]);
      case "GET tasks":
      case "GET tasks result":
      case "GET tasks watch":
        if (task === undefined) throw new RequestRejected({ status: 404, code: "task_not_found" });
        if ((waitMs || isStream) && task.state === "ready")
          throw new Error(`job ${id} has not run: call run() of the capture first`);
        if ((waitMs || isStream) && task.state === "scheduled")
          throw new Error(`job ${id} waits: send its signal, and call run() of the capture again`);
        return isStream ? this.#linesOf(task, Number.parseInt(path.split("=")[1] ?? "0", 10)) : task;
      case "GET leases records":
        return this.#memory.list(
          (path.endsWith("?of=failed") ? this.#tasks.get(task?.failed?.id ?? "") : task) as LeasedTask,
        );
      case "POST leases extend": {
        const { records = [], report } = decode(body) as { records?: TaskRecord[]; report?: Api["Report"] };
        for (const record of records) this.#memory.append(task as LeasedTask, record);
        if (report) this.#addOutput(task as LeasedTask, report);
        return {};
      }
      case "POST leases children": {
        const { queue, tasks, ...record } = decode(body) as Api["ChildrenRequest"];
        const added = tasks.map((each) => this.#add(queue, each, { parent: id }));
        this.#memory.adopt(
          task as LeasedTask,
          record,
          added.flatMap((each) => this.#tasks.get(each.id) ?? []),
        );
        return { tasks: added };
      }
      case "POST leases retry-children":
        return {};
      case "POST tasks signals":
        return this.#signal(task, decode(body) as TaskRecord, key);
      case "POST queues signals": {
        const { unique, ...signal } = decode(body) as TaskRecord & { unique: string };
        const job = this.jobs.findLast(({ queue, fields }) => queue === id && fields.unique?.key === unique);
        return this.#signal(job && this.#tasks.get(job.id), signal, key);
      }
      case "GET workflows":
        return { state: "succeeded", graph: { tasks: [] } };
      case "GET workflows results":
      case "GET leases results":
        return { results: this.#stepsOf(task?.workflow ?? id) };
      case "DELETE tasks":
      case "DELETE workflows":
        for (const each of task ? [task] : this.#stepsOf(id)) this.#memory.cancel(each);
        return {};
      default:
        throw new Error(`a capture cannot answer ${method} ${path}; use a real node for this test`);
    }
  }

  #addOutput({ id, attempt, lease: { token } }: LeasedTask, { output, output_origins }: Api["Report"]): void {
    const chunks = this.#outputs.get(id) ?? [];
    for (const [at, value] of output?.entries() ?? []) {
      const { part, step, occurrence, failed_tries } = output_origins?.[at] ?? {};
      const origin = {
        part: part ?? "",
        step: step ?? undefined,
        occurrence: occurrence ?? 0,
        try_id: `${token}.${failed_tries ?? 0}`,
      };
      chunks.push({ number: chunks.length + 1, attempt, token, ...origin, value });
    }
    this.#outputs.set(id, chunks);
  }

  /** Returns the stream of a job that has run: its output and its end. */
  #linesOf(task: LeasedTask, after: number): string[] {
    const chunks = this.#outputs.get(task.id) ?? [];
    const linesOf = (id: number, event: Api["WatchEvent"]): string[] => [`id:${id}`, `data:${encode(event, Infinity)}`];
    return [
      ...chunks.slice(after).flatMap((chunk) => linesOf(chunk.number, { chunk })),
      ...linesOf(chunks.length, { task, end: true }),
    ];
  }

  #signal(task: LeasedTask | undefined, { name, value }: TaskRecord, key: string | undefined): object {
    if (key && this.#signalKeys.has(key)) {
      if (this.#signalKeys.get(key) === task) return {};
      throw new RequestRejected({ status: 422, code: "idempotency_mismatch", detail: "another job has had this key" });
    }
    if (task === undefined) throw new RequestRejected({ status: 404, code: "task_not_found", detail: "no such job" });
    if (task.state === "succeeded" || task.state === "cancelled" || (task.state === "dead" && task.undo))
      throw new RequestRejected({ status: 409, code: "wrong_state" });
    this.#memory.append(task, { kind: "signal", name, value });
    if (key) this.#signalKeys.set(key, task);
    return {};
  }

  #add(queue: string, { declared, ...own }: Api["NewTask"], more: Partial<LeasedTask> = {}): Api["EnqueuedTask"] {
    const sent = { ...declared, ...own };
    const token = this.jobs.length + 1;
    const id = `t${token}`;
    const now = new Date().toISOString();
    const lease = { id, token, attempt: 1, expires_at: now };
    const task = {
      ...sent,
      id,
      queue,
      state: "ready",
      attempt: 0,
      enqueued_at: now,
      lease,
      ...more,
    } as LeasedTask;
    const { type, payload: _payload, payload_base64: _bytes, without: _without, keeps_queue: _keeps, ...fields } = sent;
    this.#tasks.set(id, task);
    this.jobs.push({ id, name: type ?? "", queue, input: structuredClone(inputOf(callOf(task))), fields });
    return { id };
  }

  #addFailureTasks(task: Api["TaskDocument"]): void {
    const { id, queue, type, attempt, last_error, payload, payload_base64, workflow } = task;
    const cancelled = task.state === "cancelled";
    const failed = { id, type, attempt, last_error, expired: false, cancelled };
    if (cancelled ? task.on_cancel : task.on_failure)
      this.#add(queue, { type: failureTypeOf(type ?? ""), payload, payload_base64 }, { failed });
    if (cancelled) return;
    const handler = this.#workflowHandlers.get(workflow);
    if (handler) this.#add(queue, { type: handler.type, payload: decode(handler.payload_json) }, { failed });
    this.#workflowHandlers.delete(workflow);
  }

  #addWorkflow({ tasks: steps, on_failure }: Api["WorkflowRequest"]): Api["SubmittedWorkflow"] {
    const workflow = `w${this.jobs.length + 1}`;
    const ids = new Map<string, string>();
    if (on_failure) this.#workflowHandlers.set(workflow, on_failure);
    for (const { queue, ref, ...sent } of steps) {
      const depends_on = sent.depends_on?.map((each) => ids.get(each) ?? each);
      ids.set(ref, this.#add(queue, { ...sent, depends_on }, { workflow, ref }).id);
    }
    return { id: workflow, tasks: Array.from(ids, ([ref, id]) => ({ ref, id })) };
  }

  #stepsOf(workflow: string): LeasedTask[] {
    return [...this.#tasks.values()].filter((task) => task.workflow === workflow);
  }
}

/** Knows the errors of `node:assert`, Vitest and Jest. */
function isAssertion(error: unknown): boolean {
  return Error.isError(error) && (error.name === "AssertionError" || "matcherResult" in error);
}
