/** The lease on a task. If a process dies, its leases are no longer extended, and other workers get the tasks. */

import { performance } from "node:perf_hooks";
import { clearTimeout, setTimeout } from "node:timers";
import { FerryError, hasCode, Interrupted, RequestRejected } from "../errors.js";
import { sleep, TIMER_MAX_MS } from "../time.js";
import { withField } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";
import { pathOf, type Request, type Sender } from "../transport/request.js";
import { Attempt, type LeasedTask } from "./attempt.js";

// Fraction of its duration after which a lease is extended.
const EXTEND_AFTER = 1 / 3;
// Bounds of the time between the extensions that send reports and notice a cancellation.
const WATCH_MIN_MS = 1_000;
const WATCH_MAX_MS = 10_000;
// Time after the expected end of a lease at which the cluster is asked about it.
const EXPIRY_MARGIN_MS = 50;
const INQUIRY_MS = 5_000;
const DURATION_DEFAULT_MS = 30_000;

/** A lease that is extended in the background until `end` is called or it is lost. */
export class Lease {
  readonly id: string;
  readonly attempt: Attempt;
  readonly receivedAt: number = performance.now();
  /** The duration of the first lease, which a time limit can shorten. */
  readonly durationMs: number;
  /** False once the lease is being settled or is lost. */
  isHeld: boolean = true;
  hasStarted: boolean = false;
  /** A time limit that the cluster enforces only once it knows the start. */
  laterLimitMs: number | undefined;

  /** Returns true if the watchdog has stored the outcome. */
  wasSettledAside: (() => boolean) | undefined;
  /** Called at the end of the extensions. */
  onEnd: (() => void) | undefined;
  readonly #sender: Sender | undefined;
  readonly #onLost: (lease: Lease) => void;
  readonly #leasedAt: number;
  #extendedAt = this.receivedAt;
  #expiresAt = Infinity;
  /** Undefined after the end. */
  #timer: NodeJS.Timeout | undefined;
  #limitTimer: NodeJS.Timeout | undefined;

  /** Without a sender, another program extends the lease. `leasedAt` is for a task that has waited. */
  constructor(sender: Sender | undefined, task: LeasedTask, onLost: (lease: Lease) => void, leasedAt?: number) {
    this.id = task.lease.id;
    this.attempt = new Attempt(task, this);
    this.#sender = sender;
    this.#onLost = onLost;
    this.#leasedAt = leasedAt ?? this.receivedAt;
    this.laterLimitMs = (sender && task.lease.time_limit_ms) ?? undefined;
    const durationMs = this.#sinceStart(task.lease.expires_at) || DURATION_DEFAULT_MS;
    this.durationMs = Math.min(durationMs, this.laterLimitMs ?? Infinity);
    if (sender) this.#schedule(sender);
    // The cluster enforces the limit too, but it may be unreachable.
    const limitMs = task.time_limit_ms;
    if (limitMs && limitMs <= TIMER_MAX_MS) this.#limitTimer = setTimeout(() => this.#exceed(limitMs), limitMs);
  }

  /** Stops the extensions. */
  end(): void {
    this.isHeld = false;
    clearTimeout(this.#timer);
    clearTimeout(this.#limitTimer);
    this.#timer = undefined;
    this.onEnd?.();
    this.onEnd = undefined;
  }

  /** Asks the cluster for the state of the task once this lease has ended there too. Never throws. */
  async stateAfterLoss(): Promise<string | undefined> {
    if (this.attempt.interruption?.code === "cancelled") return "cancelled";
    for (const delayMs of [0, 100, 400, 1_500]) {
      await sleep(delayMs);
      try {
        await this.#sender?.send({ ...this.#extension(), timeoutMs: INQUIRY_MS });
      } catch (error) {
        if (!(error instanceof RequestRejected)) break;
        const { state, attempt } = error.problem;
        if (state !== "leased" || attempt !== this.attempt.task.attempt) return state;
      }
    }
    return undefined;
  }

  /** Ends the lease without a settlement, and asks the function to stop. */
  lose(code: Interrupted["code"], reason: string): void {
    const wasHeld = this.isHeld;
    this.end();
    if (!wasHeld) return;
    this.attempt.interrupt(new Interrupted(code, `job ${this.attempt.task.id} ${reason}`));
    this.#onLost(this);
    if (this.attempt.hasCancelHandler) void this.#delayCancelHandler();
  }

  /** Extends a cancelled lease while steps run, so that the handler gets their results. */
  async #delayCancelHandler(): Promise<void> {
    while (this.attempt.hasRunningSteps) {
      await this.#sender?.send(this.#extension()).catch(() => {});
      await new Promise((resolve) => setTimeout(resolve, this.durationMs * EXTEND_AFTER).unref());
    }
  }

  #extension(fields = "{}"): Request {
    const runningMs = Math.floor(performance.now() - this.receivedAt);
    const body = this.laterLimitMs ? withField(fields, "running_ms", String(runningMs)) : fields;
    return { method: "POST", path: pathOf("leases", this.id, "extend"), body };
  }

  #exceed(limitMs: number): void {
    this.lose("time_limit", `has exceeded its time limit of ${limitMs / 1000} s`);
  }

  /** Returns the time of the next extension. Those that only watch for a cancellation become rarer. */
  #dueAt(): number {
    const watchMs = Math.min(Math.max((this.#extendedAt - this.receivedAt) / 4, WATCH_MIN_MS), WATCH_MAX_MS);
    return Math.min(this.#extendedAt + Math.min(this.durationMs * EXTEND_AFTER, watchMs), this.#expiresAt);
  }

  #schedule(sender: Sender): void {
    const delayMs = Math.min(Math.ceil(this.#dueAt() - performance.now()), WATCH_MIN_MS);
    this.#timer = setTimeout(() => this.#tick(sender), Math.max(delayMs, 1));
  }

  async #tick(sender: Sender): Promise<void> {
    if (this.attempt.hasNews || performance.now() + 2 >= this.#dueAt()) await this.#extend(sender);
    if (this.#timer !== undefined) this.#schedule(sender);
  }

  async #extend(sender: Sender): Promise<void> {
    const { attempt } = this;
    const hasNews = attempt.hasNews && !attempt.reportLoading;
    if (hasNews) attempt.hasNews = false;
    this.#extendedAt = performance.now();
    this.#expiresAt = Infinity;
    try {
      const body = hasNews ? attempt.withReport("{}") : "{}";
      const extended = await sender.send<Api["Extended"]>(this.#extension(body));
      this.laterLimitMs = undefined;
      if (extended.cancelled) return this.lose("cancelled", "was cancelled");
      // The clock of the cluster stands still while it has no leader.
      const end = this.#leasedAt + this.#sinceStart(extended.expires_at);
      if (end > performance.now()) this.#expiresAt = end + EXPIRY_MARGIN_MS;
    } catch (error) {
      if (hasCode(error, "lease_lost", "lease_not_found", "wrong_state")) {
        return this.lose("lease_lost", "has lost its lease: it has expired, was taken back, or reached a time limit");
      }
      // The lease may still be valid.
      if (error instanceof RequestRejected && error.status === 400) attempt.dropProgress();
      if (error instanceof FerryError) attempt.hasNews ||= hasNews;
    }
  }

  /** Returns the milliseconds from the start of the attempt until a time. Both come from the cluster's clock. */
  #sinceStart(time: string): number {
    return Math.max(Date.parse(time) - Date.parse(this.attempt.task.started_at ?? time), 0);
  }
}
