/**
 * Keeps the jobs that a worker has fetched ahead, and decides how many more it fetches.
 *
 * `docs/reference/jobs.md` has the rules, which all libraries share.
 */

import { performance } from "node:perf_hooks";
import { clearTimeout, setTimeout } from "node:timers";
import type { LeasedTask } from "./attempt.js";

// Most jobs that may wait, unless the application chooses a number.
const SIZE_MAX = 200;
// Longest wait for a slot. A quarter of the lease applies if that is shorter.
const WAIT_MAX_MS = 400;
// A worker fetches as many ahead as have started and ended in this time.
const RATE_PERIOD_MS = 50;

export class Prefetch {
  /** True if the last dequeue has brought all the waiting jobs that it asked for. */
  mayRefill: boolean = false;
  readonly #max: number;
  readonly #onRelease: (task: LeasedTask) => void;
  readonly #waiting: { task: LeasedTask; deadline: number }[] = [];
  /** The starts of the jobs that ended last. */
  readonly #recent: number[] = [];
  /** The time at which the last dequeue was sent, and true if its jobs had little time left to wait. */
  #sentAt = 0;
  #isSlow = false;
  #fixed: number | undefined;
  #timer: NodeJS.Timeout | undefined;
  #dueAt = Infinity;

  /** A `chosen` size applies whatever the rate, until a job has waited too long. */
  constructor(chosen: number | undefined, onRelease: (task: LeasedTask) => void) {
    this.#fixed = chosen;
    this.#max = chosen ?? SIZE_MAX;
    this.#onRelease = onRelease;
  }

  get length(): number {
    return this.#waiting.length;
  }

  /** The number of jobs that may wait at the moment. */
  get size(): number {
    const oldest = performance.now() - RATE_PERIOD_MS;
    while ((this.#recent[0] ?? Infinity) < oldest) this.#recent.shift();
    return this.#fixed ?? (this.#isSlow ? 0 : this.#recent.length);
  }

  /** The wait of its jobs begins at `sentAt`, because a response can be late. */
  noteDequeue(sentAt: number, mayRefill: boolean): void {
    this.#sentAt = sentAt;
    this.#isSlow = performance.now() - sentAt > WAIT_MAX_MS / 2;
    this.mayRefill = mayRefill;
  }

  push(task: LeasedTask): void {
    const leaseMs = Date.parse(task.lease.expires_at) - Date.parse(task.started_at ?? "") || Infinity;
    const deadline = this.#sentAt + Math.min(WAIT_MAX_MS, leaseMs / 4);
    this.#waiting.push({ task, deadline });
    this.#schedule(deadline);
  }

  /** Removes the next job that may start. */
  pop(): LeasedTask | undefined {
    // The timer is late if a function has blocked the event loop.
    if (this.#dueAt <= performance.now()) this.#onDue();
    return this.#waiting.shift()?.task;
  }

  noteEnd(startedAt: number): void {
    if (performance.now() - startedAt > RATE_PERIOD_MS) return;
    if (this.#recent.push(startedAt) > this.#max) this.#recent.shift();
  }

  /** Returns all jobs to their queues, so that they keep their order. */
  releaseAll(): void {
    this.mayRefill = false;
    for (const { task } of this.#waiting.splice(0)) this.#onRelease(task);
  }

  #schedule(deadline: number): void {
    if (deadline >= this.#dueAt) return;
    clearTimeout(this.#timer);
    this.#dueAt = deadline;
    this.#timer = setTimeout(() => this.#onDue(), Math.max(deadline - performance.now(), 0) + 1).unref();
  }

  #onDue(): void {
    this.#dueAt = Infinity;
    const deadline = Math.min(...this.#waiting.map((each) => each.deadline));
    if (deadline > performance.now()) {
      this.#schedule(deadline);
      return;
    }
    this.#fixed = undefined;
    this.releaseAll();
  }
}
