/**
 * Creates the queues and schedules of an application, and applies what its code has changed.
 *
 * 1. A value is applied if it differs from the one that was last declared. Otherwise it stays as an operator has set it.
 * 2. The declarations of an earlier version wait until no worker of a later one is left.
 */

import { FerryError, hasCode, RequestRejected } from "../../errors.js";
import { type Declarations, listSchedules, read } from "../../tasks/declarations.js";
import { sleep } from "../../time.js";
import { decode, encode } from "../../transport/json.js";
import type { Api } from "../../transport/openapi.js";
import { type Method, pagesOf, pathOf, type Sender } from "../../transport/request.js";
import type { Journal } from "../journal.js";
import {
  contains,
  digest,
  digests,
  type Fields,
  flattened,
  isAmong,
  nested,
  QueueRecord,
  versionOf,
} from "./record.js";

type Records = Map<string, QueueRecord>;

// The label of a worker that has the version of its declarations.
const LABEL = "ferry.declared";
// Number of sessions without a newer worker after which an earlier version counts as a rollback.
const ROLLBACK_SESSIONS = 6;
const TIMING = ["cron", "every_ms", "timezone"];
const SCHEDULE_FIELDS = [...TIMING, "catch_up", "overlap", "jitter_ms", "queue", "task"];
const ADVICE = 'declare: "always" applies the code';

/** The queues and schedules in the code of a worker. */
export class Declaration {
  readonly #sender: Sender;
  readonly #journal: Journal;
  readonly #home: string;
  readonly #queues = new Map<string, Fields>();
  readonly #schedules = new Map<string, Fields>();
  #version: string;
  readonly #isEmpty: boolean;
  #isEarlier = false;
  #hasSuccessors = false;
  /** True to delete the schedules that only earlier versions declare. */
  prunes: boolean = false;

  constructor(sender: Sender, journal: Journal, { home, queues, schedules }: Declarations, served: readonly string[]) {
    this.#sender = sender;
    this.#journal = journal;
    this.#home = home;
    for (const [name, { settings }] of schedules) this.#schedules.set(name, decode(settings) as Fields);
    const scheduled = [...schedules.values()].map(({ step }) => step.task.queue);
    // A job stays dead if its dead-letter queue is missing.
    const targets = [...queues.values()].flatMap((settings) => settings.dead_letter_queue ?? []);
    for (const name of [...targets, ...queues.keys(), ...served, ...scheduled]) {
      this.#queues.set(name, decode(encode(queues.get(name) ?? {})) as Fields);
    }
    this.#version = versionOf([...this.#queues], [...this.#schedules]);
    this.#isEmpty = this.#version === versionOf([], []);
    if (!this.#isEmpty && !this.#queues.has(home)) this.#queues.set(home, {});
  }

  /** Declares as the option `declare` says, and returns the labels for the worker. */
  async start(mode: string): Promise<Api["Labels"]> {
    if (mode === "never") return this.#isEmpty ? {} : { [LABEL]: this.#version };
    const [home, records] = await this.#open();
    this.#version = home.identify(this.#version);
    const newer = mode === "always" ? [] : home.newerThan(this.#version);
    this.#isEarlier = newer.length > 0;
    if (this.#isEarlier && this.#hasChanges(home, records)) {
      const when = 'once no newer worker is left, or at once with declare: "always"';
      this.#warn(`this code has earlier queue settings or schedules than the cluster; they apply ${when}`);
    } else if (!this.#isEarlier) {
      await this.#apply(home, records, mode === "always");
    }
    if (!(this.#isEarlier && (await this.#hasWorkers(newer)))) await this.#warnOfOtherSchedules();
    this.#hasSuccessors = home.stored.versions.slice(0, -1).includes(this.#version);
    return home.stored.versions.length > 0 ? { [LABEL]: this.#version } : {};
  }

  /** Declares without a worker. An earlier version applies at once, because no process stays to roll back later. */
  async deploy(isForced: boolean): Promise<void> {
    const [home, records] = await this.#open();
    this.#version = home.identify(this.#version);
    if (!(await this.#apply(home, records, isForced)))
      throw new FerryError("cannot declare all queues and schedules: the API key lacks the permission manage");
    await this.#warnOfOtherSchedules();
  }

  /** Applies the declarations of an earlier version once the newer workers are gone. Never throws. */
  async rollBack(sessionMs: number, stopping: AbortSignal): Promise<void> {
    let quiet = 0;
    while (this.#hasSuccessors) {
      await sleep(sessionMs, stopping);
      try {
        const newer = (await QueueRecord.read(this.#sender, this.#home)).newerThan(this.#version);
        quiet = newer.length > 0 && !(await this.#hasWorkers(newer)) ? quiet + 1 : 0;
        if (quiet < ROLLBACK_SESSIONS) continue;
        quiet = 0;
        await this.#apply(...(await this.#open()), false);
      } catch (error) {
        if (stopping.aborted) return;
        quiet = 0;
        this.#warn(`cannot check for newer workers: ${(error as Error).message}`);
      }
    }
  }

  /** Returns true if a worker has one of the versions, or could be hidden from this one. */
  async #hasWorkers(versions: string[]): Promise<boolean> {
    for (const queue of this.#queues.keys()) if (!(await this.#mayRead(queue))) return true;
    for await (const { workers } of pagesOf<Api["WorkerList"]>(this.#sender, pathOf("workers"))) {
      if (workers.some(({ labels }) => isAmong(labels?.[LABEL] ?? "", versions, this.#version))) return true;
    }
    return false;
  }

  /** Returns true if the API key sees the schedules and all workers of a queue. */
  async #mayRead(queue: unknown): Promise<boolean> {
    return (await read(this.#sender, `${pathOf("tasks")}?limit=1&queue=${queue}`)) !== undefined;
  }

  #hasChanges({ stored }: QueueRecord, records: Records): boolean {
    return (
      [...this.#queues].some(([name, wanted]) => !contains(records.get(name)?.stored.settings, digests(wanted))) ||
      [...this.#schedules].some(
        ([name, wanted]) =>
          digest(digests(wanted)) !== digest(stored.schedules[name] ?? {}) || stored.dropped.includes(name),
      )
    );
  }

  /** Returns false if a permission was missing. */
  async #apply(home: QueueRecord, records: Records, isForced: boolean): Promise<boolean> {
    const done: boolean[] = [];
    for (const [name, record] of records) done.push(await this.#declareQueue(name, record, isForced));
    for (const name of this.#schedules.keys()) done.push(await this.#declareSchedule(name, home, isForced));
    let existing: string[] = [];
    if (done.every(Boolean) && (home.stored.versions.length > 0 || !this.#isEmpty)) {
      existing = (await listSchedules(this.#sender)).map(({ schedule }) => schedule);
      home.setVersion(this.#version, this.#schedules, existing);
    }
    const patch = home.patch();
    if (patch.declared) await this.#write("PATCH", "queue", this.#home, patch, false);
    // Only now does the record say that a rollback must restore them.
    for (const name of existing.filter((each) => this.prunes && home.stored.dropped.includes(each))) {
      if (await this.#write("DELETE", "schedule", name, undefined, true))
        this.#journal.write("info", `deleted the schedule ${name}, which the code no longer declares`);
    }
    return done.every(Boolean);
  }

  async #declareQueue(name: string, record: QueueRecord, isForced: boolean): Promise<boolean> {
    const { stored } = record;
    const whole = this.#queues.get(name) ?? {};
    const [actual, wanted] = [flattened(record.actual), flattened(whole)];
    const changed = Object.keys(wanted).filter(
      (key) => !contains(actual[key], wanted[key]) && (isForced || digest(wanted[key]) !== stored.settings[key]),
    );
    Object.assign(stored.settings, digests(wanted));
    const body = { ...nested(changed.map((key) => [key, wanted[key]])), ...record.patch() };
    // A part cannot stand alone if an operator has removed the whole.
    for (const key of Object.keys(whole)) if (key in body && !(key in record.actual)) body[key] = whole[key];
    const isNeeded = changed.length > 0;
    if (!record.exists) return !isNeeded;
    if (Object.keys(body).length > 0 && !(await this.#write("PATCH", "queue", name, body, isNeeded))) return !isNeeded;
    this.#report(`the queue ${name}`, actual, wanted, changed);
    return true;
  }

  async #declareSchedule(name: string, { stored }: QueueRecord, isForced: boolean): Promise<boolean> {
    const wanted = flattened(this.#schedules.get(name) ?? {});
    const declared = digests(wanted);
    const found = await this.#about(`the schedule ${name}`, read<Fields>(this.#sender, pathOf("schedules", name)));
    const actual = found && flattened(found);
    const keys = Object.keys({ ...actual, ...wanted }).filter((key) =>
      SCHEDULE_FIELDS.includes(key.replace(/\..*/, "")),
    );
    const earlier = isForced || (!actual && stored.dropped.includes(name)) ? undefined : stored.schedules[name];
    const changed = [...new Set([...keys, ...TIMING])].filter((key) => !earlier || declared[key] !== earlier[key]);
    if (!wanted.cron !== !actual?.cron && TIMING.some((key) => changed.includes(key))) changed.push(...TIMING);
    if (!actual && !TIMING.some((key) => changed.includes(key)) && (await this.#mayRead(wanted.queue)))
      changed.length = 0;
    if (changed.length > 0) {
      const pick = (key: string): [string, unknown] => [key, (actual && !changed.includes(key) ? actual : wanted)[key]];
      const body = nested([...keys, "paused"].map(pick));
      const isNeeded = !contains(actual, wanted);
      if (!(await this.#write("PUT", "schedule", name, body, isNeeded))) return !isNeeded;
      stored.schedules[name] = declared;
    }
    if (actual) this.#report(`the schedule ${name}`, actual, wanted, changed);
    else if (changed.length === 0)
      this.#warn(`the schedule ${name} was deleted, or the API key cannot read it; ${ADVICE}`);
    if (actual?.paused) this.#warn(`the schedule ${name} is paused`);
    return true;
  }

  /** Creates the queues that do not exist. Returns the record of the application's queue, and those of all. */
  async #open(): Promise<[QueueRecord, Records]> {
    const records: Records = new Map();
    const recordOf = (name: string): Promise<QueueRecord> =>
      this.#about(`the queue ${name}`, QueueRecord.read(this.#sender, name));
    for (const [name, settings] of this.#queues) {
      const record = await recordOf(name);
      const isNew =
        !record.exists && (await this.#write("PUT", "queue", name, settings, Object.keys(settings).length > 0));
      records.set(name, isNew ? await recordOf(name) : record);
    }
    return [records.get(this.#home) ?? (await recordOf(this.#home)), records];
  }

  async #warnOfOtherSchedules(): Promise<void> {
    for (const { schedule } of await listSchedules(this.#sender)) {
      if (!schedule.startsWith(`${this.#home}.`) || this.#schedules.has(schedule)) continue;
      const advice = `if it is no longer needed, run: ferry schedules delete ${schedule}`;
      this.#warn(`the application does not declare the schedule ${schedule}; ${advice}`);
    }
  }

  /** Returns false without the permission for a declaration. The worker then goes on without it. */
  async #write(
    method: Method,
    kind: string,
    name: string,
    body: Fields | undefined,
    isNeeded: boolean,
  ): Promise<boolean> {
    const sent = this.#sender.send({ method, path: pathOf(`${kind}s`, name), body: body && encode(body, Infinity) });
    try {
      await this.#about(`the ${kind} ${name}`, sent);
      return true;
    } catch (error) {
      if (hasCode(error, "schedule_not_found")) return false;
      if (!hasCode(error, "forbidden")) throw error;
      if (isNeeded) this.#warn(`cannot declare the ${kind} ${name}: the API key lacks the permission manage`);
      return false;
    }
  }

  /** Names the subject of a request in its rejection. */
  async #about<T>(subject: string, request: Promise<T>): Promise<T> {
    try {
      return await request;
    } catch (error) {
      if (!(error instanceof RequestRejected) || hasCode(error, "unauthorized", "forbidden", "schedule_not_found"))
        throw error;
      throw new FerryError(`cannot declare ${subject}: ${error.problem.detail}`, { cause: error });
    }
  }

  /** Logs the values that the code has changed, and those that an operator has. */
  #report(subject: string, actual: Fields, wanted: Fields, changed: string[]): void {
    for (const [key, value] of Object.entries(wanted)) {
      if (contains(actual[key], value)) continue;
      // An input may be secret.
      const [old, now] = key.startsWith("task.payload")
        ? ["one value", "another"]
        : [encode(actual[key] ?? null), encode(value)];
      const kept = `${key} of ${subject} stays ${old}, and the code has ${now}; ${ADVICE}`;
      this.#journal.write("info", changed.includes(key) ? `changed ${key} of ${subject} from ${old} to ${now}` : kept);
    }
  }

  #warn(message: string): void {
    this.#journal.write("warn", message);
  }
}
