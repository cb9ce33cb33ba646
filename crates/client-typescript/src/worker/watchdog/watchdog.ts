/**
 * Acts for the workers of a process while its event loop is blocked. They share one thread, which `thread.ts` describes.
 *
 * A job costs no message between the threads, unless it fails or has a large result.
 */

import { once } from "node:events";
import { performance } from "node:perf_hooks";
import { nextTick } from "node:process";
import { clearInterval, setInterval } from "node:timers";
import { Worker as Thread } from "node:worker_threads";
import { SLOTS_MAX } from "../../tasks/checks.js";
import { bodyOf, type Outcome } from "../../tasks/outcome.js";
import { within } from "../../time.js";
import { keepFresh } from "../../transport/addresses.js";
import { urlsOf } from "../../transport/cluster.js";
import type { Codec } from "../../transport/codec.js";
import { newKey } from "../../transport/request.js";
import type { Journal } from "../journal.js";
import type { Lease } from "../lease.js";
import { requestOf } from "../settlements.js";
import {
  ACK,
  ACK_LENGTH,
  END,
  JOB_CELLS,
  JOBS,
  LIMIT,
  type Message,
  NO_LIMIT,
  REVOKED,
  SESSION,
  SETTLED,
  START,
  STARTING,
  TICK,
  USED,
  type Watch,
} from "./shared.js";
import { SOURCE } from "./source.js";

const TICK_MS = 100;
const START_MS = 5_000;
// Time from which a blocked event loop is logged.
const REPORT_AFTER_MS = 5_000;
// A slot can have a running function, a hung one, and outcomes that are waiting or being sent.
const JOBS_PER_SLOT = 5;

let shared: { thread: Thread; ready: Promise<unknown> } | undefined;
const journals = new Map<number, Journal>();
let lastId = 0;

export class Watchdog {
  readonly #id = ++lastId;
  readonly #cells = new BigInt64Array(new SharedArrayBuffer(8 * (JOBS + JOB_CELLS * JOBS_PER_SLOT * SLOTS_MAX)));
  readonly #bytes = Buffer.from(this.#cells.buffer);
  readonly #free: number[] = [];
  readonly #positions = new Map<Lease, number>();

  constructor(readonly codec: Codec) {}

  /** Watches until the signal is aborted. Without its thread, the worker goes on with a warning. */
  async start(watch: Omit<Watch, "cells" | "environment">, journal: Journal, closed: AbortSignal): Promise<void> {
    const timer = setInterval(() => {
      const now = Math.round(performance.now());
      const pauseMs = now - (Number(Atomics.exchange(this.#cells, TICK, BigInt(now))) || now);
      if (pauseMs > REPORT_AFTER_MS)
        journal.write(
          "warn",
          `the event loop was blocked for ${(pauseMs / 1000).toFixed(1)} s, which delays all jobs of this worker`,
        );
    }, TICK_MS).unref();
    Atomics.store(this.#cells, TICK, BigInt(Math.round(performance.now())));
    journals.set(this.#id, journal);
    closed.addEventListener("abort", () => {
      clearInterval(timer);
      post({ id: this.#id, kind: "end" });
      journals.delete(this.#id);
      if (journals.size > 0) return;
      void shared?.thread.terminate();
      shared = undefined;
    });
    try {
      shared ??= startThread();
      post({ id: this.#id, kind: "watch", watch: { ...watch, cells: this.#cells, environment: { ...process.env } } });
      await within(START_MS, shared.ready);
    } catch (error) {
      warn(error);
    }
    await keepFresh(urlsOf(watch.connection), closed, (found) => post({ id: this.#id, kind: "addresses", found }));
  }

  readonly setSession = (session: number): void => void Atomics.store(this.#cells, SESSION, BigInt(session));

  /** Notes that a function starts now. Returns false if it must not, because the thread may have released its job. */
  begin(lease: Lease): boolean {
    const position = this.#free.pop() ?? this.#unusedPosition();
    if (position === undefined) return false;
    const token = BigInt(lease.attempt.context.token);
    this.#positions.set(lease, position);
    Atomics.store(
      this.#cells,
      position + END,
      BigInt(Math.min(Math.round(lease.receivedAt + lease.attempt.limitMs), NO_LIMIT)),
    );
    Atomics.store(this.#cells, position + LIMIT, BigInt(Math.min(lease.attempt.limitMs, NO_LIMIT)));
    Atomics.store(this.#cells, position + START, lease.laterLimitMs ? BigInt(Math.round(lease.receivedAt)) : 0n);
    // The thread writes and reads in the opposite order, so at least one of the two sees the other.
    Atomics.store(this.#cells, position, token);
    if (token <= Atomics.load(this.#cells, REVOKED)) return false;
    Atomics.store(this.#cells, STARTING, BigInt(position));
    // From a promise, `nextTick` runs after all promises that are ready.
    void Promise.resolve(this.#hasYielded).then(nextTick);
    return true;
  }

  /** Notes the end of a function. Returns an idempotency key if the thread may send its outcome. */
  end(lease: Lease, outcome: Outcome): string | undefined {
    const position = this.#positions.get(lease);
    if (position === undefined) return undefined;
    this.#positions.delete(lease);
    Atomics.store(this.#cells, position + END, 0n);
    const forget = (): void => {
      Atomics.store(this.#cells, position, 0n);
      Atomics.store(this.#cells, position + ACK_LENGTH, 0n);
      this.#free.push(position);
    };
    if (lease.isHeld) lease.onEnd = forget;
    else forget();
    if (!lease.isHeld) return undefined;
    lease.wasSettledAside = () => Atomics.load(this.#cells, position + SETTLED) === BigInt(lease.attempt.context.token);
    const ack = outcome.action === "ack" && lease.attempt.withReport(bodyOf(outcome), outcome);
    if (ack && Buffer.byteLength(ack) <= 8 * (JOB_CELLS - ACK)) {
      Atomics.store(this.#cells, position + ACK_LENGTH, BigInt(this.#bytes.write(ack, 8 * (position + ACK))));
      return undefined;
    }
    // An ack can be repeated without one.
    const key = outcome.action === "ack" ? undefined : newKey();
    const request = requestOf(lease, outcome, key);
    // The thread has no store, so it only extends this lease.
    if (outcome.action !== "nack" && this.codec.needsStore(request.body ?? "")) return undefined;
    post({ id: this.#id, kind: "outcome", token: Atomics.load(this.#cells, position), request });
    return key;
  }

  #unusedPosition(): number | undefined {
    const position = Number(Atomics.load(this.#cells, USED)) || JOBS;
    if (position === this.#cells.length) return undefined;
    Atomics.store(this.#cells, USED, BigInt(position + JOB_CELLS));
    return position;
  }

  readonly #hasYielded = (): void => void Atomics.store(this.#cells, STARTING, 0n);
}

function startThread(): NonNullable<typeof shared> {
  // The options of the process can name a script or a loader that the thread must not run.
  const thread = new Thread(SOURCE, { eval: true, execArgv: [], env: { ...process.env, NODE_OPTIONS: "" } });
  thread.on("error", warn).unref();
  return { thread, ready: once(thread, "message") };
}

function post(message: Message): void {
  shared?.thread.postMessage(message);
}

function warn(error: unknown): void {
  const effect = "jobs that block the event loop can run twice";
  for (const journal of journals.values()) {
    journal.write("warn", `cannot run the thread that extends leases, so ${effect}: ${(error as Error).message}`);
  }
}
