/**
 * The life of a worker: it declares its queues and schedules, registers, runs tasks, and leaves.
 *
 * After `stop`, it takes no new tasks and finishes the running ones. Those that still run after the grace period are
 * interrupted, and give up their leases when they end.
 */

import { AsyncResource } from "node:async_hooks";
import { setMaxListeners } from "node:events";
import { hostname } from "node:os";
import { ClusterUnavailable, FerryError, OutcomeUnknown } from "../errors.js";
import { checkInteger, SLOTS_MAX } from "../tasks/checks.js";
import { areRunnable, withFailureHandlers } from "../tasks/definitions.js";
import { checkNames } from "../tasks/options.js";
import { safeName } from "../tasks/producer.js";
import type { AnyTask } from "../tasks/task.js";
import { milliseconds, sleep, within } from "../time.js";
import { freshBytes } from "../transport/random.js";
import type { Sender } from "../transport/request.js";
import { untraced } from "../transport/untraced.js";
import { Declaration, LABEL } from "./declaration.js";
import { type Address, addressOf, serveHealth } from "./health.js";
import type { Host } from "./host.js";
import { EVENT_NAMES, type JobEvent, type JobEventName, Journal } from "./journal.js";
import { Lane, laneName, planLanes, RELEASE_MS, type Shared } from "./lane.js";
import { checkOptions, deployWaitOf, limitOf, type WorkerOptions } from "./options.js";
import type { Settings } from "./registration.js";
import { listen } from "./signals.js";

// Time after which a worker that cannot reach the cluster says so.
const PATIENCE_MS = 2_000;
const RETRY_DELAY_MS = 500;
// Number of sessions without a newer worker after which an earlier version counts as a rollback.
const ROLLBACK_SESSIONS = 6;

/** `ferry.worker` creates a worker. */
export class Worker {
  readonly name: string;
  readonly #options: WorkerOptions;
  readonly #shared: Shared;
  /** Of each lane, by its queue. */
  readonly #settings = new Map<string | undefined, Settings>();
  readonly #sessionMs: number;
  readonly #graceMs: number;
  readonly #health: Address | undefined;
  readonly #journal: Journal;
  readonly #stopping = new AbortController();
  readonly #graceOver = new AbortController();
  readonly #closed = new AbortController();
  readonly #started = Promise.withResolvers<void>();
  #lanes: Lane[] = [];
  #failure: unknown;
  #ended: Promise<void> | undefined;

  /** @internal */
  constructor(ferry: Host, tasks: readonly AnyTask[], options: WorkerOptions) {
    checkOptions(options);
    const { resources, labels } = options;
    if (!areRunnable(tasks)) {
      throw new TypeError(
        "a worker needs an array of tasks that have run, as in ferry.worker([welcome], { slots: 16 })",
      );
    }

    this.name = options.name ?? safeName(`${hostname().slice(0, 56)}-${process.pid}-${freshBytes(6).toString("hex")}`);
    this.#options = { ...options };
    this.#sessionMs = milliseconds(options.session ?? "10s", "session");
    for (const [queue, lane] of planLanes(tasks, options))
      this.#settings.set(queue, { ...lane, resources, labels, session_ms: this.#sessionMs });
    this.#graceMs = milliseconds(options.grace ?? "25s", "grace");
    this.#health = options.health === undefined ? undefined : addressOf(options.health);
    this.#journal = new Journal(options.logger);
    // A breakpoint looks like a function that hangs.
    const isDebugged = /--inspect(?!-p)|js-debug/.test(`${process.execArgv} ${process.env.NODE_OPTIONS}`);
    this.#shared = {
      ferry,
      tasks: withFailureHandlers(tasks),
      journal: this.#journal,
      prefetch: options.prefetch,
      deployWaitMs: deployWaitOf(options),
      hungAfterMs: limitOf(options.hungAfter ?? (isDebugged ? Infinity : "10s"), "hungAfter"),
      stopping: this.#stopping.signal,
      graceOver: this.#graceOver.signal,
      fail: (error) => {
        this.#failure ??= error;
        this.#beginStop(this.#graceMs);
      },
    };
    setMaxListeners(0, this.#stopping.signal, this.#graceOver.signal, this.#closed.signal);
  }

  /** True while the worker reaches the cluster, and is not stopping. */
  get isReady(): boolean {
    return (
      !this.#stopping.signal.aborted &&
      this.#lanes.length > 0 &&
      this.#lanes.every((lane) => lane.registration.hasSession)
    );
  }

  /** After `run`, waits until the worker has declared its queues and schedules, and is registered. */
  async started(): Promise<void> {
    if (await Promise.race([this.#started.promise, this.#ended?.then(() => true) ?? true]))
      throw new FerryError(`the worker ${this.name} is not running`);
  }

  /** Changes the slots of a queue that has its own, or else the shared ones. Running jobs go on. */
  setSlots(slots: number, queue?: string): void {
    checkInteger("slots", slots, 1, SLOTS_MAX);
    const settings = this.#settings.get(queue);
    if (settings === undefined)
      throw new TypeError(
        queue
          ? `the queue ${queue} has no slots of its own; name it in queueSlots`
          : "each queue has its own slots; name one",
      );
    settings.slots = slots;
    for (const lane of this.#lanes) lane.changes.notify();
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

  /** Takes no new jobs, and waits until the worker has stopped. Jobs that outlast `grace` are interrupted. */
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
    this.#lanes = Array.from(
      this.#settings,
      ([queue, settings]) =>
        new Lane(laneName(this.name, queue, this.#shared.ferry.codec.prefix), settings, this.#shared),
    );
    const stopListening =
      (this.#options.signals ?? true) ? listen((count) => this.#beginStop(count === 1 ? this.#graceMs : 0)) : undefined;
    try {
      const port = this.#health && (await serveHealth(this.#health, () => this.isReady, this.#closed.signal));
      for (const lane of this.#lanes) await lane.watch(this.#closed.signal);
      const declaration = await this.#connect();
      if (!declaration) return;
      this.#introduce(port, declaration);
      this.#started.resolve();
      await Promise.all(this.#lanes.map((lane) => lane.serve()));
      await within(RELEASE_MS, this.#journal.idle());
      this.#journal.write("info", `worker ${this.name} has stopped`);
      if (this.#failure) throw this.#failure;
    } finally {
      this.#closed.abort();
      stopListening?.();
    }
  }

  /** Returns nothing if the worker was stopped before it has reached the cluster. */
  async #connect(): Promise<Declaration | undefined> {
    const { signal } = this.#stopping;
    const { cluster, declarations, tasks } = this.#shared.ferry;
    for (let timeoutMs = PATIENCE_MS; !signal.aborted; timeoutMs = Infinity) {
      try {
        const sender: Sender = { send: (request) => cluster.send({ ...request, signal, timeoutMs }) };
        for (const { step } of declarations.schedules.values()) await step.check();
        const { declare, pruneSchedules } = this.#options;
        const runnable = [...tasks.values()].filter((task) => task.declaration.run);
        const declaration = new Declaration(sender, this.#journal, declarations, this.#queues(), runnable, {
          mode: declare === "never" ? "check" : "start",
          force: declare === "always",
          prune: pruneSchedules !== false,
          rollback_after_ms: ROLLBACK_SESSIONS * this.#sessionMs,
        });
        await declaration.send();
        const { version } = declaration.report;
        for (const settings of version ? this.#settings.values() : [])
          settings.labels = { ...settings.labels, [LABEL]: `${version}` };
        await Promise.all(this.#lanes.map(({ registration }) => registration.endEarlierSession(signal)));
        await Promise.all(this.#lanes.map(({ registration }) => registration.register(signal)));
        void declaration.repeat(signal);
        return declaration;
      } catch (error) {
        if (signal.aborted) break;
        if (!(error instanceof ClusterUnavailable || error instanceof OutcomeUnknown)) throw error;
        this.#journal.write("warn", `waiting for the cluster: ${error.message}`);
        await sleep(RETRY_DELAY_MS, signal);
      }
    }
    return undefined;
  }

  #queues(): string[] {
    return [...this.#settings.values()].flatMap(({ queues }) => queues);
  }

  #introduce(healthPort: number | undefined, { report }: Declaration): void {
    const { cluster, declarations } = this.#shared.ferry;
    const counts = Array.from(
      this.#settings,
      ([queue, { slots }]) => `${slots} ${slots === 1 ? "slot" : "slots"}${queue ? ` for ${queue}` : ""}`,
    );
    const lines = [
      `worker ${this.name} is ready: ${counts.join(", ")}`,
      `cluster    ${cluster.urls.join(", ")}`,
      `queues     ${this.#queues().join(", ")}`,
      `tasks      ${[...this.#shared.tasks.keys()].join(", ")}`,
    ];
    const active = [...declarations.schedules.keys()].filter(
      (name) => !report.unapplied.some(({ schedule }) => schedule === name),
    );
    if (active.length > 0) lines.push(`schedules  ${active.join(", ")}`);
    if (healthPort) lines.push(`health     port ${healthPort}`);
    this.#journal.write("info", lines.join("\n"));
  }
}
