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
// Difference between the ends of a time limit here and in the cluster.
const LIMIT_MARGIN_MS = 50;
const INQUIRY_MS = 5_000;
const DURATION_DEFAULT_MS = 30_000;

const REASONS: Record<Interrupted["code"], string> = {
  cancelled: "was cancelled",
  time_limit: "has exceeded its time limit",
  lease_lost: "has lost its lease: it has expired, was taken back, or reached a time limit",
  stopping: "is interrupted, because the worker is stopping",
};

export interface Observer {
  onInterrupted(lease: Lease): void;
  /** Called if the cluster refuses an extension before the function has ended. */
  onLost?(lease: Lease): void;
}

/**
 * A lease that is extended in the background until `end` is called or the cluster refuses. An interruption does not end
 * it, so the key, the locks and the failure handler of a job wait for its function.
 */
export class Lease {
  readonly id: string;
  readonly attempt: Attempt;
  readonly receivedAt: number = performance.now();
  /** The duration of the first lease, which a time limit can shorten. */
  readonly durationMs: number;
  /** False once the lease is being settled or is lost. */
  isHeld: boolean = true;
  isExtended: boolean = true;
  hasStarted: boolean = false;
  /** True if the job was fetched ahead. */
  hasWaited: boolean = false;
  /** A time limit that the cluster enforces only once it knows the start. */
  laterLimitMs: number | undefined;

  /** Returns true if the watchdog has stored the outcome. */
  wasSettledAside: (() => boolean) | undefined;
  /** Called at the end of the extensions. */
  onEnd: (() => void) | undefined;
  readonly #sender: Sender | undefined;
  readonly #observer: Observer | undefined;
  #extendedAt = this.receivedAt;
  #timer: NodeJS.Timeout | undefined;
  #limitTimer: NodeJS.Timeout | undefined;

  /** Without a sender, another program extends the lease. */
  constructor(sender: Sender | undefined, task: LeasedTask, observer?: Observer, queueLimitMs?: number | null) {
    this.id = task.lease.id;
    this.attempt = new Attempt(task, this);
    this.#sender = sender;
    this.#observer = observer;
    this.laterLimitMs = (sender && task.lease.time_limit_ms) ?? undefined;
    const durationMs = Date.parse(task.lease.expires_at) - Date.parse(task.started_at ?? "");
    this.durationMs = Math.min(durationMs > 0 ? durationMs : DURATION_DEFAULT_MS, this.laterLimitMs ?? Infinity);
    const limitMs = this.laterLimitMs ?? task.time_limit_ms;
    this.attempt.limitMs = limitMs ?? queueLimitMs ?? Infinity;
    if (sender) this.#schedule(sender);
    // An extension at the limit decides the other cases: the queue may have changed, and an outage does not count.
    const exceed = (): unknown => (sender && this.attempt.isRecording) || this.interrupt("time_limit");
    if (limitMs && limitMs <= TIMER_MAX_MS) this.#limitTimer = setTimeout(exceed, limitMs);
  }

  get isOverdue(): boolean {
    return performance.now() + LIMIT_MARGIN_MS >= this.receivedAt + this.attempt.limitMs;
  }

  stopExtending(): void {
    this.isExtended = false;
    clearTimeout(this.#timer);
    clearTimeout(this.#limitTimer);
  }

  end(): void {
    this.isHeld = false;
    this.stopExtending();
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

  /** Asks the function to stop. */
  interrupt(cause: Interrupted["code"], reason?: string): void {
    if (!this.isHeld || this.attempt.interruption) return;
    const code = cause === "lease_lost" && this.isOverdue ? "time_limit" : cause;
    const limit = code === "time_limit" && this.isOverdue ? ` of ${this.attempt.limitMs / 1000} s` : "";
    this.attempt.interrupt(new Interrupted(code, `job ${this.attempt.task.id} ${reason ?? REASONS[code] + limit}`));
    this.#observer?.onInterrupted(this);
  }

  #extension(fields = "{}"): Request {
    const runningMs = Math.floor(performance.now() - this.receivedAt);
    const body = this.laterLimitMs ? withField(fields, "running_ms", String(runningMs)) : fields;
    return { method: "POST", path: pathOf("leases", this.id, "extend"), body };
  }

  /** Returns the time of the next extension. Those that only watch for a cancellation become rarer. */
  #dueAt(): number {
    const watchMs = Math.min(Math.max((this.#extendedAt - this.receivedAt) / 4, WATCH_MIN_MS), WATCH_MAX_MS);
    const dueAt = this.#extendedAt + Math.min(this.durationMs * EXTEND_AFTER, watchMs);
    const limitAt = this.receivedAt + this.attempt.limitMs + LIMIT_MARGIN_MS;
    return this.#extendedAt < limitAt ? Math.min(dueAt, limitAt) : dueAt;
  }

  #schedule(sender: Sender): void {
    const delayMs = Math.min(Math.ceil(this.#dueAt() - performance.now()), WATCH_MIN_MS);
    this.#timer = setTimeout(() => this.#tick(sender), Math.max(delayMs, 1));
  }

  async #tick(sender: Sender): Promise<void> {
    if (this.attempt.hasNews || performance.now() + 2 >= this.#dueAt()) await this.#extend(sender);
    if (this.isExtended) this.#schedule(sender);
  }

  async #extend(sender: Sender): Promise<void> {
    const { attempt } = this;
    const hasNews = attempt.hasNews && !attempt.reportLoading;
    if (hasNews) attempt.hasNews = false;
    this.#extendedAt = performance.now();
    try {
      const body = hasNews ? attempt.withReport("{}") : "{}";
      const extended = await sender.send<Api["Extended"]>(this.#extension(body));
      this.laterLimitMs = undefined;
      attempt.heed(extended);
    } catch (error) {
      if (hasCode(error, "lease_lost", "lease_not_found", "wrong_state")) {
        this.interrupt("lease_lost");
        if (this.isHeld) this.#observer?.onLost?.(this);
        this.end();
        return;
      }
      // The lease may still be valid.
      if (error instanceof RequestRejected && error.status === 400) attempt.dropProgress();
      if (error instanceof FerryError) attempt.hasNews ||= hasNews;
    }
  }
}
