/**
 * The thread of the watchdog. While the event loop of a worker is blocked, it:
 *
 * 1. sends the outcomes of ended functions, and extends the leases of running ones;
 * 2. releases the jobs that have not started, and those whose leases the block would use up;
 * 3. ends the process if a function blocks beyond its time limit.
 */

import { writeSync } from "node:fs";
import { performance } from "node:perf_hooks";
import { parentPort } from "node:worker_threads";
import { DECLINE_MS_MAX } from "../../tasks/outcome.js";
import { sleep, within } from "../../time.js";
import { keep } from "../../transport/addresses.js";
import { Cluster } from "../../transport/cluster.js";
import { Codec } from "../../transport/codec.js";
import type { Api } from "../../transport/openapi.js";
import { pathOf, type Request } from "../../transport/request.js";
import {
  ACK,
  ACK_LENGTH,
  END,
  JOB_CELLS,
  JOBS,
  LIMIT,
  type Message,
  PATIENCE_FACTOR,
  REVOKED,
  SESSION,
  SETTLED,
  START,
  STARTING,
  startWaitMs,
  TICK,
  USED,
  type Watch,
} from "./shared.js";

const CHECK_MS = 110;
const BLOCKED_MS = 200;
// With the checks, a third of the shortest session.
const PAUSE_MS = 220;
const REPORT_AFTER_MS = 5_000;
// Time after which no released lease can be on its way. A new cluster would have lower tokens.
const REVOKED_MS = 60_000;
// Time for which the event loop must be blocked, and half of what is left of a time limit.
const SPARE_MS = 500;
const LEAVE_MS = 10_000;
const RELEASED_MAX = 10_000;

const watched = new Map<number, Watched>();

class Watched {
  readonly outcomes = new Map<bigint, Request>();
  readonly #watch: Watch;
  readonly #cluster: Cluster;
  readonly #path: string;
  /** The jobs that were released during a block, each with its tick. */
  readonly #released = new Map<string, bigint>();
  #tick = 0n;
  #tickedAt = performance.now();
  #blockedAt = 0;
  #reportAfterMs = REPORT_AFTER_MS;

  constructor(watch: Watch) {
    process.env = watch.environment;
    this.#watch = watch;
    this.#cluster = new Cluster(watch.connection, new Codec(watch.connection));
    this.#path = pathOf("workers", watch.name);
  }

  async check(): Promise<void> {
    const { cells, name } = this.#watch;
    const blockedMs = this.#blockedMs();
    if (this.outcomes.size > 0) {
      const started = this.#started();
      for (const token of this.outcomes.keys()) if (!started.has(token)) this.outcomes.delete(token);
    }
    if (blockedMs < BLOCKED_MS) {
      if (performance.now() - this.#blockedAt > REVOKED_MS) {
        Atomics.store(cells, REVOKED, 0n);
        this.#released.clear();
      }
      return;
    }
    this.#blockedAt = performance.now();
    // The next check tries again.
    await this.#settle(blockedMs).catch(() => {});
    await sleep(PAUSE_MS);
    // The whole process may have been suspended.
    if (this.#blockedMs() < blockedMs) return;
    const block = `the event loop of worker ${name} has been blocked for ${Math.round(blockedMs / 1000)} s`;
    if (this.#isHung(blockedMs)) return giveUp(`${block}, beyond the time limit of a job`);
    if (blockedMs > this.#reportAfterMs) {
      this.#reportAfterMs *= 4;
      log(`WARN  ${block}`);
    }
  }

  /** Ends the session. Only the jobs whose functions are running lose their leases. */
  async leave(): Promise<void> {
    if (!(await this.#ownLeases())) return;
    await this.#cluster.send({ method: "POST", path: `${this.#path}/drain` });
    await this.#settle(Infinity);
    await this.#cluster.send({ method: "DELETE", path: this.#path });
  }

  #blockedMs(): number {
    const tick = Atomics.load(this.#watch.cells, TICK);
    if (tick !== this.#tick) {
      this.#tick = tick;
      this.#tickedAt = performance.now();
      this.#reportAfterMs = REPORT_AFTER_MS;
    }
    return performance.now() - this.#tickedAt;
  }

  /** Returns the end of the time limit for each token. */
  #started(): Map<bigint, number> {
    const { cells } = this.#watch;
    const jobs = new Map<bigint, number>();
    for (let position = JOBS; position < Atomics.load(cells, USED); position += JOB_CELLS) {
      const token = Atomics.load(cells, position);
      if (token) jobs.set(token, Number(Atomics.load(cells, position + END)));
    }
    return jobs;
  }

  /** Returns the age of each attempt whose time limit waits for that, by its token. */
  #runningMs(): Map<bigint, number> {
    const { cells } = this.#watch;
    const now = this.#blockedMs() + Number(this.#tick);
    const ages = new Map<bigint, number>();
    for (let position = JOBS; position < Atomics.load(cells, USED); position += JOB_CELLS) {
      const token = Atomics.load(cells, position);
      const start = Number(Atomics.load(cells, position + START));
      if (token && start) ages.set(token, Math.max(Math.floor(now - start), 0));
    }
    return ages;
  }

  /** Returns the time since each function that may be the cause of the block has exceeded its limit within it. */
  #overdueMs(blockedMs: number): number[] {
    const all = [...watched.values()];
    const starting = all.flatMap((each) => {
      const position = Number(Atomics.load(each.#watch.cells, STARTING));
      return position ? [Number(Atomics.load(each.#watch.cells, position + END))] : [];
    });
    const ends = starting.length > 0 ? starting : all.flatMap((each) => [...each.#started().values()]);
    return ends.filter(Boolean).map((end) => blockedMs - Math.max(end - Number(this.#tick), 0));
  }

  #isHung(blockedMs: number): boolean {
    const hungAfterMs = Math.max(...Array.from(watched.values(), (each) => each.#watch.hungAfterMs));
    const overdue = this.#overdueMs(blockedMs);
    if (overdue.length > 0 && overdue.every((ms) => ms > hungAfterMs)) return true;
    return overdue.some((ms) => ms > hungAfterMs * PATIENCE_FACTOR);
  }

  /** Returns nothing if the name of the worker belongs to another process. */
  async #ownLeases(): Promise<Api["WorkerLease"][] | undefined> {
    const { session, leases = [] } = await this.#cluster.send<Api["WorkerDocument"]>({
      method: "GET",
      path: this.#path,
    });
    return session && BigInt(session) === Atomics.load(this.#watch.cells, SESSION) ? leases : undefined;
  }

  async #sendOutcomes(leases: Api["WorkerLease"][]): Promise<void> {
    const { cells } = this.#watch;
    const ids = new Map(leases.map((lease) => [tokenOf(lease), lease.lease]));
    const sent: Promise<unknown>[] = [];
    for (let position = JOBS; position < Atomics.load(cells, USED); position += JOB_CELLS) {
      const token = Atomics.load(cells, position);
      const id = ids.get(token);
      if (id === undefined) continue;
      const length = Number(Atomics.load(cells, position + ACK_LENGTH));
      const body = Buffer.from(cells.buffer, 8 * (position + ACK), length).toString();
      const request: Request | undefined = body
        ? { method: "POST", path: pathOf("leases", id, "ack"), body }
        : this.outcomes.get(token);
      // Another job may have taken the cells meanwhile.
      if (request && token === Atomics.load(cells, position))
        sent.push(this.#cluster.send(request).then(() => Atomics.store(cells, position + SETTLED, token)));
    }
    await Promise.allSettled(sent);
  }

  async #settle(blockedMs: number): Promise<void> {
    const leases = (await this.#ownLeases()) ?? [];
    await this.#sendOutcomes(leases);
    // This counts as a heartbeat.
    const extended = await this.#send({ action: "extend" }, leases, this.#runningMs());
    const durationOf = (lease: Api["WorkerLease"], position: number): number =>
      Date.parse(extended[position]?.expires_at ?? "") - Date.parse(lease.started_at ?? "") || 0;
    const { cells } = this.#watch;
    const limits = new Map<bigint, number>();
    // A lease can outlast its time limit, so those of recent jobs stand in for it.
    let shortestMs = Infinity;
    for (let position = JOBS; position < Atomics.load(cells, USED); position += JOB_CELLS) {
      const limitMs = Number(Atomics.load(cells, position + LIMIT));
      limits.set(Atomics.load(cells, position), limitMs);
      shortestMs = Math.min(shortestMs, limitMs);
    }
    const late = leases.filter((lease, position) => {
      // If the job was here in an earlier block, the event loop is slow but alive.
      const isPatient = (this.#released.get(lease.task) ?? this.#tick) !== this.#tick;
      const waitMs = startWaitMs(Math.min(durationOf(lease, position), shortestMs), isPatient);
      return !limits.has(tokenOf(lease)) && blockedMs > waitMs;
    });
    await this.#release(late);
    // If a lease outlasts its limit, something waits for the end of its function.
    const ending = leases.filter((lease, position) => durationOf(lease, position) <= (limits.get(tokenOf(lease)) ?? 0));
    await this.#spare(ending, blockedMs);
  }

  /** Gives up the jobs that another one is known to block, before their attempts fail. */
  async #spare(leases: Api["WorkerLease"][], blockedMs: number): Promise<void> {
    const blocker = [...watched.values()].map((each) => each.#watch.cells).find((it) => Atomics.load(it, STARTING));
    if (blocker === undefined || blockedMs < SPARE_MS) return;
    const ends = this.#started();
    ends.delete(Atomics.load(blocker, Number(Atomics.load(blocker, STARTING))));
    const isDue = (lease: Api["WorkerLease"]): boolean =>
      (ends.get(tokenOf(lease)) || Infinity) < Number(this.#tick) + blockedMs + 2 * SPARE_MS;
    await this.#send({ action: "release", lost: true }, leases.filter(isDue));
  }

  async #release(leases: Api["WorkerLease"][]): Promise<void> {
    const { cells } = this.#watch;
    if (this.#released.size > RELEASED_MAX) this.#released.clear();
    for (const lease of leases) {
      this.#released.set(lease.task, this.#tick);
      if (tokenOf(lease) > Atomics.load(cells, REVOKED)) Atomics.store(cells, REVOKED, tokenOf(lease));
    }
    const started = this.#started();
    const unstarted = leases.filter((lease) => !started.has(tokenOf(lease)));
    await this.#send({ action: "nack", decline_ms: DECLINE_MS_MAX, delay_ms: 0 }, unstarted).catch(() => {});
  }

  async #send(fields: object, leases: Api["WorkerLease"][], ages?: Map<bigint, number>): Promise<Api["SettledItem"][]> {
    if (leases.length === 0) return [];
    const settle = leases.map((it) => ({ ...fields, lease: it.lease, running_ms: ages?.get(tokenOf(it)) }));
    const body = JSON.stringify({ settle });
    const request: Request = { method: "POST", path: pathOf("leases", "settle"), body };
    return (await this.#cluster.send<{ settled: Api["SettledItem"][] }>(request)).settled;
  }
}

function tokenOf({ lease }: Api["WorkerLease"]): bigint {
  return BigInt(lease.slice(lease.indexOf(".") + 1));
}

/** Writes to stderr itself, because a logger and `console` need the blocked thread. */
function log(line: string): void {
  try {
    writeSync(2, `${new Date().toISOString()} ${line}\n`);
  } catch {
    // The pipe is full or closed.
  }
}

async function giveUp(reason: string): Promise<void> {
  log(`ERROR the worker gives up: ${reason}`);
  await within(LEAVE_MS, Promise.allSettled(Array.from(watched.values(), (each) => each.leave())));
  process.kill(process.pid, "SIGKILL");
  // The first process of a container survives its own signals.
  const session = new (await import("node:inspector")).Session();
  session.connectToMainThread();
  session.post("Runtime.evaluate", { expression: "process.abort()" });
}

parentPort?.on("message", async (message: Message) => {
  if (message.kind === "outcome") watched.get(message.id)?.outcomes.set(message.token, message.request);
  if (message.kind === "addresses") keep(message.found);
  if (message.kind === "end") watched.delete(message.id);
  if (message.kind !== "watch") return;
  watched.set(message.id, new Watched(message.watch));
  while (watched.has(message.id)) {
    await sleep(CHECK_MS);
    await watched.get(message.id)?.check();
  }
});
parentPort?.postMessage("ready");
