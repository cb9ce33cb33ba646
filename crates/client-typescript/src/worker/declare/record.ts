/**
 * The record of what code has declared, which the cluster keeps with each queue.
 *
 * `docs/internals/decisions/0028-deploys.md` has its format, which the libraries share.
 */

import { createHash } from "node:crypto";
import { hasCode } from "../../errors.js";
import { read } from "../../tasks/declarations.js";
import type { Api } from "../../transport/openapi.js";
import { pathOf, type Sender } from "../../transport/request.js";

export type Fields = Record<string, unknown>;
type Digests = Record<string, string>;

interface Stored {
  settings: Digests;
  // Only the queue of an application has the rest.
  schedules: Record<string, Digests>;
  dropped: string[];
  versions: string[];
  current?: string;
}

const VERSIONS_MAX = 20;
// Number of them that differ only in their payloads.
const ALIKE_MAX = 5;
// Number of schedules that are remembered although the code no longer declares them.
const DROPPED_MAX = 100;
const RECORD_BYTES_MAX = 64 << 10;
const COMPOUND = ["task", "rate", "key_rate", "retry"];

/** A queue as it is, with the digests of the values that were last declared for it. */
export class QueueRecord {
  readonly exists: boolean;
  readonly actual: Fields;
  readonly stored: Stored = { settings: {}, schedules: {}, dropped: [], versions: [] };
  #text: string;

  private constructor(queue: Api["QueueDocument"] | undefined) {
    this.exists = queue !== undefined;
    this.actual = queue?.settings ?? {};
    try {
      Object.assign(this.stored, JSON.parse(queue?.settings.declared || "{}"));
    } catch {
      // Any program can store a text there.
    }
    this.#text = JSON.stringify(this.stored);
  }

  static async read(sender: Sender, queue: string): Promise<QueueRecord> {
    const path = pathOf("queues", queue);
    try {
      return new QueueRecord(await read(sender, `${path}?declared=true`));
    } catch (error) {
      // Older nodes reject the parameter.
      if (!hasCode(error, "unknown_field")) throw error;
      return new QueueRecord(await read(sender, path));
    }
  }

  /** Returns the earlier version that differs only in its payloads, which may contain a time, or else this one. */
  identify(version: string): string {
    const { versions, current = "" } = this.stored;
    if (versions.includes(version) || areAlike(current, version)) return version;
    return versions.findLast((each) => areAlike(each, version)) ?? version;
  }

  /** Returns the versions that came after one, if one of them was applied last. */
  newerThan(version: string): string[] {
    const { versions, current = "" } = this.stored;
    const later = versions.includes(version) ? versions.slice(versions.indexOf(version) + 1) : [];
    return later.includes(current) ? later : [];
  }

  /** Notes the version of the application that was applied, and the schedules that it has. */
  setVersion(version: string, schedules: ReadonlyMap<string, unknown>, existing: string[]): void {
    const { stored } = this;
    if (!stored.versions.includes(version)) {
      // Code without declarations came before all others.
      const all = [...(stored.versions.length > 0 ? stored.versions : [versionOf([], [])]), version];
      const surplus = all.filter((each) => areAlike(each, version)).slice(0, -ALIKE_MAX);
      stored.versions = all.filter((each) => !surplus.includes(each)).slice(-VERSIONS_MAX);
    }
    stored.current = version;
    const dropped = Object.keys(stored.schedules).filter((name) => !schedules.has(name));
    // One that an operator has deleted before must stay deleted if it is declared again.
    const restorable = new Set([...existing, ...stored.dropped]);
    stored.dropped = dropped.slice(-DROPPED_MAX).filter((name) => restorable.has(name));
    for (const name of dropped.slice(0, -DROPPED_MAX)) delete stored.schedules[name];
  }

  /** Returns the setting that stores the changes of the record, if there are any and the cluster keeps records. */
  patch(): Fields {
    const names = Object.keys(this.stored.schedules);
    // Workers then apply the remaining schedules at every start.
    while (JSON.stringify(this.stored).length > RECORD_BYTES_MAX && names.length > 0) {
      for (const name of names.splice(names.length * 0.9)) delete this.stored.schedules[name];
    }
    const earlier = this.#text;
    this.#text = JSON.stringify(this.stored);
    return this.#text !== earlier && "declared" in this.actual ? { declared: this.#text } : {};
  }
}

/** Returns the digest of a declaration without its payloads, and that of its schedules. */
export function versionOf(queues: [string, Fields][], schedules: [string, Fields][]): string {
  const bare = schedules.map(([name, each]) => [name, { ...each, task: { ...(each.task as Fields), payload: null } }]);
  const settings = queues.filter(([, each]) => Object.keys(each).length > 0);
  return `${digest([Object.fromEntries(settings), Object.fromEntries(bare)])}-${digest(Object.fromEntries(schedules))}`;
}

/** Returns true for a newer version, even if the record has forgotten its payloads. */
export function isAmong(version: string, newer: string[], own: string): boolean {
  return newer.includes(version) || (!areAlike(own, version) && newer.some((each) => areAlike(each, version)));
}

/** Returns a short text that changes with a JSON value. */
export function digest(value: unknown): string {
  return createHash("sha256").update(JSON.stringify(value, sorted)).digest("hex").slice(0, 10);
}

export function digests(fields: Fields): Digests {
  return Object.fromEntries(Object.entries(flattened(fields)).map(([name, value]) => [name, digest(value)]));
}

/** Gives the parts of some fields their own names, such as `rate.burst`. */
export function flattened(fields: Fields): Fields {
  const parts = ([name, value]: [string, unknown]): [string, unknown][] =>
    COMPOUND.includes(name)
      ? Object.entries(value ?? {}).map(([part, each]) => [`${name}.${part}`, each])
      : [[name, value]];
  return Object.fromEntries(Object.entries(fields).flatMap(parts));
}

/** Reverses `flattened`. */
export function nested(flat: [string, unknown][]): Fields {
  const fields: Fields = {};
  for (const [path, value] of flat) {
    const [name = "", part] = path.split(".");
    fields[name] = part ? { ...(fields[name] as Fields), [part]: value } : value;
  }
  return fields;
}

/** Returns true if a document has all the wanted values, and perhaps more fields. */
export function contains(current: unknown, wanted: unknown): boolean {
  if (!(isObject(current) && isObject(wanted))) return current === wanted;
  return Object.entries(wanted).every(([name, value]) => contains(current[name], value));
}

function areAlike(one: string, other: string): boolean {
  return one.split("-")[0] === other.split("-")[0];
}

function sorted(_name: string, value: unknown): unknown {
  if (typeof value === "bigint") return String(value);
  if (!isObject(value) || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1)));
}

function isObject(value: unknown): value is Fields {
  return typeof value === "object" && value !== null;
}
