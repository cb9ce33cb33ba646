/** The jobs that match a filter. */

import { inspect, types } from "node:util";
import { hasCode } from "../errors.js";
import type { Api } from "../transport/openapi.js";
import { type Method, pathOf } from "../transport/request.js";
import type { Application } from "./application.js";
import { Job, type RetryOptions } from "./job.js";
import { checkNames, type Options, taskFields } from "./options.js";
import { type JobStatus, statusOf } from "./status.js";

/** A job must match all fields. */
export interface JobFilter {
  /** Default: that of the task `name`, or of the application. */
  queue?: string;
  name?: string;
  state?: Api["TaskState"];
  unique?: string;
  key?: string;
  labels?: Api["Labels"];
  /** A part of its last error. */
  error?: string;
  /** The id of a row of `ferry failures`. */
  failure?: string;
  /** It has entered its state at this time or later. */
  since?: Date | string;
  /** It has entered its state before this time. */
  until?: Date | string;
}

type Change = Partial<Omit<Api["ChangeTasksRequest"], "action" | "filter">>;

const PAGE_ITEMS = 1_000;
const SKIPPED = [
  ["failure_tasks", 'of the jobs, which belong to failure handlers; select them by a name such as "order:failed"'],
  [
    "handled",
    'of the jobs, whose failures were handled; choose records: "keep" or "discard" once the handlers have succeeded',
  ],
  ["wrong_state", "of the jobs, whose state does not allow it"],
  ["no_such_step", "of the jobs, which have no record of that step; a plain retry runs it"],
  ["queue_full", "of the jobs, whose own queue is full"],
  ["forbidden", "of the jobs, whose queue the API key may not use"],
  ["needs_workflow", "of the jobs, whose input came from a workflow"],
] as const;

/** Some jobs of a queue. Each method asks the cluster anew. */
export class Jobs {
  readonly #ferry: Application;
  readonly #filter: Omit<JobFilter, "name" | "since" | "until"> & { queue: string; type?: string };
  readonly #isDryRun: boolean;

  /** @internal */
  constructor(ferry: Application, filter: JobFilter, isDryRun: boolean = false) {
    // A promise, an array or a map has no fields, so it would select all jobs.
    if (Object.prototype.toString.call(filter) !== "[object Object]")
      throw new TypeError(`the filter must be a plain object, not ${inspect(filter)}; leave it out to select any`);
    checkNames(filter, ["queue", "name", "state", "unique", "key", "labels", "error", "failure", "since", "until"]);
    const entries = Object.entries(filter).map(([field, it]) => [field, types.isDate(it) ? it.toISOString() : it]);
    for (const [field, value] of entries) {
      const texts = field === "labels" ? Object.values(value ?? {}) : [value || undefined];
      // The cluster would ignore it, and change all jobs.
      if (texts.length === 0 || texts.some((text) => typeof text !== "string"))
        throw new TypeError(`${field} must not be ${inspect(value)}; leave it out to select any`);
    }
    if (filter.error && ferry.codec.envelopes.keys.size > 0)
      throw new TypeError("sealed errors cannot be searched; select by failure");
    const { name, ...others } = Object.fromEntries(entries);
    this.#ferry = ferry;
    this.#isDryRun = isDryRun;
    this.#filter = { ...(name ? { type: name, queue: ferry.named(name).queue } : { queue: ferry.queue }), ...others };
  }

  /** Returns a selection whose changes only count the jobs that they would change. */
  dryRun(): Jobs {
    const { type, ...others } = this.#filter;
    return new Jobs(this.#ferry, { ...others, ...(type && { name: type }) }, true);
  }

  /** Returns up to `limit` jobs, oldest first. */
  async list(limit: number = 100): Promise<JobStatus<unknown>[]> {
    const query = this.#query();
    const found: JobStatus<unknown>[] = [];
    while (found.length < limit && query.get("page_token") !== "") {
      query.set("limit", String(Math.min(limit - found.length, PAGE_ITEMS)));
      const page = await this.#request<Api["TaskList"]>("GET", `${pathOf("tasks")}?${query}`);
      for (const task of page?.tasks ?? []) found.push(await statusOf(task));
      query.set("page_token", page?.next_page_token ?? "");
    }
    return found;
  }

  /** Returns the oldest job, if there is one. */
  async first(): Promise<Job | undefined> {
    const [found] = await this.list(1);
    return found && new Job(this.#ferry, found.id);
  }

  /**
   * Retries the dead jobs, as far as their queue has room. Returns their number. With `fromStep`, that durable step and
   * all later ones run again.
   */
  async retry(
    options: RetryOptions & { fromStep?: string | undefined; occurrence?: number | undefined } = {},
  ): Promise<number> {
    checkNames(options, ["records", "fromStep", "occurrence"]);
    const { records, fromStep, occurrence } = options;
    return this.#change("retry", {
      records,
      ...(fromStep != null && { from_step: fromStep, occurrence, paged: true }),
    });
  }

  /** Changes options of the waiting and dead jobs. Returns their number. */
  async update(changes: Pick<Options, "priority" | "delay" | "runAt" | "retry" | "timeLimit">): Promise<number> {
    checkNames(changes, ["priority", "delay", "runAt", "retry", "timeLimit"]);
    return this.#change("set", { set: taskFields(changes), paged: true });
  }

  /**
   * Enqueues a copy of each succeeded job, which repeats all its effects. Returns their number. Needs `since` in the
   * filter, or `limit`.
   */
  async copy(options: { limit?: number | undefined } = {}): Promise<number> {
    checkNames(options, ["limit"]);
    return this.#change("copy", { max: options.limit, paged: true });
  }

  /** Moves the ready, retrying and dead jobs to another queue, or dead letters back. Returns their number. */
  move(to?: string): Promise<number> {
    return this.#change("move", { to, paged: true });
  }

  /** Keeps all workers from starting jobs with the key. Select only by `key` and `queue`. */
  pause(): Promise<void> {
    return this.#setPaused("pause");
  }

  /** Ends the pause of the key. */
  resume(): Promise<void> {
    return this.#setPaused("resume");
  }

  /** Counts the unfinished and dead jobs of the paused keys, and then of the largest. */
  async countByKey(limit: number = 100): Promise<Api["KeyDocument"][]> {
    const [{ queue }, query] = [this.#filter, this.#query()];
    query.delete("queue");
    query.set("limit", String(limit));
    return (await this.#request<Api["KeyList"]>("GET", `${pathOf("queues", queue, "keys")}?${query}`))?.keys ?? [];
  }

  /** Ends the delays and backoffs of the jobs. Returns their number. */
  runNow(): Promise<number> {
    return this.#change("run_now");
  }

  /** Cancels the unfinished jobs, even running ones. Returns their number. */
  cancel(): Promise<number> {
    return this.#change("cancel");
  }

  /** Deletes the jobs, except running ones. Returns their number. The filter needs a state. */
  async purge(): Promise<number> {
    if (!this.#filter.state) throw new TypeError('purge needs a state, as in jobs({ state: "dead" })');
    return this.#change("delete");
  }

  #query(): URLSearchParams {
    const { labels, ...others } = this.#filter;
    const query = new URLSearchParams(others);
    if (labels)
      query.set(
        "labels",
        Object.entries(labels)
          .map((pair) => pair.join("=").replaceAll(",", ",,"))
          .join(),
      );
    return query;
  }

  async #setPaused(action: string): Promise<void> {
    const { queue, key, ...others } = this.#filter;
    if (!key || Object.keys(others).length > 0 || this.#isDryRun)
      throw new TypeError(`${action} needs only a key and a queue, as in jobs({ key: "acme" })`);
    await this.#ferry.request("POST", pathOf("queues", queue, "keys", action), { key });
  }

  async #change(action: Api["TaskAction"], change: Change = {}): Promise<number> {
    const path = pathOf("tasks", "change");
    let answer: Api["ChangedTasks"] | undefined;
    let examples: Api["ChangedTasks"]["skipped_examples"] = {};
    do {
      const page_token = answer?.next_page_token;
      const body = { action, filter: this.#filter, dry_run: this.#isDryRun, page_token, ...change };
      // The missing queue may be the target.
      answer = await (change.to
        ? this.#ferry.request<Api["ChangedTasks"]>("POST", path, body)
        : this.#request<Api["ChangedTasks"]>("POST", path, body));
      examples = { ...answer?.skipped_examples, ...examples };
    } while (answer?.next_page_token);
    const warn = (text: string): void => process.emitWarning(`${action} has ${text}`, { code: "FERRY_SKIPPED_JOBS" });
    for (const [kind, advice] of SKIPPED) {
      const count = answer?.skipped?.[kind];
      if (count) warn(`skipped ${count} ${advice}: ${examples[kind]?.join(" ")}`);
    }
    if (answer?.stopped) warn("stopped at a full queue");
    return answer?.changed ?? 0;
  }

  /** A queue that does not exist yet has no jobs. */
  async #request<T>(method: Method, path: string, body?: object): Promise<T | undefined> {
    try {
      return await this.#ferry.request<T>(method, path, body);
    } catch (error) {
      if (hasCode(error, "queue_not_found")) return undefined;
      throw error;
    }
  }
}
