/**
 * One pass through a function with durable steps. It decides when steps may begin, and how the function ends.
 *
 * A step that cannot go on leaves its promise pending. Nothing here keeps that promise, so the function is garbage.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import { performance } from "node:perf_hooks";
import { setImmediate as nextTurn } from "node:timers/promises";
import { inspect } from "node:util";
import { ChildFailed, NonRetryableError, RetryAfter, RunFailed, Snooze } from "../errors.js";
import { DECLINE_MS_MAX, type Outcome, ofError } from "../tasks/outcome.js";
import type { Sender } from "../transport/request.js";
import { History, type Identity } from "./history.js";
import { Halt, type Recorded, Recorder, unrecordable } from "./recorder.js";

const NAME_BYTES_MAX = 256;

// Costs nothing before the first `run` of the process.
const currentRun = new AsyncLocalStorage<Identity>();

/** Thrown by a step that waits for a time of `performance.now`, or for a total of signals or outcomes. */
export class Pause {
  constructor(readonly until: { dueAt?: number; signals?: number; outcomes?: number }) {}
}

export class Pass {
  readonly attempt: Recorded;
  readonly recorder: Recorder;
  /** The errors since the last step began. Each has the write for a function that goes on, or for one that ends. */
  readonly failedRuns: Map<RunFailed, () => Promise<void>> = new Map();
  readonly failedCalls: Map<ChildFailed, () => Promise<void>> = new Map();
  /** Replaces whatever the function and the hooks return. */
  outcome: Outcome | undefined;
  readonly #leave: () => void;
  readonly #uses = new Map<string, number>();
  /** The methods and names of the steps that run or wait. */
  readonly #unfinished = new Set<string>();
  /** Those that began during a race. Another pass may reach them in another order. */
  readonly #racy = new Set<string>();
  readonly #running = new Set<Identity | undefined>();
  readonly #pauses: Pause[] = [];
  /** The failed calls after which any branch has asked for a step. */
  readonly #followed = new Set<ChildFailed>();
  /** Fulfilled once the records are read, and the failures before the latest step are stored. */
  #ready: Promise<History>;
  #halt: Halt | undefined;
  /** True if a step has ended, and others have been unfinished ever since. */
  #isRacing = false;
  #isClosed = false;
  #isWaiting = false;
  #onIdle: (() => void) | undefined;

  /** `leave` ends the wait for a function that will not return. */
  constructor(sender: Sender, attempt: Recorded, hasRecords: boolean, leave: () => void) {
    this.attempt = attempt;
    this.recorder = new Recorder(sender, attempt);
    this.#leave = leave;
    this.#ready = hasRecords ? this.recorder.read() : Promise.resolve(new History());
    // The first step may be invalid, and never ask for the records.
    this.#ready.catch(() => {});
  }

  /** Numbers a step at once, and performs it unless the pass is ending. */
  begin<T>(method: string, name: string, perform: (id: Identity, history: History) => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const outer = currentRun.getStore();
      if (this.#running.has(outer))
        throw new TypeError(`${method} ${inspect(name)} cannot begin inside run ${inspect(outer?.name)}`);
      for (const error of this.failedCalls.keys()) this.#followed.add(error);
      if (this.#isClosed) return;
      const key = `${method} ${name}`;
      if (this.#unfinished.has(key) || this.#racy.has(key)) this.#halt ??= sharedName(name);
      if (this.#isRacing) this.#racy.add(key);
      const id = { name, occurrence: this.#uses.get(key) ?? 0 };
      this.#uses.set(key, id.occurrence + 1);
      this.#unfinished.add(key);
      this.#running.add(id);
      const finish = <V>(settle: (value: V) => void, value: V) => {
        this.#unfinished.delete(key);
        this.#isRacing = this.#unfinished.size > 0;
        settle(value);
      };
      void this.#admit(name)
        .then(async (history) => {
          if (!history) return;
          const value = await perform(id, history);
          // Branches go on one at a time. In lockstep, they would look like a loop over `Promise.all`.
          if (this.#unfinished.size > 1) await nextTurn();
          finish(resolve, value);
        })
        .catch((thrown) => {
          if (thrown instanceof Pause) this.#pauses.push(thrown);
          else if (thrown instanceof Halt) this.#halt ??= thrown;
          else finish(reject, thrown);
        })
        .then(() => this.#onStepEnded(id));
    });
  }

  /** Calls the function of a `run`. */
  inside<T>(id: Identity, work: () => T): T {
    return currentRun.run(id, work);
  }

  /** Lets the running steps finish. Throws if the attempt fails. `failure` has what the function has thrown. */
  async close(failure?: { error: unknown }): Promise<void> {
    this.#isClosed = true;
    if (this.#running.size > 0)
      await new Promise<void>((resolve) => {
        this.#onIdle = resolve;
      });
    const error = failure?.error;
    const failedCall = failedCallIn(error);
    if (failedCall && this.failedCalls.has(failedCall) && !this.#halt)
      await this.#restart(failedCall).catch((halt) => {
        this.#halt = halt;
      });
    if (this.#halt) {
      this.outcome = ofError(this.#halt.error);
      throw this.#halt.error;
    }
    if (error instanceof RunFailed && this.failedRuns.has(error)) throw error.cause;
    if (error instanceof RunFailed || failedCall) this.outcome = ofError(error, () => false);
    if (failure) throw error;
    if (!this.#isWaiting) return;
    await this.recorder.report();
    this.outcome = releaseFor(this.#pauses);
  }

  /** Also restarts other failed calls, unless their branches may have gone on, for example to refund. */
  async #restart(ending: ChildFailed): Promise<void> {
    await nextTurn();
    const calls = [...this.failedCalls].filter(([error]) => error === ending || !this.#followed.has(error));
    await Promise.all(calls.map(([, restart]) => restart()));
  }

  /** Returns nothing if the step must not run. */
  async #admit(name: string): Promise<History | undefined> {
    if (!isName(name)) throw unrecordable(invalidName(name));
    if (this.failedRuns.size + this.failedCalls.size > 0) this.#ready = this.#keepFailures(this.#ready);
    const history = await this.#ready;
    if (this.attempt.interruption) throw new Halt(this.attempt.interruption);
    return this.#isClosed || this.#halt ? undefined : history;
  }

  /** Makes the failures so far final, so that each pass takes the same branch. */
  async #keepFailures(earlier: Promise<History>): Promise<History> {
    const [runs, calls] = [[...this.failedRuns], [...this.failedCalls.keys()]];
    const history = await earlier;
    // The step may belong to another branch of a `Promise.all`, while the error is on its way out of the function.
    await nextTurn();
    if (this.#isClosed || this.#halt || this.attempt.interruption) return history;
    for (const error of calls) this.failedCalls.delete(error);
    await Promise.all(runs.map(([error, store]) => this.failedRuns.delete(error) && store()));
    return history;
  }

  async #onStepEnded(id: Identity): Promise<void> {
    this.#running.delete(id);
    if (this.#running.size > 0) return;
    this.#onIdle?.();
    if (!this.#halt && this.#pauses.length === 0) return;
    // Other branches of the function may begin their next steps, or end it.
    await nextTurn();
    if (this.#running.size > 0 || this.#isClosed) return;
    this.#isClosed = true;
    this.#isWaiting = true;
    this.#leave();
  }
}

export function isName(name: unknown): name is string {
  return typeof name === "string" && /^[^\p{Cc}\p{Cs}]+$/u.test(name) && Buffer.byteLength(name) <= NAME_BYTES_MAX;
}

export function invalidName(name: unknown): string {
  return `a name has 1 to ${NAME_BYTES_MAX} bytes and no control characters, unlike ${inspect(name)}`;
}

function sharedName(name: string): Halt {
  const reason = `concurrent steps repeat the name ${inspect(name)}: give each its own name`;
  return new Halt(new NonRetryableError(`${reason}, with its branch or its loop's index`));
}

/** A function may give the failure of a child as the cause of its own error. */
function failedCallIn(error: unknown): ChildFailed | undefined {
  if (!(error instanceof Error) || error instanceof Snooze || error instanceof RetryAfter) return undefined;
  return [error, error.cause].find((each) => each instanceof ChildFailed);
}

function releaseFor(pauses: readonly Pause[]): Outcome {
  const [dueAt, signals, outcomes] = (["dueAt", "signals", "outcomes"] as const)
    .map((field) => pauses.reduce((lowest, { until }) => Math.min(lowest, until[field] ?? Infinity), Infinity))
    .map((lowest) => (lowest < Infinity ? lowest : undefined));
  const delayMs = dueAt === undefined ? 0 : Math.max(Math.ceil(dueAt - performance.now()), 1);
  return { action: "release", delayMs: Math.min(delayMs, DECLINE_MS_MAX), wake: { signals, outcomes } };
}
