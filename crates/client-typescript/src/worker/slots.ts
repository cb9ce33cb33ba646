/**
 * Runs the leased tasks of a worker. An interrupted function keeps its slot until it ends or counts as hung.
 *
 * Each function starts in its own callback of the event loop. So it has its own asynchronous context, and the jobs after
 * one that blocks can be released before they use up their time limits.
 */

import { performance } from "node:perf_hooks";
import { clearTimeout, setImmediate, setTimeout } from "node:timers";
import { FerryError } from "../errors.js";
import { SLOTS_MAX } from "../tasks/checks.js";
import { type Outcome, OVERDUE, RELEASED, UNSTARTED } from "../tasks/outcome.js";
import { TIMER_MAX_MS } from "../time.js";
import type { Sender } from "../transport/request.js";
import { untraced } from "../transport/untraced.js";
import type { Attempt, LeasedTask } from "./attempt.js";
import type { Changes } from "./changes.js";
import type { Journal } from "./journal.js";
import { Lease } from "./lease.js";
import { Prefetch } from "./prefetch.js";
import type { Registration } from "./registration.js";
import type { Settlements } from "./settlements.js";
import { PATIENCE_FACTOR, startWaitMs } from "./watchdog/shared.js";
import type { Watchdog } from "./watchdog/watchdog.js";

export interface Setup {
  settings: { readonly slots: number };
  prefetch: number | undefined;
  hungAfterMs: number;
  registration: Registration;
  watchdog: Watchdog;
  run: (attempt: Attempt) => Promise<Outcome>;
  /** Calls a function in the context in which the application has started the worker. */
  inContext: (call: () => void) => void;
  fail: (error: Error) => void;
}

export interface Parts {
  sender: Sender;
  journal: Journal;
  changes: Changes;
  settlements: Settlements;
}

// Number of leases to remember, so that a repeated assignment is not run again.
const SEEN_MAX = 10_000;
// Time for which an assigned task waits for a slot that an interrupted function still uses.
const SLOT_WAIT_MS = 1_000;
// Time after which a function that ignores its signal is reported.
const WARN_AFTER_MS = 5_000;
// Time before which no thread reports the start of a job, unless its lease or limit is short.
const REPORT_MS_MIN = 100;

export class Slots {
  readonly running: Set<Lease> = new Set();
  readonly prefetch: Prefetch;
  readonly #setup: Setup;
  /** The timers of interrupted functions. Those that are no longer in `running` hang. */
  readonly #interrupted = new Map<Lease, NodeJS.Timeout>();
  readonly #parts: Parts;
  /** Leases without a slot, each with the timer that releases it. The cluster counts leases, not functions. */
  readonly #waiting = new Map<Lease, NodeJS.Timeout>();
  #seen = new Set<string>();
  #seenEarlier = new Set<string>();
  #isClosed = false;
  #startedAt = 0;
  /** The number of outcomes that keep their slots from waiting jobs. */
  #urgent = 0;

  constructor(setup: Setup, parts: Parts) {
    this.#setup = setup;
    this.#parts = parts;
    setup.registration.hungLeases = () => this.held.filter((lease) => !this.running.has(lease)).length;
    this.prefetch = new Prefetch(setup.prefetch, (task) =>
      parts.settlements.add(new Lease(parts.sender, task), UNSTARTED),
    );
  }

  /**
   * Returns the numbers of jobs that the next dequeue gets for free slots, and to wait. Acks that wait for it do not
   * count, because it settles them first.
   */
  room(isBusy: boolean): { free: number; waiting: number } {
    const { prefetch } = this;
    const { slots } = this.#setup.settings;
    const { inFlight, returning } = this.#parts.settlements;
    // Later jobs would overtake them.
    if (returning > 0) return { free: 0, waiting: 0 };
    const free = Math.max(slots - this.running.size - this.#waiting.size - prefetch.length - inFlight.size, 0);
    const size = isBusy && (free > 0 || prefetch.mayRefill) ? Math.min(prefetch.size, SLOTS_MAX - slots) : 0;
    return { free, waiting: Math.max(size - prefetch.length, 0) };
  }

  get holdsLeases(): boolean {
    return [...this.running].some((lease) => lease.isHeld);
  }

  /** The leases of the functions that have not ended, including hung ones. */
  get held(): Lease[] {
    return [...new Set([...this.running, ...this.#interrupted.keys()])].filter((lease) => lease.isHeld);
  }

  knows(lease: string): boolean {
    return this.#seen.has(lease) || this.#seenEarlier.has(lease);
  }

  /** Takes the jobs of a response. Those beyond the free slots of its request wait. */
  receive(tasks: LeasedTask[], free: number): void {
    for (const [position, task] of tasks.entries()) {
      if (!this.#remember(task)) continue;
      if (position < free || this.#isClosed) this.#accept(task);
      else this.prefetch.push(task);
    }
    this.fill();
  }

  /** Returns true if the lease is new. */
  #remember(task: LeasedTask): boolean {
    // A new stream repeats the current leases, perhaps with tasks that were just settled.
    if (this.knows(task.lease.id)) return false;
    if (this.#seen.size >= SEEN_MAX) {
      this.#seenEarlier = this.#seen;
      this.#seen = new Set([...this.running, ...this.held, ...this.#parts.settlements.inFlight].map(({ id }) => id));
    }
    this.#seen.add(task.lease.id);
    return true;
  }

  /** Starts the jobs that were fetched ahead, after a slot may have become free. */
  fill(): void {
    while (this.running.size + this.#urgent < this.#setup.settings.slots) {
      const next = this.prefetch.pop();
      if (next === undefined) return;
      this.#accept(next).hasWaited = true;
    }
  }

  #accept(task: LeasedTask): Lease {
    const queue = this.#setup.registration.queues.get(task.queue);
    const lease = new Lease(this.#parts.sender, task, this, queue?.time_limit_ms);
    if (this.#isClosed) this.#release(lease);
    else if (this.running.size < this.#setup.settings.slots) this.#start(lease);
    else
      this.#waiting.set(
        lease,
        setTimeout(
          () => this.#release(lease),
          Math.min(SLOT_WAIT_MS, lease.durationMs / 2, startWaitMs(lease.attempt.limitMs)),
        ),
      );
    return lease;
  }

  /** Starts no more functions. */
  close(): void {
    this.#isClosed = true;
    this.prefetch.releaseAll();
    for (const lease of this.#waiting.keys()) this.#release(lease);
  }

  #release(lease: Lease): void {
    this.#stopWaiting(lease);
    if (lease.isHeld) this.#parts.settlements.add(lease, RELEASED);
    this.#parts.changes.notify();
  }

  #stopWaiting(lease: Lease): void {
    clearTimeout(this.#waiting.get(lease));
    this.#waiting.delete(lease);
  }

  #start(lease: Lease): void {
    this.running.add(lease);
    this.#setup.inContext(() => setImmediate(this.#call, lease, performance.now()));
  }

  readonly #call = (lease: Lease, scheduledAt: number): void => {
    const { attempt } = lease;
    const end = (outcome: Outcome): void => untraced(() => this.#onEnded(lease, outcome));
    const now = performance.now();
    const isLate = now - scheduledAt > startWaitMs(lease.attempt.limitMs, this.#startedAt < scheduledAt);
    lease.hasStarted = !attempt.interruption && !isLate && !this.#isClosed && this.#setup.watchdog.begin(lease);
    if (!lease.hasStarted) {
      end(this.#isClosed ? RELEASED : UNSTARTED);
      return;
    }
    this.#startedAt = now;
    void this.#setup.run(attempt).then(end);
  };

  #onEnded(lease: Lease, result: Outcome): void {
    const isOverdue = lease.hasStarted && performance.now() > lease.receivedAt + (lease.laterLimitMs ?? Infinity);
    let outcome = isOverdue ? OVERDUE : result;
    if (lease.hasWaited && outcome.action === "ack")
      outcome = { action: "ack", result: outcome.result, runningMs: Math.floor(performance.now() - lease.receivedAt) };
    clearTimeout(this.#interrupted.get(lease));
    this.#interrupted.delete(lease);
    const key = this.#setup.watchdog.end(lease, outcome);
    if (lease.hasStarted) this.prefetch.noteEnd(lease.receivedAt);
    const mayHaveReported = performance.now() - lease.receivedAt > Math.min(lease.durationMs / 4, REPORT_MS_MIN);
    if (lease.isHeld && lease.attempt.task.lease.time_limit_ms && mayHaveReported) {
      // The next function could block this outcome until the time limit is over.
      this.#urgent += 1;
      void this.#parts.settlements.send(lease, outcome, key).then(() => {
        this.#urgent -= 1;
        this.#free(lease);
      });
    } else if (lease.isHeld) this.#parts.settlements.add(lease, outcome, key);
    this.#free(lease);
  }

  #free(lease: Lease): void {
    this.running.delete(lease);
    for (const next of this.#waiting.keys()) {
      if (this.running.size >= this.#setup.settings.slots) break;
      this.#stopWaiting(next);
      if (next.isHeld) this.#start(next);
    }
    this.fill();
    this.#parts.changes.notify();
  }

  onLost(lease: Lease): void {
    this.#parts.journal.lost(lease, lease.attempt.interruption?.message ?? "");
    this.#parts.changes.notify();
  }

  onInterrupted(lease: Lease): void {
    const { journal } = this.#parts;
    const { hungAfterMs } = this.#setup;
    journal.write("warn", lease.attempt.interruption?.message ?? "");
    setTimeout(() => {
      if (this.running.has(lease))
        journal.write("warn", `job ${lease.attempt.task.id} ignores task.signal, and keeps its slot`);
    }, WARN_AFTER_MS).unref();
    const leftMs = Math.max(lease.receivedAt + lease.attempt.limitMs - performance.now(), 0);
    const patienceMs = Math.min(leftMs + hungAfterMs, hungAfterMs * PATIENCE_FACTOR, TIMER_MAX_MS);
    if (this.running.has(lease)) this.#abandonAfter(lease, patienceMs);
  }

  #abandonAfter(lease: Lease, delayMs: number): void {
    // An unreachable cluster must not look like a function that hangs.
    const check = (): void =>
      lease.attempt.isRecording ? this.#abandonAfter(lease, WARN_AFTER_MS) : this.#abandon(lease);
    this.#interrupted.set(lease, setTimeout(check, delayMs).unref());
  }

  #abandon(lease: Lease): void {
    const hang = `job ${lease.attempt.task.id} hangs`;
    const hung = [...this.#interrupted.keys()].filter((each) => each === lease || !this.running.has(each));
    if (this.#isClosed) {
      this.#parts.journal.write("error", hang);
    } else if (new Set(hung.map((each) => each.attempt.call)).size < this.#setup.settings.slots) {
      this.#parts.journal.write("error", `${hang}; another job takes its slot`);
    } else {
      const error = new FerryError(`the worker gives up: ${hang}, and too many functions cannot be stopped`);
      this.#parts.journal.write("error", error.message);
      this.#setup.fail(error);
      this.close();
    }
    this.#free(lease);
  }
}
