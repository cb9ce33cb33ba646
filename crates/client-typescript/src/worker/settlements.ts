/** Sends the outcomes of a worker: acks with its next dequeue if it is busy, others at once. */

import { hasCode, RequestRejected, ValueUnavailable } from "../errors.js";
import { bodyOf, declined, type Outcome, unstorable } from "../tasks/outcome.js";
import { sleep } from "../time.js";
import type { Cluster } from "../transport/cluster.js";
import { STORE_PAUSE_MS } from "../transport/envelopes.js";
import { withField } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";
import { pathOf, type Request } from "../transport/request.js";
import type { Changes } from "./changes.js";
import type { Journal } from "./journal.js";
import type { Lease } from "./lease.js";

/** An ack that waits for a dequeue, with its JSON. */
export interface Ack {
  lease: Lease;
  outcome: Outcome;
  item: string;
}

// Limit of the acks that one dequeue carries, in UTF-16 code units.
const CARRIED_LENGTH_MAX = 128 << 10;
const RETRY_DELAY_MS = 500;

/** The outcomes that the cluster has not confirmed yet. Their leases are extended until it has. */
export class Settlements {
  /** The leases with a request of their own. Each still uses a slot. */
  readonly inFlight: Set<Lease> = new Set();
  /** The number of jobs that are on their way back without having started. */
  returning: number = 0;
  readonly #sender: Cluster;
  readonly #journal: Journal;
  readonly #changes: Changes;
  readonly #closed: AbortSignal;
  readonly #deployWaitMs: number;
  #waiting: Ack[] = [];
  #waitingLength = 0;
  #isCarrying = false;

  constructor(sender: Cluster, journal: Journal, changes: Changes, closed: AbortSignal, deployWaitMs: number) {
    this.#sender = sender;
    this.#journal = journal;
    this.#changes = changes;
    this.#closed = closed;
    this.#deployWaitMs = deployWaitMs;
  }

  /** `key` is the idempotency key, if the watchdog may send the outcome too. */
  add(lease: Lease, outcome: Outcome, key?: string): void {
    lease.isHeld = false;
    if (this.#isCarrying && outcome.action === "ack") {
      const item = withField(
        lease.attempt.withReport(bodyOf(outcome), outcome),
        "action",
        `"ack","lease":${JSON.stringify(lease.id)}`,
      );
      if (this.#waitingLength + item.length <= CARRIED_LENGTH_MAX && !this.#sender.codec.needsStore(item)) {
        this.#waiting.push({ lease, outcome, item });
        this.#waitingLength += item.length;
        return;
      }
    }
    void this.#send(lease, outcome, key);
  }

  /** Sends an outcome at once. */
  send(lease: Lease, outcome: Outcome, key?: string): Promise<void> {
    lease.isHeld = false;
    return this.#send(lease, outcome, key);
  }

  /** While this is set, acks wait for `take`. Otherwise they are sent at once. */
  setCarrying(isCarrying: boolean): void {
    this.#isCarrying = isCarrying;
    if (!isCarrying) this.confirm(this.take(), []);
  }

  /** Returns the waiting acks for a dequeue. The caller must pass them to `confirm`. */
  take(): Ack[] {
    this.#waitingLength = 0;
    return this.#waiting.splice(0);
  }

  /** Ends the leases of acks that a dequeue has settled. An ack can be repeated, and on its own gets its own error. */
  confirm(acks: readonly Ack[], results: readonly Api["SettledItem"][]): void {
    for (const [position, { lease, outcome }] of acks.entries()) {
      if (results[position]?.status === 200) {
        lease.end();
        this.#journal.settled(lease, outcome, "succeeded");
      } else {
        void this.#send(lease, outcome);
      }
    }
  }

  async #send(lease: Lease, wanted: Outcome, key?: string): Promise<void> {
    this.inFlight.add(lease);
    if (!lease.hasStarted) this.returning += 1;
    let outcome = wanted;
    let state = await this.#store(lease, outcome, key);
    if (outcome.action === "release" && outcome.startOver && refusesStartOver(state)) {
      outcome = { action: "nack", error: `the job cannot start over: ${state.message}`, dead: false };
      if (state.code === "forbidden") outcome = declined(outcome, this.#deployWaitMs);
      state = await this.#store(lease, outcome);
    }
    if (isUnacceptable(state) && lease.attempt.dropProgress()) state = await this.#store(lease, outcome);
    if (isUnacceptable(state)) {
      outcome = unstorable(outcome.action === "ack" ? "result" : "outcome", state.problem.detail);
      state = await this.#store(lease, outcome);
    }
    // Without a retention, the first ack has removed the job.
    if (hasCode(state, "lease_not_found") && outcome.action === "ack" && lease.wasSettledAside?.()) state = "succeeded";
    if (!lease.hasStarted) this.returning -= 1;
    lease.end();
    this.#journal.settled(lease, outcome, state);
    this.inFlight.delete(lease);
    this.#changes.notify();
  }

  /** Repeats a settlement with one key until the cluster answers. An outage counts against no lease. */
  async #store(lease: Lease, outcome: Outcome, key?: string): Promise<Api["TaskState"] | "declined" | Error> {
    const request = requestOf(lease, outcome, key);
    for (;;) {
      try {
        // A release has no report.
        if (outcome.action === "release" && lease.attempt.live) await lease.attempt.live.flush();
        const { state, attempt } = await this.#sender.send<Api["Settled"]>(request);
        return outcome.action === "nack" && attempt === lease.attempt.task.attempt - 1 ? "declined" : state;
      } catch (error) {
        if (error instanceof RequestRejected || this.#closed.aborted) return error as Error;
        await sleep(error instanceof ValueUnavailable ? STORE_PAUSE_MS : RETRY_DELAY_MS, this.#closed);
      }
    }
  }
}

export function requestOf(lease: Lease, outcome: Outcome, key: string | undefined): Request {
  const body = outcome.action === "release" ? bodyOf(outcome) : lease.attempt.withReport(bodyOf(outcome), outcome);
  const headline = outcome.action === "nack" ? outcome.headline : undefined;
  return { method: "POST", path: pathOf("leases", lease.id, outcome.action), body, key, headline, expects: "state" };
}

/** Returns true for a rejection after which the lease goes on. */
function refusesStartOver(state: unknown): state is RequestRejected {
  if (!(state instanceof RequestRejected) || hasCode(state, "lease_lost", "lease_not_found")) return false;
  return (state.problem.state ?? "leased") === "leased";
}

function isUnacceptable(state: unknown): state is RequestRejected {
  return state instanceof RequestRejected && (state.status === 400 || state.status === 413);
}
