/** Reads the outcomes of tasks and workflows, and waits for them. */

import { setMaxListeners } from "node:events";
import { performance } from "node:perf_hooks";
import { hasCode, JobNotFound, type RequestRejected, ResultTimeout } from "../errors.js";
import { type Duration, milliseconds, sleep, within } from "../time.js";
import { opened } from "../transport/codec.js";
import type { Api } from "../transport/openapi.js";
import { pagesOf, pathOf, type Request, type Sender } from "../transport/request.js";
import { checkNames } from "./options.js";

export interface WaitOptions {
  /** The time after which the wait throws `ResultTimeout`. Default: no limit. */
  timeout?: Duration | undefined;
  /** Ends the wait with the reason of the signal. */
  signal?: AbortSignal | undefined;
}

type TaskDocument = Api["TaskDocument"];

const FINISHED: Api["TaskState"][] = ["succeeded", "dead", "cancelled", "expired"];
// Time for which a node holds one request.
const WAIT_SECONDS_MAX = 20;
// Delays between checks for which the cluster does not wait.
const CHECK_DELAY_FIRST_MS = 10;
const CHECK_DELAY_MAX_MS = 500;
// Time that a request has even after the timeout of its caller.
const LAST_CHANCE_MS = 2_000;
// Limits for the process, because each request needs a connection. Further waits take turns with short checks.
const HELD_MAX = 100;
const CHECKS_MAX = 16;

let held = 0;
const checks: Promise<unknown>[] = [];
let checksStarted = 0;
const copies = new WeakMap<AbortSignal, AbortSignal>();

/** @internal One call that waits. */
export class Wait {
  readonly #sender: Sender;
  readonly #deadline: number;
  readonly #signal: AbortSignal | undefined;
  #delayMs = CHECK_DELAY_FIRST_MS;

  constructor(sender: Sender, options: WaitOptions) {
    checkNames(options, ["timeout", "signal"]);
    const { timeout = Infinity } = options;
    const signal = options.signal && shared(options.signal);
    this.#deadline = performance.now() + (timeout === Infinity ? timeout : milliseconds(timeout, "timeout"));
    this.#signal = signal;
    this.#sender = {
      send: (request) => sender.send({ ...request, signal, timeoutMs: Math.max(this.#leftMs(), LAST_CHANCE_MS) }),
    };
  }

  /** Returns a task once it has finished, or a dead step that stalls its workflow. */
  async forTask(id: string): Promise<TaskDocument> {
    for (;;) {
      // The cluster waits only for whole seconds.
      const seconds = Math.min(WAIT_SECONDS_MAX, Math.floor((this.#leftMs() + 10) / 1000));
      const awaited = seconds > 0 && held < HELD_MAX ? await this.#hold(id, seconds) : undefined;
      const task = awaited ?? (await this.#inTurn(() => documentOf(this.#sender, id)));
      if (isFinished(task)) return task;
      const dead = task.stalled_by;
      const step = dead ? await this.#inTurn(() => documentOf(this.#sender, dead)) : undefined;
      if (step?.state === "dead") return step;
      await this.#pause(`job ${id} has not finished in time: it is ${task.state}`);
    }
  }

  /** Waits until no task of a workflow can run. */
  async forWorkflow(id: string): Promise<void> {
    while ((await this.#inTurn(() => stateOf(this.#sender, id))) === "running") {
      await this.#pause(`workflow ${id} has not finished in time`);
    }
  }

  async #hold(id: string, seconds: number): Promise<TaskDocument | undefined> {
    held += 1;
    try {
      const task = await documentOf(this.#sender, id, { waitMs: seconds * 1000, prefer: `wait=${seconds}` });
      this.#delayMs = CHECK_DELAY_FIRST_MS;
      return task;
    } catch (error) {
      if (hasCode(error, "too_many_waiters")) return undefined;
      throw error;
    } finally {
      held -= 1;
    }
  }

  /** Runs a check after the one that has started `CHECKS_MAX` earlier, unless the wait ends before that. */
  async #inTurn<T>(check: () => Promise<T>): Promise<T> {
    const lane = checksStarted++ % CHECKS_MAX;
    const earlier = Promise.resolve(checks[lane]);
    const isTurn = within(Math.max(this.#leftMs(), LAST_CHANCE_MS), earlier, this.#signal);
    const result = isTurn.then((hasEnded) => {
      this.#signal?.throwIfAborted();
      if (!hasEnded) throw new ResultTimeout("the time has passed while other waits were asking the cluster");
      return check();
    });
    checks[lane] = Promise.allSettled([earlier, result]).then(() => {});
    return result;
  }

  async #pause(timeoutMessage: string): Promise<void> {
    if (this.#leftMs() <= 0) throw new ResultTimeout(timeoutMessage);
    await sleep(Math.min(this.#delayMs, this.#leftMs() + 1), this.#signal);
    this.#signal?.throwIfAborted();
    this.#delayMs = Math.min(this.#delayMs * 2, CHECK_DELAY_MAX_MS);
  }

  #leftMs(): number {
    return this.#deadline - performance.now();
  }
}

/** @internal Returns a task with its result. */
export function documentOf(sender: Sender, id: string, more?: Partial<Request>): Promise<TaskDocument> {
  return aboutJob(id, () =>
    sender.send({ method: "GET", path: pathOf("tasks", id, "result"), expects: "state", ...more }),
  );
}

/** @internal Throws `JobNotFound` if a request finds no job with this id. */
export async function aboutJob<T>(id: string, send: () => Promise<T>): Promise<T> {
  try {
    // The id often comes from a URL of the application.
    if (/^[\w-]{1,100}$/.test(id)) return await send();
  } catch (error) {
    if (!hasCode(error, "task_not_found", "invalid_argument") || (error as RequestRejected).problem.field === "after")
      throw error;
  }
  const detail = `there is no job ${JSON.stringify(id)}; a finished job is deleted after its resultRetention`;
  throw new JobNotFound({ status: 404, code: "task_not_found", detail });
}

/** @internal Newer nodes can have more final states. */
export function isFinished(task: TaskDocument): boolean {
  return FINISHED.includes(task.state) || task.finished_at != null;
}

/** @internal */
export async function deadSteps(sender: Sender, workflow: string): Promise<string[]> {
  const dead: string[] = [];
  for await (const { graph } of pagesOf<Api["WorkflowDocument"]>(sender, pathOf("workflows", workflow))) {
    dead.push(...graph.tasks.filter((task) => task.state === "dead").map((task) => task.id));
  }
  return dead;
}

/** @internal Reads a list of outcomes. Returns the results of the wanted tasks that have succeeded. */
export async function resultsOf<Key>(
  sender: Sender,
  path: string,
  wanted: ReadonlySet<Key>,
  keyOf: (item: Api["WorkflowResult"]) => Key,
  unsuccessful?: Set<Key>,
): Promise<Map<Key, unknown>> {
  const found = new Map<Key, unknown>();
  for await (const { results } of pagesOf<Api["WorkflowResults"]>(sender, path)) {
    for (const item of results) {
      if (!wanted.has(keyOf(item))) continue;
      if (item.state === "succeeded") found.set(keyOf(item), await opened(item.result));
      else unsuccessful?.add(keyOf(item));
    }
  }
  return found;
}

/** @internal Returns a copy of a signal that any number of waits can listen to without a warning. */
export function shared(signal: AbortSignal): AbortSignal {
  const known = signal.aborted ? signal : copies.get(signal);
  if (known) return known;
  const copy = new AbortController();
  setMaxListeners(0, copy.signal);
  signal.addEventListener("abort", () => copy.abort(signal.reason), { once: true });
  copies.set(signal, copy.signal);
  return copy.signal;
}

async function stateOf(sender: Sender, workflow: string): Promise<Api["WorkflowState"] | "stalled"> {
  const path = `${pathOf("workflows", workflow)}?limit=1`;
  const { stalled, state } = await sender.send<Api["WorkflowDocument"]>({ method: "GET", path });
  return stalled ? "stalled" : state;
}
