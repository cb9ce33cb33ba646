/** Runs the leased tasks of a worker. A function keeps its slot until it ends, even after its lease is lost. */

import { clearTimeout, setTimeout } from "node:timers";
import { Interrupted } from "../errors.js";
import type { Sender } from "../transport/request.js";
import type { Attempt, LeasedTask } from "./attempt.js";
import type { Changes } from "./changes.js";
import type { Journal } from "./journal.js";
import { Lease } from "./lease.js";
import { type Outcome, ofError, ofResult, RELEASED } from "./outcome.js";
import type { Settlements } from "./settlements.js";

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
const PATIENCE_MS = 5_000;

export class Slots {
  readonly running: Set<Lease> = new Set();
  readonly #size: number;
  readonly #run: (attempt: Attempt) => Promise<unknown>;
  readonly #parts: Parts;
  /** Leases without a slot, each with the timer that releases it. The cluster counts leases, not functions. */
  readonly #waiting = new Map<Lease, NodeJS.Timeout>();
  #seen = new Set<string>();
  #seenEarlier = new Set<string>();
  #isClosed = false;

  constructor(size: number, run: (attempt: Attempt) => Promise<unknown>, parts: Parts) {
    this.#size = size;
    this.#run = run;
    this.#parts = parts;
  }

  /** Acks that wait for the next dequeue do not count, because it settles them first. */
  get free(): number {
    return this.#size - this.running.size - this.#waiting.size - this.#parts.settlements.inFlight.size;
  }

  get holdsLeases(): boolean {
    return [...this.running].some((lease) => lease.isHeld);
  }

  knows(lease: string): boolean {
    return this.#seen.has(lease) || this.#seenEarlier.has(lease);
  }

  receive(task: LeasedTask): void {
    // A new stream repeats the current leases, perhaps with tasks that were just settled.
    if (this.knows(task.lease.id)) return;
    if (this.#seen.size >= SEEN_MAX) {
      this.#seenEarlier = this.#seen;
      this.#seen = new Set([...this.running, ...this.#parts.settlements.inFlight].map((lease) => lease.id));
    }
    this.#seen.add(task.lease.id);
    const lease = new Lease(this.#parts.sender, task, this.#onLost);
    if (this.#isClosed) this.#release(lease);
    else if (this.running.size < this.#size) this.#start(lease);
    else
      this.#waiting.set(
        lease,
        setTimeout(() => this.#release(lease), Math.min(SLOT_WAIT_MS, lease.durationMs / 2)),
      );
  }

  /** Starts no more functions. */
  close(): void {
    this.#isClosed = true;
    for (const lease of this.#waiting.keys()) this.#release(lease);
  }

  interruptAll(): void {
    for (const { attempt } of this.running) attempt.interrupt(new Interrupted("stopping", "the worker is stopping"));
  }

  releaseAll(): void {
    for (const lease of this.running) this.#release(lease);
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
    this.#run(lease.attempt).then(
      (result) => this.#onEnded(lease, ofResult(result)),
      // A function that stops because the worker does has not failed.
      (error) => this.#onEnded(lease, lease.attempt.interruption ? RELEASED : ofError(error)),
    );
  }

  #onEnded(lease: Lease, outcome: Outcome): void {
    this.running.delete(lease);
    if (lease.isHeld) this.#parts.settlements.add(lease, outcome);
    for (const next of this.#waiting.keys()) {
      if (this.running.size >= this.#size) break;
      this.#stopWaiting(next);
      if (next.isHeld) this.#start(next);
    }
    this.#parts.changes.notify();
  }

  readonly #onLost = (lease: Lease): void => {
    const { journal, changes } = this.#parts;
    const { task, interruption } = lease.attempt;
    journal.write("warn", interruption?.message ?? "");
    setTimeout(() => {
      if (this.running.has(lease))
        journal.write("warn", `job ${task.id} ignores task.signal, and keeps its slot until it ends`);
    }, PATIENCE_MS).unref();
    changes.notify();
  };
}
