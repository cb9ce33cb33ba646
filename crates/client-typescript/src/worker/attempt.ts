/** An attempt at a task, and the call of its function. */

import { openRecords, runsIn } from "../durable/history.js";
import { originOf } from "../durable/output.js";
import { Pass } from "../durable/pass.js";
import type { Recorded } from "../durable/recorder.js";
import type { Scope } from "../durable/scope.js";
import { type Interrupted, NonRetryableError } from "../errors.js";
import type { Collector } from "../tasks/batch.js";
import type { HandlerContext, RecordedRun } from "../tasks/context.js";
import { around } from "../tasks/hooks.js";
import { headlineOf, inStep, type Outcome, ofError, ofInterruption, ofRefusal, ofResult } from "../tasks/outcome.js";
import { type Call, callOf, copyOf, inputOf } from "../tasks/payload.js";
import { documentOf, resultsOf } from "../tasks/results.js";
import { validate } from "../tasks/schema.js";
import type { Declaration } from "../tasks/task.js";
import { processing } from "../tasks/tracing.js";
import { opened, Unopened } from "../transport/codec.js";
import { VALUE_BYTES_MAX, withField } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";
import { pathOf, runningJobs } from "../transport/request.js";
import { AttemptContext } from "./context.js";
import type { Host } from "./host.js";
import { encodeChunk, Live } from "./live.js";
import { Report } from "./report.js";

export type LeasedTask = Api["TaskDocument"] & { lease: Api["LeaseDocument"] };

// Limit of the requests without which a job can go on.
const OPTIONAL_TIMEOUT_MS = 2_000;

/** A leased task, as its function and its worker share it. */
export class Attempt {
  readonly task: LeasedTask;
  readonly context: HandlerContext;
  readonly holder: Recorded["holder"];
  /** The time limit of the task or of its queue. */
  limitMs: number = Infinity;
  /** Collects the job, if its task takes batches. */
  collector: Collector | undefined;
  /** Set once the outcome is no longer wanted. */
  interruption: Interrupted | undefined;
  /** True if something was reported since the last extension. */
  hasNews: boolean = false;
  /** Set if this worker cannot call the function, whatever a hook does with the error. */
  refusal: { error: unknown } | undefined;
  /** True if its API key does not allow a step. Another worker may have the permission, or this one may get it. */
  isForbidden: boolean = false;
  declaration: Declaration | undefined;
  /** Aborted once its worker has begun to stop. */
  stopping: AbortSignal | undefined;
  /** Most attempts have neither output nor runs. */
  live: Live | undefined;
  #controller: AbortController | undefined;
  #report: Report | undefined;
  #host: Host | undefined;
  /** Set while a function that may have durable steps runs. */
  #ferry: Host | undefined;
  /** Created by its records, its first step or its first chunk. */
  #pass: Pass | undefined;
  #leave: ((result?: unknown) => void) | undefined;
  #calls = 0;

  constructor(task: LeasedTask, holder: Recorded["holder"]) {
    this.holder = holder;
    this.task = task;
    this.context = new AttemptContext(this) as HandlerContext;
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

  /** True while a durable step waits for the cluster. */
  get isRecording(): boolean {
    return (this.#pass?.recorder.inFlight ?? 0) > 0;
  }

  get valueBytesMax(): number {
    return this.#host?.valueBytesMax ?? VALUE_BYTES_MAX;
  }

  get isSealing(): boolean {
    return !this.#host?.replacement && this.#host?.codec.envelopes.key !== undefined;
  }

  get shouldStartOver(): boolean {
    return this.#ferry !== undefined && this.pass().advisesStartOver();
  }

  pass(): Pass {
    this.#pass ??= this.#ferry && new Pass(this.#ferry.sender, this, () => this.#leave?.());
    if (!this.#pass)
      throw new NonRetryableError("durable steps belong in the function of a task, not in a batch or a hook");
    return this.#pass;
  }

  async recordedRuns(): Promise<RecordedRun[]> {
    if (!this.task.failed || !this.#ferry)
      throw new NonRetryableError("recordedRuns belongs in onFailure, onCancel or undo");
    const path = `${pathOf("leases", this.task.lease.id, "records")}?of=failed`;
    const list = await this.#ferry.sender.send<Api["RecordList"]>({ method: "GET", path, expects: "now" });
    await openRecords(list);
    return runsIn(list);
  }

  interrupt(reason: Interrupted): void {
    this.interruption = reason;
    this.#controller?.abort(reason);
    this.#pass?.scheduler.notice();
  }

  /** Takes the answer to an extension. */
  heed({ cancelled, timed_out }: Api["Extended"]): void {
    if (cancelled) this.holder.interrupt(timed_out ? "time_limit" : "cancelled");
  }

  /** Returns the report for a change. */
  report(): Report {
    this.#report ??= new Report(this.task.records ? this.#storedReport() : undefined);
    this.hasNews = true;
    return this.#report;
  }

  /** Set while a report must wait for that of the earlier passes. */
  get reportLoading(): Promise<void> | undefined {
    return this.#report?.loading;
  }

  /** Returns the JSON of a request with the report, if there is one. That of a settlement has the last output. */
  withReport(body: string, outcome?: Outcome): string {
    let report = this.#report?.json ?? "{}";
    if (outcome && this.live) report = this.live.addTo(report, outcome.action === "nack" ? "failed" : undefined);
    return report === "{}" ? body : withField(body, "report", report);
  }

  /** Returns the JSON of an answer to `ferry push`. That of a release has the last output, but no progress. */
  withPushedReport(body: string, outcome: Outcome): string {
    if (outcome.action !== "release") return this.withReport(body, outcome);
    const report = this.live?.addTo("{}") ?? "{}";
    return report === "{}" ? body : withField(body, "report", report);
  }

  /** Returns `live` for a change. */
  useLive(): Live {
    const { sender } = this.#host as Host;
    this.live ??= new Live(sender, this.task.lease.id, (answer) => this.heed(answer));
    return this.live;
  }

  emit(chunk: unknown, scope: Scope | undefined): void {
    const json = encodeChunk(chunk);
    const origin = this.#ferry ? originOf(this.pass(), this.pass().scopeFor(scope)) : {};
    if (origin) this.useLive().emit(json, origin);
  }

  /** Removes a progress that the cluster may have rejected. Returns false if there is none. */
  dropProgress(): boolean {
    return this.#report?.dropProgress() ?? false;
  }

  /** Runs the task, and returns how its lease must be settled. Never throws. */
  perform(ferry: Host, tasks: ReadonlyMap<string, Declaration>, deployWaitMs: number): Promise<Outcome> {
    return this.run(ferry, tasks).then(
      (result) => {
        this.live?.stop();
        // A stopping worker keeps a result that must be complete.
        if (this.interruption && (this.interruption.code !== "stopping" || this.mayHaveStopped))
          return ofInterruption(this.interruption);
        if (this.refusal) return ofRefusal(this.refusal.error, deployWaitMs);
        return this.outcome ?? ofResult(result, ferry.valueBytesMax);
      },
      (error) => {
        this.live?.stop();
        if (this.interruption) return ofInterruption(this.interruption);
        const outcome =
          this.refusal || this.isForbidden ? ofRefusal(error, deployWaitMs) : this.failureFor(error, tasks);
        return outcome.action === "nack" && this.isSealing ? { ...outcome, headline: headlineOf(error) } : outcome;
      },
    );
  }

  /** Returns the outcome for an error of `run`. */
  failureFor(error: unknown, tasks: ReadonlyMap<string, Declaration>): Outcome {
    const isRetried = tasks.get(this.context.name)?.isRetried;
    const outcome = this.outcome?.action === "nack" ? this.outcome : ofError(error, isRetried);
    return this.#pass?.failedStep ? inStep(outcome, this.#pass.failedStep) : outcome;
  }

  /** Calls the function of the task within the hooks of the application, and returns its result. */
  run(ferry: Host, tasks: ReadonlyMap<string, Declaration>): Promise<unknown> {
    const enter = async (depth: number): Promise<unknown> => {
      if (this.task.payload instanceof Unopened) this.task.payload = await this.task.payload.open();
      const hook = ferry.hooks[depth];
      return hook ? await around(hook, this.context, () => enter(depth + 1)) : await this.#call(ferry, tasks);
    };
    this.#host = ferry;
    const result = processing(this.task, () => runningJobs.run([this.task], enter, 0));
    return this.task.records ? result.finally(() => this.reportLoading) : result;
  }

  /** Returns nothing without the permission `read`. */
  async #storedReport(): Promise<Api["TaskDocument"]["report"]> {
    const request = { method: "GET", path: pathOf("tasks", this.task.id), timeoutMs: OPTIONAL_TIMEOUT_MS } as const;
    try {
      const report = (await this.#host?.sender.send<Api["TaskDocument"]>(request))?.report;
      return report && { ...report, progress: await opened(report.progress) };
    } catch {
      return undefined;
    }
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
    this.declaration = tasks.get(this.context.name);
    this.#open(this.declaration?.batch ? undefined : ferry);
    // A hook can call the function again.
    if (this.#ferry && (this.task.records || this.#calls > 1)) await this.pass().start();
    let result: unknown;
    try {
      result = await new Promise((resolve, reject) => {
        const end = (settle: typeof resolve) => (value: unknown) => {
          this.#pass?.noteLate();
          settle(value);
        };
        this.#leave = resolve;
        Promise.resolve(call()).then(end(resolve), end(reject));
      });
    } catch (error) {
      if (!this.#pass) throw error;
      return await this.#pass.close({ error });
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
    let piped: "all" | "first" | undefined;
    if (call.input !== undefined || call.inputs) {
      piped = call.args.length + Object.keys(call.kwargs).length > 0 ? "first" : "all";
      const earlier = await this.#earlierResults(ferry, call);
      call.args = [earlier?.value, ...call.args];
      // The step never had an input, so its schema does not apply.
      if (!earlier) return run.bind(undefined, inputOf(call), this.context);
    }
    if (this.collector) {
      const load = async (): Promise<unknown> => {
        const copy = copyOf(inputOf(call));
        return schema ? validate(name, schema, copy, [], piped) : copy;
      };
      const item = await load();
      return () => this.collector?.run(item, load, this.context, this.limitMs);
    }
    const input = schema ? await validate(name, schema, inputOf(call), [], piped) : inputOf(call);
    return run.bind(undefined, input, this.context);
  }

  /**
   * Returns the result of an earlier step, or those of a group. One that has failed is left undefined.
   * Returns nothing to the failure handler of a step that still lacked a result when it ended.
   */
  async #earlierResults(ferry: Host, { input, inputs }: Call): Promise<{ value: unknown } | undefined> {
    const positions = inputs ?? [input];
    const step = this.task.failed && (await documentOf(ferry.sender, this.task.failed.id ?? ""));
    const path = step
      ? pathOf("workflows", step.workflow ?? "", "results")
      : pathOf("leases", this.task.lease.id, "results");
    const unsuccessful = new Set<number | undefined>();
    const positionOf = (item: Api["WorkflowResult"]): number => Number.parseInt(item.ref, 10);
    const found = await resultsOf(ferry.sender, path, new Set(positions), positionOf, unsuccessful);
    if (step && step.on_dependency_failure !== "run" && unsuccessful.size > 0) return undefined;
    const results = positions.map((position) => {
      if (found.has(position) || (step ?? this.task).on_dependency_failure === "run") return found.get(position);
      throw new NonRetryableError(`the result of step ${position} has been deleted`);
    });
    return { value: inputs ? results : results[0] };
  }
}
