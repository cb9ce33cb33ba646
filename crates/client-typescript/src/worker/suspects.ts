/**
 * Keeps a job that crashes its workers from taking other jobs with it.
 *
 * A job that has lost several leases is a suspect. It does not run beside any other job that has lost one.
 * `docs/guides/deploys.md` has the rule, which all libraries share.
 */

import { performance } from "node:perf_hooks";
import { DECLINE_MS_MAX } from "../tasks/outcome.js";
import { sleep } from "../time.js";
import type { Lease } from "./lease.js";
import type { Settlements } from "./settlements.js";

// Number of lost leases that make a suspect, unless its limit is near.
const LOST_LEASES = 3;
// Time for which a suspect waits, so that the jobs that arrive with it can be declined first.
const START_DELAY_MS = 100;
const START_DELAYS_MAX = 5;
// Bounds of the backoff of a declined job, which grows with the age of its obstacle.
const BACKOFF_MIN_MS = 500;
const BACKOFF_MAX_MS = 15_000;
// Time after which an old cluster may have been upgraded.
const OFF_MS = 60_000;
const REASON = "waits to run apart from other tasks whose workers have died";

/** The jobs that have lost a lease, with true for a suspect. A crash ends all workers of a process. */
const held = new Map<Lease, boolean>();

export class Suspects {
  readonly #settlements: Settlements;

  constructor(settlements: Settlements) {
    this.#settlements = settlements;
  }

  /** Declines a job, or waits until it may start. This leaves most of a short lease or time limit. */
  async admit(lease: Lease, maxLostLeases: number): Promise<void> {
    if (performance.now() - this.#settlements.lackedDeclinesAt < OFF_MS) return;
    const lost = lease.attempt.task.lost_leases ?? 0;
    const isSuspect = lost >= LOST_LEASES || (maxLostLeases > 0 && maxLostLeases <= lost + 2);
    for (const [other, isOtherSuspect] of held) {
      if (!other.isHeld) held.delete(other);
      else if (isSuspect || isOtherSuspect) return this.#decline(lease, performance.now() - other.receivedAt);
    }
    held.set(lease, isSuspect);
    for (let delays = 0; isSuspect && delays < START_DELAYS_MAX; delays++) {
      await sleep(Math.min(START_DELAY_MS, lease.durationMs / 25));
      if (![...this.#settlements.inFlight].some((other) => other.attempt.task.lost_leases)) return;
    }
  }

  #decline(lease: Lease, ageMs: number): void {
    // Tokens are consecutive, so the jobs return at different times.
    const spread = 1 + (Number(lease.attempt.context.token) % 16) / 8;
    const delayMs = Math.round(Math.min(Math.max(ageMs, BACKOFF_MIN_MS), BACKOFF_MAX_MS) * spread);
    this.#settlements.add(lease, { action: "nack", error: REASON, dead: false, declineMs: DECLINE_MS_MAX, delayMs });
  }
}
