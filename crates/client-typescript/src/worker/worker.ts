/**
 * The life of a worker: it declares its queues and schedules, registers, runs tasks, and leaves.
 *
 * After `stop`, it takes no new tasks and finishes the running ones. Those that still run after the grace period are
 * interrupted and released.
 */

import { AsyncResource } from "node:async_hooks";
import { randomBytes } from "node:crypto";
import { once, setMaxListeners } from "node:events";
import { hostname } from "node:os";
import { ClusterUnavailable, OutcomeUnknown } from "../errors.js";
import type { Ferry } from "../ferry.js";
import { checkNames } from "../tasks/options.js";
import { safeName } from "../tasks/producer.js";
import type { AnyTask } from "../tasks/task.js";
import { milliseconds, sleep, within } from "../time.js";
import type { Sender } from "../transport/request.js";
import { untraced } from "../transport/untraced.js";
import { Changes } from "./changes.js";
import { Declaration } from "./declare/declaration.js";
import { Dequeues } from "./dequeues.js";
import { EVENT_NAMES, type JobEvent, type JobEventName } from "./events.js";
import { Journal } from "./journal.js";
import { checkOptions, limitOf, type WorkerOptions } from "./options.js";
import { Registration, type Settings } from "./registration.js";
import { Settlements } from "./settlements.js";
import { listen } from "./signals.js";
import { type Parts, Slots } from "./slots.js";
import { Watchdog } from "./watchdog/watchdog.js";

// Time after which a worker that cannot reach the cluster says so.
const PATIENCE_MS = 2_000;
const RETRY_DELAY_MS = 500;
// Times after the grace period: for the functions to end, and for releasing their tasks.
const INTERRUPT_MS = 1_000;
const RELEASE_MS = 3_000;

/** `ferry.worker` creates a worker. */
export class Worker {
  readonly name: string;
  readonly #ferry: Ferry;
  readonly #tasks: ReadonlyMap<string, AnyTask["declaration"]>;
  readonly #settings: Settings;
  readonly #graceMs: number;
  readonly #deployWaitMs: number;
  readonly #hungAfterMs: number;
  readonly #declare: string;
  readonly #watchdog: Watchdog;
  readonly #hasSignals: boolean;
  readonly #journal: Journal;
  readonly #stopping = new AbortController();
  readonly #graceOver = new AbortController();
  readonly #closed = new AbortController();
  #ended: Promise<void> | undefined;

  /** @internal */
  constructor(ferry: Ferry, tasks: readonly AnyTask[], options: WorkerOptions) {
    checkOptions(options);
    const { slots = 10, resources, labels } = options;
    if (!Array.isArray(tasks) || tasks.length === 0 || !tasks.every((task) => task?.declaration?.run)) {
      throw new TypeError(
        "a worker needs an array of tasks that have run, as in ferry.worker([welcome], { slots: 16 })",
      );
    }
    const queues = [...new Set<string>(options.queues ?? tasks.map((task) => task.queue))];
    this.name = options.name ?? safeName(`${hostname().slice(0, 60)}-${process.pid}-${randomBytes(2).toString("hex")}`);
    this.#ferry = ferry;
    this.#tasks = new Map(tasks.map((task) => [task.name, task.declaration]));
    this.#settings = {
      queues,
      slots,
      resources,
      labels,
      session_ms: milliseconds(options.session ?? "10s", "session"),
    };
    this.#graceMs = milliseconds(options.grace ?? "25s", "grace");
    this.#deployWaitMs = limitOf(options.deployWait ?? "1h", "deployWait");
    // A breakpoint looks like a function that hangs.
    const isDebugged = /--inspect(?!-p)|js-debug/.test(`${process.execArgv} ${process.env.NODE_OPTIONS}`);
    this.#hungAfterMs = limitOf(options.hungAfter ?? (isDebugged ? Infinity : "10s"), "hungAfter");
    this.#declare = options.declare ?? "changes";
    this.#watchdog = new Watchdog(slots);
    this.#hasSignals = options.signals ?? true;
    this.#journal = new Journal(options.logger);
    setMaxListeners(0, this.#stopping.signal, this.#closed.signal);
  }

  /**
   * Runs jobs until the worker has stopped. It waits for a cluster that is unreachable, however long that takes.
   *
   * Throws if the cluster refuses the worker, for example because of its API key, or if too many functions hang.
   */
  run(): Promise<void> {
    if (this.#ended === undefined) {
      const context = new AsyncResource("FerryWorker");
      this.#journal.inContext = (call) => context.runInAsyncScope(call);
      this.#ended = untraced(() => this.#run());
    }
    return this.#ended;
  }

  /** Calls a listener when the cluster has stored the end of an attempt of this worker. Its errors are logged. */
  on(event: JobEventName, listener: (event: JobEvent) => unknown): this {
    if (!EVENT_NAMES.includes(event) || typeof listener !== "function")
      throw new TypeError(`on needs one of the events ${EVENT_NAMES.join(", ")}, and a function`);
    const { listeners } = this.#journal;
    listeners.set(event, [...(listeners.get(event) ?? []), listener]);
    return this;
  }

  /** Takes no new jobs, and waits until the worker has stopped. Jobs that outlast `grace` return to their queues. */
  async stop(options: Pick<WorkerOptions, "grace"> = {}): Promise<void> {
    checkNames(options, ["grace"]);
    this.#beginStop(milliseconds(options.grace ?? this.#graceMs, "grace"));
    await this.#ended?.catch(() => {});
  }

  #beginStop(graceMs: number): void {
    this.#stopping.abort();
    if (this.#ended) void sleep(Math.max(graceMs, 0), this.#closed.signal).then(() => this.#graceOver.abort());
  }

  async #run(): Promise<void> {
    const { cluster } = this.#ferry;
    const registration = new Registration(cluster, this.name, this.#settings, this.#journal);
    registration.onSession = this.#watchdog.setSession;
    const stopListening = this.#hasSignals
      ? listen((count) => this.#beginStop(count === 1 ? this.#graceMs : 0))
      : undefined;
    try {
      const watch = { name: this.name, connection: this.#ferry.connection, hungAfterMs: this.#hungAfterMs };
      await this.#watchdog.start(watch, this.#journal, this.#closed.signal);
      if (await this.#connect(cluster, registration)) await this.#serve(cluster, registration);
    } finally {
      this.#closed.abort();
      stopListening?.();
    }
  }

  /** Returns false if the worker was stopped before it has reached the cluster. */
  async #connect(cluster: Sender, registration: Registration): Promise<boolean> {
    const { signal } = this.#stopping;
    const { declarations } = this.#ferry;
    for (let timeoutMs = PATIENCE_MS; !signal.aborted; timeoutMs = Infinity) {
      try {
        const sender: Sender = { send: (request) => cluster.send({ ...request, signal, timeoutMs }) };
        for (const { step } of declarations.schedules.values()) await step.check();
        const declaration = new Declaration(sender, this.#journal, declarations, this.#settings.queues);
        this.#settings.labels = { ...this.#settings.labels, ...(await declaration.start(this.#declare)) };
        await registration.endEarlierSession(signal);
        await registration.register(signal);
        void declaration.rollBack(this.#settings.session_ms, signal);
        const { slots, queues } = this.#settings;
        const lines = [
          `worker ${this.name} is ready: ${slots} ${slots === 1 ? "slot" : "slots"}`,
          `cluster    ${this.#ferry.cluster.urls.join(", ")}`,
          `queues     ${queues.join(", ")}`,
          `tasks      ${[...this.#tasks.keys()].join(", ")}`,
        ];
        if (declarations.schedules.size > 0) lines.push(`schedules  ${[...declarations.schedules.keys()].join(", ")}`);
        this.#journal.write("info", lines.join("\n"));
        return true;
      } catch (error) {
        if (signal.aborted) break;
        if (!(error instanceof ClusterUnavailable || error instanceof OutcomeUnknown)) throw error;
        this.#journal.write("warn", `waiting for the cluster: ${error.message}`);
        await sleep(RETRY_DELAY_MS, signal);
      }
    }
    return false;
  }

  async #serve(sender: Sender, registration: Registration): Promise<void> {
    const stopping = this.#stopping.signal;
    const changes = new Changes();
    const settlements = new Settlements(sender, this.#journal, changes, this.#closed.signal);
    const parts: Parts = { sender, journal: this.#journal, changes, settlements };
    let refusal: unknown;
    const stopOn = (error: unknown): void => {
      refusal ??= error;
      this.#beginStop(this.#graceMs);
    };
    const slots = new Slots(
      {
        size: this.#settings.slots ?? 1,
        deployWaitMs: this.#deployWaitMs,
        hungAfterMs: this.#hungAfterMs,
        queues: registration.queues,
        watchdog: this.#watchdog,
        run: (attempt) => attempt.run(this.#ferry, this.#tasks),
        inContext: this.#journal.inContext,
        fail: stopOn,
      },
      parts,
    );
    const dequeues = new Dequeues(registration, slots, parts).run(stopping).catch(stopOn);
    // Both keep the session alive until the last job has ended.
    registration.keepAlive(this.#closed.signal).catch(stopOn);
    registration.receiveAssignments(this.#closed.signal, (task) => slots.receive(task)).catch(stopOn);

    await aborted(stopping);
    slots.close();
    changes.notify();
    if (slots.holdsLeases)
      this.#journal.write("info", `worker ${this.name} is stopping; running jobs: ${slots.running.size}`);
    const settled = (async () => {
      await dequeues;
      await registration.drain((lease) => slots.knows(lease));
      await changes.until(() => !slots.holdsLeases && settlements.inFlight.size === 0);
    })();
    await Promise.race([settled, aborted(this.#graceOver.signal)]);
    slots.interruptAll();
    await within(
      INTERRUPT_MS,
      changes.until(() => slots.running.size === 0),
    );
    slots.releaseAll();
    await within(RELEASE_MS, settled);
    this.#closed.abort();
    for (const lease of settlements.inFlight) lease.end();
    await registration.deregister();
    await within(RELEASE_MS, this.#journal.idle());
    this.#journal.write("info", `worker ${this.name} has stopped`);
    if (refusal) throw refusal;
  }
}

async function aborted(signal: AbortSignal): Promise<void> {
  if (!signal.aborted) await once(signal, "abort");
}
