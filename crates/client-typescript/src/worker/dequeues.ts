/**
 * Fills the free slots of a worker, with one dequeue at a time.
 *
 * While the queues have more tasks than the worker has slots, each dequeue carries the acks since the last one, and
 * does not wait. Otherwise it waits for a task, and acks are sent on their own.
 */

import { performance } from "node:perf_hooks";
import { setImmediate as nextTurn } from "node:timers/promises";
import { hasCode, RequestRejected } from "../errors.js";
import { sleep } from "../time.js";
import { withField } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";
import { pathOf } from "../transport/request.js";
import type { LeasedTask } from "./attempt.js";
import type { Registration } from "./registration.js";
import type { Parts, Slots } from "./slots.js";

// Short, because a node that has lost its network is noticed only after this time.
const WAIT_MS = 3_000;
const RETRY_DELAY_MS = 500;
// Longest delay of a dequeue while more than half of the jobs that were fetched ahead are left.
const REFILL_MS = 20;

export class Dequeues {
  readonly #registration: Registration;
  readonly #slots: Slots;
  readonly #parts: Parts;
  /** Queues that do not exist, each with the time at which it is tried again. */
  readonly #missing = new Map<string, number>();
  #isBusy = false;
  #turn = 0;

  constructor(registration: Registration, slots: Slots, parts: Parts) {
    this.#registration = registration;
    this.#slots = slots;
    this.#parts = parts;
  }

  /** Runs until the signal is aborted. Throws if the cluster refuses the worker. */
  async run(stopping: AbortSignal): Promise<void> {
    const { journal } = this.#parts;
    let hasFailed = false;
    while (!stopping.aborted) {
      try {
        await this.#fill(stopping);
        if (hasFailed) journal.write("info", "the cluster is reachable again");
        hasFailed = false;
      } catch (error) {
        this.#setBusy(false);
        if (stopping.aborted) break;
        if (error instanceof RequestRejected && [400, 401, 403].includes(error.status)) throw error;
        if (hasCode(error, "queue_not_found")) {
          this.#skip((error as RequestRejected).problem.queue);
          continue;
        }
        // If the request has leased tasks, their leases expire.
        if (!hasFailed) journal.write("warn", `cannot take jobs, and keeps trying: ${(error as Error).message}`);
        hasFailed = true;
        await sleep(RETRY_DELAY_MS, stopping);
      }
    }
    this.#setBusy(false);
  }

  async #fill(stopping: AbortSignal): Promise<void> {
    const { prefetch } = this.#slots;
    const rest = prefetch.mayRefill ? prefetch.size / 2 : 0;
    const isWorthwhile = (): boolean => stopping.aborted || prefetch.length <= rest;
    if (!isWorthwhile()) await this.#parts.changes.until(isWorthwhile, REFILL_MS);
    await this.#parts.changes.until(() => {
      this.#slots.fill();
      const { free, waiting } = this.#slots.room(this.#isBusy);
      if (free + waiting > 0) return true;
      // An assigned task can take the slot of an ack, which must not wait for another one.
      this.#parts.settlements.confirm(this.#parts.settlements.take(), []);
      return stopping.aborted;
    });
    // Functions that end in the same turn of the event loop share the request.
    await nextTurn();
    const { free, waiting } = this.#slots.room(this.#isBusy);
    if (stopping.aborted || free + waiting === 0) return;
    const queues = this.#nextQueues();
    if (queues.length > 0) return this.#dequeue(queues, free, waiting, stopping);
    this.#setBusy(false);
    await sleep(RETRY_DELAY_MS, stopping);
  }

  async #dequeue(queues: string[], free: number, waiting: number, stopping: AbortSignal): Promise<void> {
    const { sender, settlements } = this.#parts;
    const acks = settlements.take();
    const waitMs = this.#isBusy ? 0 : WAIT_MS;
    const max = free + waiting;
    const fields = { queues, max, wait_ms: waitMs, worker: this.#registration.name, ...(waiting > 0 && { waiting }) };
    let body = JSON.stringify(fields satisfies Api["DequeueFromRequest"]);
    if (acks.length > 0) body = withField(body, "settle", `[${acks.map((ack) => ack.item).join(",")}]`);
    const sentAt = performance.now();
    let response: Api["DequeueResponse"] = { tasks: [] };
    try {
      response = await sender.send({
        method: "POST",
        path: pathOf("dequeue"),
        body,
        waitMs,
        expects: "tasks",
        signal: stopping,
      });
    } catch (error) {
      // A result may be the cause. The acks are now sent on their own.
      if (acks.length === 0 || !(error instanceof RequestRejected)) throw error;
    } finally {
      settlements.confirm(acks, response.settled ?? []);
    }
    const leased = response.tasks.length;
    // A queue keeps its turn while its next job needs a free slot.
    if (leased + free > 0) this.#turn += 1;
    this.#setBusy(leased >= Math.max(free, 1));
    this.#slots.prefetch.noteDequeue(sentAt, leased === max && waiting > 0);
    this.#slots.receive(response.tasks as LeasedTask[], free);
  }

  /** Each dequeue begins with another queue, so that none of them starves. */
  #nextQueues(): string[] {
    const now = performance.now();
    const queues = this.#registration.pullQueues.filter((queue) => (this.#missing.get(queue) ?? now) <= now);
    const first = this.#turn % queues.length;
    return [...queues.slice(first), ...queues.slice(0, first)];
  }

  #setBusy(isBusy: boolean): void {
    this.#isBusy = isBusy;
    this.#parts.settlements.setCarrying(isBusy);
  }

  #skip(queue: string | null | undefined): void {
    for (const name of queue ? [queue] : this.#registration.pullQueues) {
      if (!this.#missing.has(name)) this.#parts.journal.write("info", `the queue ${name} does not exist yet`);
      this.#missing.set(name, performance.now() + RETRY_DELAY_MS);
    }
  }
}
