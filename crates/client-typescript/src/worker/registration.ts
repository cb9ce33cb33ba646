/** Registers a worker with the cluster, keeps its session alive, and receives its assignments. */

import { performance } from "node:perf_hooks";
import { hasCode, RequestRejected } from "../errors.js";
import { SLOTS_MAX } from "../tasks/checks.js";
import { sleep } from "../time.js";
import type { Cluster } from "../transport/cluster.js";
import { encode } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";
import { freshBytes } from "../transport/random.js";
import { type Method, pathOf } from "../transport/request.js";
import type { LeasedTask } from "./attempt.js";
import type { Journal } from "./journal.js";

export type Settings = Api["WorkerSettings"] & { slots: number; queues: string[]; session_ms: number };

// Fraction of the session after which a heartbeat is sent.
const HEARTBEAT_AFTER = 1 / 3;
// Interval for reading the settings of the queues.
const SETTINGS_INTERVAL_MS = 30_000;
// Time for each request of a worker that leaves. Without them, its session ends by itself.
const LEAVE_TIMEOUT_MS = 3_000;
const RETRY_DELAY_MS = 500;
// Number of looks at a draining worker without leases, which may be about to delete its name.
const IDLE_LOOKS_MAX = 10;
// All workers of a process share this, because a crash ends them all.
let processName: string | undefined;

export class Registration {
  readonly name: string;
  /** The queues whose tasks are not assigned, but must be dequeued. */
  pullQueues: string[] = [];
  /** The settings of the queues that exist. */
  readonly queues: Map<string, Api["QueueSettings"] | undefined> = new Map();
  /** Called with the number of each new session. */
  onSession: (session: number) => void = () => {};
  /** Counts the leases of hung functions, whose slots have gone to other jobs. */
  hungLeases: () => number = () => 0;
  readonly #cluster: Cluster;
  readonly #settings: Settings;
  readonly #journal: Journal;
  #session: number | undefined;
  #settingsReadAt = 0;
  #isLeaving = false;
  /** The last time at which the cluster has confirmed the session, and the slots that it knows. */
  #confirmedAt = -Infinity;
  #knownSlots = 0;

  constructor(cluster: Cluster, name: string, settings: Settings, journal: Journal) {
    this.name = name;
    this.#cluster = cluster;
    this.#settings = settings;
    this.#journal = journal;
  }

  /** True if the cluster has answered within the duration of a session. */
  get hasSession(): boolean {
    return performance.now() - this.#confirmedAt < this.#settings.session_ms;
  }

  get #slots(): number {
    return Math.min(this.#settings.slots + this.hungLeases(), SLOTS_MAX);
  }

  /** Extends leases, which also counts as a heartbeat. */
  async extend(tasks: LeasedTask[]): Promise<Api["SettledItem"][]> {
    const body = JSON.stringify({ settle: tasks.map(({ lease }) => ({ action: "extend", lease: lease.id })) });
    return (await this.#sendOnce<{ settled: Api["SettledItem"][] }>("POST", pathOf("leases", "settle"), body)).settled;
  }

  /** Ends the leases of an earlier process with this name, which may have started their jobs. */
  async endEarlierSession(signal: AbortSignal): Promise<void> {
    const path = pathOf("workers", this.name);
    try {
      const read = (): Promise<Api["WorkerDocument"]> => this.#cluster.send({ method: "GET", path, signal });
      let { leases, draining } = await read();
      if (leases?.length && draining)
        this.#journal.write("warn", `waiting until an earlier worker ${this.name} has stopped`);
      for (let idleLooks = 0; draining && idleLooks < IDLE_LOOKS_MAX;) {
        if (!leases?.length) idleLooks += 1;
        await sleep(RETRY_DELAY_MS, signal);
        ({ leases, draining } = await read());
      }
      if (!leases?.length) return;
      await this.#cluster.send({ method: "DELETE", path, signal });
      this.#journal.write("warn", `an earlier worker ${this.name} has lost its jobs: ${leases.length}`);
    } catch (error) {
      if (!(error instanceof RequestRejected)) throw error;
    }
  }

  async register(signal: AbortSignal): Promise<void> {
    await this.#readPolicies(signal);
    const slots = this.#slots;
    processName ??= freshBytes(8).toString("hex");
    const { session } = await this.#cluster.send<Api["WorkerDocument"]>({
      method: "PUT",
      path: pathOf("workers", this.name),
      body: encode({ ...this.#settings, slots, process: processName }),
      signal,
    });
    this.#session = session;
    this.#knownSlots = slots;
    this.#confirmedAt = performance.now();
    this.onSession(session ?? 0);
  }

  /** Sends heartbeats until the signal is aborted. Throws if the cluster refuses the worker. */
  async keepAlive(signal: AbortSignal): Promise<void> {
    const path = pathOf("workers", this.name, "heartbeat");
    let wasDrained = false;
    while (!signal.aborted) {
      await sleep(this.#settings.session_ms * HEARTBEAT_AFTER, signal);
      try {
        const { draining } = await this.#cluster.send<Api["Heartbeat"]>({
          method: "POST",
          path,
          isIdempotent: true,
          signal,
        });
        if (draining !== wasDrained && !this.#isLeaving) {
          this.#journal.write(
            "info",
            `worker ${this.name} ${draining ? "is drained, and gets no new jobs" : "was resumed"}`,
          );
        }
        wasDrained = draining;
        this.#confirmedAt = performance.now();
        // A registration would end a drain.
        if (this.#slots !== this.#knownSlots && !draining && !this.#isLeaving) await this.register(signal);
        if (performance.now() - this.#settingsReadAt > SETTINGS_INTERVAL_MS) await this.#readPolicies(signal);
      } catch (error) {
        if (hasCode(error, "worker_not_found") && !this.#isLeaving) {
          this.#journal.write("warn", `the session of worker ${this.name} has ended: registering again`);
          await this.register(signal).catch(throwRefusal);
        } else {
          throwRefusal(error);
        }
      }
    }
  }

  /** Passes on each task that is assigned to this worker, until the signal is aborted. */
  async receiveAssignments(signal: AbortSignal, onAssigned: (task: LeasedTask) => void): Promise<void> {
    const onLine = (line: string): void => {
      const task = assignmentIn(this.#cluster, line);
      if (task !== undefined) onAssigned(task);
    };
    while (!signal.aborted) {
      // If the session has ended, the next heartbeat registers the worker again.
      await this.#cluster.stream(pathOf("workers", this.name, "assignments"), signal, onLine).catch(throwRefusal);
      await sleep(RETRY_DELAY_MS, signal);
    }
  }

  /** Stops new leases, and releases those that the worker has not received. */
  async drain(knows: (lease: string) => boolean): Promise<void> {
    this.#isLeaving = true;
    try {
      if (!(await this.#ownsName())) return;
      await this.#sendOnce("POST", pathOf("workers", this.name, "drain"));
      const { leases } = await this.#sendOnce<Api["WorkerDocument"]>("GET", pathOf("workers", this.name));
      const settle = (leases ?? [])
        .filter(({ lease }) => !knows(lease))
        .map(({ lease }) => ({ action: "release", lease }));
      if (settle.length > 0) await this.#sendOnce("POST", pathOf("leases", "settle"), JSON.stringify({ settle }));
    } catch (error) {
      if (!hasCode(error, "worker_not_found"))
        this.#journal.write("warn", `cannot drain worker ${this.name}: ${(error as Error).message}`);
    }
  }

  /** Ends the session. Tasks that the worker still holds return to their queues. */
  async deregister(): Promise<void> {
    if (await this.#ownsName().catch(() => false))
      await this.#sendOnce("DELETE", pathOf("workers", this.name)).catch(() => {});
  }

  /** Returns false if a later process has taken the name, for example while this one was blocked. */
  async #ownsName(): Promise<boolean> {
    return (await this.#sendOnce<Api["WorkerDocument"]>("GET", pathOf("workers", this.name))).session === this.#session;
  }

  #sendOnce<T>(method: Method, path: string, body?: string): Promise<T> {
    return this.#cluster.send({ method, path, body, timeoutMs: LEAVE_TIMEOUT_MS });
  }

  async #readPolicies(signal: AbortSignal): Promise<void> {
    const pullQueues: string[] = [];
    for (const name of this.#settings.queues) {
      const queue = await this.#cluster
        .send<Api["QueueDocument"]>({ method: "GET", path: pathOf("queues", name), signal })
        .catch((error) => {
          // The first task creates the queue with the default settings.
          if (!hasCode(error, "queue_not_found")) throw error;
        });
      this.queues.set(name, queue?.settings);
      if ((queue?.settings.assign ?? "pull") === "pull") pullQueues.push(name);
    }
    this.pullQueues = pullQueues;
    this.#settingsReadAt = performance.now();
  }
}

/** Throws an error that does not pass with time. */
function throwRefusal(error: unknown): void {
  if (error instanceof RequestRejected && (error.status === 401 || error.status === 403)) throw error;
}

/** Returns the task in a line, unless it is empty or has an item of another kind. */
function assignmentIn({ codec }: Cluster, line: string): LeasedTask | undefined {
  try {
    const task = codec.decode(line) as LeasedTask;
    return typeof task.id === "string" && typeof task.lease.id === "string" ? task : undefined;
  } catch {
    return undefined;
  }
}
