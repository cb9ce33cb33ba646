/** A lane is some queues with their slots. The cluster knows each lane as a worker of its own. */

import { createHash } from "node:crypto";
import { once, setMaxListeners } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { Collector } from "../tasks/batch.js";
import { SLOTS_MAX } from "../tasks/checks.js";
import { describe } from "../tasks/outcome.js";
import { NAME_LENGTH_MAX } from "../tasks/producer.js";
import type { AnyTask, Declaration } from "../tasks/task.js";
import { within } from "../time.js";
import { Changes } from "./changes.js";
import { Dequeues } from "./dequeues.js";
import type { Host } from "./host.js";
import type { Journal } from "./journal.js";
import type { WorkerOptions } from "./options.js";
import { Registration, type Settings } from "./registration.js";
import { Settlements } from "./settlements.js";
import { type Parts, type Setup, Slots } from "./slots.js";
import { Watchdog } from "./watchdog/watchdog.js";

// Times after the grace period: for the functions to end, and for releasing their tasks.
const INTERRUPT_MS = 1_000;
export const RELEASE_MS = 3_000;

/** The parts of a worker that its lanes share. */
export interface Shared {
  ferry: Host;
  tasks: ReadonlyMap<string, Declaration>;
  journal: Journal;
  prefetch: number | undefined;
  deployWaitMs: number;
  hungAfterMs: number;
  stopping: AbortSignal;
  graceOver: AbortSignal;
  /** Stops the worker with an error. */
  fail: (error: unknown) => void;
}

/** Returns the queues and the slots of each lane, by its queue; the shared one has `undefined`. */
export function planLanes(
  tasks: readonly AnyTask[],
  { slots = 10, ...options }: WorkerOptions,
): Map<string | undefined, { queues: string[]; slots: number }> {
  const queues = [...new Set<string>(options.queues ?? tasks.map((task) => task.queue))];
  const own = new Map(Object.entries(options.queueSlots ?? {}));
  const unknown = [...own.keys()].find((queue) => !queues.includes(queue));
  if (unknown !== undefined)
    throw new TypeError(`queueSlots names ${unknown}, but the worker serves ${queues.join(", ")}`);
  for (const queue of queues.filter((each) => !own.has(each) && !options.resources)) {
    const sizes = tasks.filter((task) => task.queue === queue).map((task) => task.declaration.batch?.size ?? 0);
    if (sizes.length > 0 && !sizes.includes(0))
      own.set(
        queue,
        Math.min(
          sizes.reduce((sum, size) => sum + size),
          SLOTS_MAX,
        ),
      );
  }
  const lanes: ReturnType<typeof planLanes> = new Map();
  if (own.size < queues.length) lanes.set(undefined, { queues: queues.filter((queue) => !own.has(queue)), slots });
  for (const [queue, count] of own) lanes.set(queue, { queues: [queue], slots: count });
  if (options.resources && lanes.size > 1)
    throw new TypeError("queues with their own slots cannot share resources; run a worker for each");
  return lanes;
}

/** Returns the name under which a lane is registered. It leaves room for the prefix. */
export function laneName(worker: string, queue: string | undefined, prefix: string): string {
  if (queue === undefined && !prefix) return worker;
  const name = queue === undefined ? worker : `${worker}.${queue}`;
  const lengthMax = NAME_LENGTH_MAX - prefix.length;
  const digest = createHash("sha256").update(JSON.stringify(name)).digest("hex").slice(0, 10);
  return name.length > lengthMax ? `${name.slice(0, lengthMax - 11)}.${digest}` : name;
}

export class Lane {
  readonly registration: Registration;
  readonly changes: Changes = new Changes();
  readonly #settings: Settings;
  readonly #shared: Shared;
  readonly #prefetch: number | undefined;
  readonly #watchdog: Watchdog;
  readonly #collectors = new Map<string, Collector>();

  /** The lane follows changes of `settings.slots`. */
  constructor(name: string, settings: Settings, shared: Shared) {
    this.#settings = settings;
    this.#shared = shared;
    this.#watchdog = new Watchdog(shared.ferry.codec);
    this.registration = new Registration(shared.ferry.cluster, name, settings, shared.journal);
    this.registration.onSession = this.#watchdog.setSession;
    this.#prefetch = shared.prefetch;
    for (const { name: task, batch } of shared.tasks.values()) {
      if (batch === undefined) continue;
      const isServed = settings.queues.includes(shared.ferry.named(task).queue);
      // The jobs of a batch wait in their slots instead.
      if (isServed) this.#prefetch = 0;
      const onSplit = (count: number, error: unknown): void =>
        shared.journal.write(
          "warn",
          `a batch of ${count} jobs (${task}) failed, so each runs again alone\n${describe(error)}`,
        );
      this.#collectors.set(task, new Collector(batch, () => settings.slots, onSplit));
      if (isServed && batch.size > settings.slots)
        shared.journal.write(
          "warn",
          `the batches of ${task} have only ${settings.slots} jobs, because each takes a slot`,
        );
    }
  }

  watch(closed: AbortSignal): Promise<void> {
    const { ferry, hungAfterMs, journal } = this.#shared;
    return this.#watchdog.start(
      { name: this.registration.name, connection: { ...ferry.connection, ...ferry.codec.portable }, hungAfterMs },
      journal,
      closed,
    );
  }

  /** Runs jobs until the worker stops. Those that still run after the grace period are interrupted. */
  async serve(): Promise<void> {
    const { registration, changes } = this;
    const { ferry, journal, stopping, graceOver, fail, deployWaitMs } = this.#shared;
    const closed = new AbortController();
    setMaxListeners(0, closed.signal);
    const settlements = new Settlements(ferry.cluster, journal, changes, closed.signal, deployWaitMs);
    const parts: Parts = { sender: ferry.cluster, journal, changes, settlements };
    const slots = new Slots(this.#setup(), parts);
    const dequeues = new Dequeues(registration, slots, parts).run(stopping).catch(fail);
    // Both keep the session alive until the last job has ended.
    registration.keepAlive(closed.signal).catch(fail);
    registration.receiveAssignments(closed.signal, (task) => slots.receive([task], 1)).catch(fail);

    await aborted(stopping);
    slots.close();
    for (const collector of this.#collectors.values()) collector.flush();
    changes.notify();
    if (slots.holdsLeases)
      journal.write("info", `worker ${registration.name} is stopping; running jobs: ${slots.running.size}`);
    const drained = dequeues.then(() => registration.drain((lease) => slots.knows(lease)));
    const isSettled = (): boolean => settlements.inFlight.size === 0;
    await Promise.race([
      drained.then(() => changes.until(() => !slots.holdsLeases && isSettled())),
      aborted(graceOver),
    ]);
    for (const lease of slots.running) lease.interrupt("stopping");
    await within(
      INTERRUPT_MS,
      changes.until(() => slots.running.size === 0),
    );
    await within(
      RELEASE_MS,
      drained.then(() => changes.until(isSettled)),
    );
    closed.abort();
    for (const lease of settlements.inFlight) lease.end();
    if (slots.held.length === 0) return registration.deregister();
    void this.#outlast(slots)
      .then(() => changes.until(isSettled))
      .then(() => registration.deregister());
  }

  /** Keeps the session and the leases of the functions that still run, but does not keep their process alive. */
  async #outlast(slots: Slots): Promise<void> {
    for (const lease of slots.held) {
      lease.stopExtending();
      this.#shared.journal.write("warn", `job ${lease.attempt.task.id} keeps its lease until it or this process ends`);
    }
    for (let { held } = slots; held.length > 0; { held } = slots) {
      const answers = await this.registration.extend(held.map(({ attempt }) => attempt.task)).catch(() => []);
      for (const [position, { status }] of answers.entries())
        if (status === 404 || status === 409) held[position]?.end();
      const shortestMs = Math.min(this.#settings.session_ms, ...held.map(({ durationMs }) => durationMs));
      await delay(shortestMs / 3, undefined, { ref: false });
    }
  }

  #setup(): Setup {
    const { ferry, tasks, journal, deployWaitMs } = this.#shared;
    return {
      ...this.#shared,
      settings: this.#settings,
      prefetch: this.#prefetch,
      registration: this.registration,
      watchdog: this.#watchdog,
      inContext: journal.inContext,
      run: (attempt) => {
        attempt.collector = this.#collectors.get(attempt.context.name);
        attempt.stopping = this.#shared.stopping;
        return attempt.perform(ferry, tasks, deployWaitMs);
      },
    };
  }
}

async function aborted(signal: AbortSignal): Promise<void> {
  if (!signal.aborted) await once(signal, "abort");
}
