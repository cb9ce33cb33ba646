/** The records of a task, by step. `docs/internals/records.md` has the rules of all libraries. */

import { performance } from "node:perf_hooks";
import type { RecordedRun } from "../tasks/context.js";
import { opened, Unopened } from "../transport/codec.js";
import type { Api } from "../transport/openapi.js";
import { keyOf, type Method, type StepId, type TaskRecord } from "./step.js";

export const RECORDS_MAX = 10_000;

export const ORDER = "$ferry:order";
export const AGAIN = "$ferry:again";
export const RETRY = "$ferry:retry";
export const LATE = "$ferry:late";
const REVIVED = "$ferry:revived";

/** A place is a rank times this, plus the number of a note. */
export const RANK: number = 2 ** 24;
// A failure without a note has ended the last open step, so it follows all notes of its rank.
const UNNOTED = RANK / 2;

const METHODS: Partial<Record<string, Method>> = {
  result: "run",
  failure: "run",
  sleep: "sleep",
  wait: "wait",
  decision: "wait",
  children: "call",
  restart: "call",
};

const FROM_NODES: ReadonlySet<string> = new Set(["children", "outcome", "signal"]);

export type Note = [...StepId, after: number];

/** A record with its time in milliseconds, and its number. */
export interface Entry {
  record: Omit<TaskRecord, "at">;
  at: number;
  index: number;
}

/** All that is recorded about one step. */
export interface Facts {
  /** The number of its first record. */
  index?: number | undefined;
  /** The result of a run, or the decision of a wait. */
  ended?: { value: unknown; place: number };
  failure?: (Entry & { place: number }) | undefined;
  /** The place that a note gives it. */
  noted?: number | undefined;
  /** The end of its sleep, of its timeout, or of the delay after its last try. */
  endsAt?: number | undefined;
  /** The start of its sleep or wait. */
  beganAt?: number;
  tries?: number;
  /** By position: the number that each child had at its start. */
  children?: Map<number, { child: number; digest: string | undefined; code: string | undefined }>;
  /** Set if release 0.3.0 has voided its failure: the function must ask for the `later` steps before it runs again. */
  trial?: { later: StepId[]; reason: string } | undefined;
}

/** The answer of a long job to `shouldStartOver`, with the last steps before it. */
export type Notice = [question: number, steps: StepId[], answer: boolean];

/** The values that libraries write for themselves. */
interface Details {
  ms?: number;
  signal?: number;
  positions?: number[];
  digests?: string[];
  child?: number;
  type?: string;
  /** The sealed name of an error, if that is not the name of its class. */
  error?: string;
  message?: string;
  retryable?: boolean;
  name?: string;
  occurrence?: number;
  steps?: StepId[];
  trial?: boolean;
  code?: string;
  chunks?: Record<string, number>;
  unseen?: StepId[];
  long?: Notice;
}

export class History {
  readonly signals: Entry[] = [];
  /** The numbers of the signals that decisions have used. */
  readonly taken: Set<number> = new Set();
  /** By the number of the child. */
  readonly outcomes: Map<number, Entry> = new Map();
  /** The next number of each child that has come back to life. */
  readonly revived: Map<number, number> = new Map();
  /** The children whose failure does not count. */
  readonly retried: Set<number> = new Set();
  readonly steps: Map<string, Facts> = new Map();
  /** The time of the cluster at the read. Only this clock ends a sleep or a timeout. */
  now = 0;
  readAt: number = performance.now();
  /** The number of reads, and the position after the last record of these. */
  reads = 0;
  next = 0;
  /** True if a wait may keep the lease. */
  mayStay = false;
  /** The steps that have records, by key and in their order. */
  readonly recorded: Map<string, { id: StepId; index: number }> = new Map();
  /** The number of stored chunks outside of runs, by part. */
  readonly chunks: Map<string, number> = new Map();
  notice: Notice = [0, [], false];
  tryCount = 0;
  /** The number of records that count for the limit. */
  length = 0;
  /** The step of each record. */
  readonly #owners: (StepId | undefined)[] = [];
  /** For each child, those of its call that have not ended. They share the set. */
  readonly #running = new Map<number, Set<number>>();
  /** The time of `performance.now` minus that of the cluster. */
  #offset = this.readAt;
  /** The number of records that this pass has written, and not read since. */
  #unread = 0;
  #ranks = 0;
  #notes = 0;
  /** True if a pass of release 0.3.0 has left a branch that could take the record of a handler. */
  #hasUnseen = false;

  /** Adds the new records of a read. `isExact` means that a write has just set the time of the cluster. */
  update({ records, now, next = records.length, may_stay = false }: Api["RecordList"], isExact: boolean): void {
    const fresh = records.slice(Math.max(records.length - (next - this.next), 0));
    Object.assign(this, { now: Date.parse(now), readAt: performance.now(), next, mayStay: may_stay });
    this.#offset = Math.min(this.readAt - this.now, isExact ? Infinity : this.#offset);
    this.reads += 1;
    for (const record of fresh) {
      if (this.#unread > 0 && !FROM_NODES.has(record.kind)) this.#confirm(record, Date.parse(record.at));
      else this.#add(record, Date.parse(record.at));
    }
  }

  /** The steps, in the order of their records. */
  get ids(): StepId[] {
    return this.#owners.filter((id) => id !== undefined);
  }

  /** Converts a time of the cluster to one of `performance.now`. */
  localTime(time: number): number {
    return time + this.#offset;
  }

  /** Returns the number under which the outcome of a child counts. */
  follow(child: number): number {
    let last = child;
    while (this.retried.has(last) && this.revived.has(last)) last = this.revived.get(last) as number;
    return last;
  }

  /** Adds a record that this pass has written. Its time is an estimate until the next read. */
  addOwn(record: Entry["record"]): void {
    this.#unread += 1;
    this.#add(record, performance.now() - this.#offset + 1);
  }

  /** Replaces that estimate. */
  #confirm(record: Entry["record"], at: number): void {
    const { ms, name = "", occurrence = 0 } = detailsOf(record);
    this.#unread -= 1;
    if (record.name === RETRY) {
      this.#factsOf(["run", name, occurrence]).endsAt &&= at + (ms ?? 0);
    } else if (record.kind === "sleep" || record.kind === "wait") {
      const facts = this.#factsOf([record.kind, record.name ?? "", record.occurrence ?? 0]);
      Object.assign(facts, { beganAt: at, endsAt: at + (ms ?? Infinity) });
    }
  }

  #add(record: Entry["record"], at: number): void {
    const { kind, name } = record;
    const entry = { record, at, index: this.#owners.push(undefined) - 1 };
    const details = detailsOf(record);
    const method = METHODS[kind];
    if (!hasOwnRoom(record)) this.length += 1;
    if (kind === "signal") {
      this.signals.push(entry);
    } else if (kind === "outcome") {
      this.outcomes.set(record.child ?? 0, entry);
      this.#running.get(record.child ?? 0)?.delete(record.child ?? 0);
    } else if (name === REVIVED) {
      this.#revive(details.child ?? 0, record.child ?? 0);
    } else if (name === AGAIN) {
      this.notice = details.long ?? this.notice;
      for (const id of details.steps ?? []) this.#void(this.steps.get(keyOf(id)) ?? {}, details);
      for (const [part, count] of Object.entries(details.chunks ?? {})) this.chunks.set(part, count);
      this.#hasUnseen ||= details.unseen?.some(([of]) => of !== "wait") ?? false;
    } else if (name === ORDER) {
      for (const [of, step, occurrence, after] of record.value as Note[])
        this.#progress([of, step, occurrence]).noted = after * RANK + ++this.#notes;
    } else if (name === RETRY) {
      const facts = this.#progress(["run", details.name ?? "", details.occurrence ?? 0], entry);
      facts.tries = (facts.tries ?? 0) + 1;
      this.tryCount += 1;
      facts.endsAt = at + (details.ms ?? 0);
    } else if (kind === "restart") {
      this.#restart(this.#factsOf(["call", name ?? "", record.occurrence ?? 0]));
    } else if (method) {
      this.#addTo(this.#progress([method, name ?? "", record.occurrence ?? 0], entry), entry);
    }
  }

  #addTo(facts: Facts, entry: Entry): void {
    const { kind, value, child } = entry.record;
    const details = detailsOf(entry.record);
    if (kind === "result" || kind === "decision") {
      this.#ranks += 1;
      if (kind === "decision" && !facts.ended && details.signal != null) this.taken.add(details.signal);
      facts.ended ??= { value, place: this.#ranks * RANK };
    } else if (kind === "failure") {
      facts.failure = { ...entry, place: this.#ranks * RANK + UNNOTED + ++this.#notes };
    } else if (kind === "children") {
      facts.children ??= new Map();
      const [first] = facts.children.values();
      const running = this.#running.get(first?.child ?? -1) ?? new Set();
      for (const [offset, position] of (details.positions ?? []).entries()) {
        const number = (child ?? 0) + offset;
        this.#running.set(number, running.add(number));
        const earlier = facts.children.get(position);
        if (!earlier || this.retried.has(earlier.child))
          facts.children.set(position, { child: number, digest: details.digests?.[offset], code: details.code });
      }
    } else {
      facts.beganAt ??= entry.at;
      facts.endsAt ??= entry.at + (details.ms ?? Infinity);
    }
  }

  /** No pass can have seen the failure of a child while its call still waits for others. */
  #revive(child: number, number: number): void {
    const running = this.#running.get(child) ?? new Set();
    this.#running.set(number, running);
    this.revived.set(child, number);
    if (running.size === 0 && !this.retried.has(child)) return;
    this.retried.add(child);
    running.add(number);
  }

  #restart(facts: Facts): void {
    for (const child of this.#childrenOf(facts)) if (hasFailed(this.outcomes.get(child))) this.retried.add(child);
    facts.noted = undefined;
  }

  #void(facts: Facts, { trial }: Details): void {
    const children = this.#childrenOf(facts);
    const failed = facts.failure ?? children.map((child) => this.outcomes.get(child)).find(hasFailed);
    if (trial && failed) {
      const { type, message } = detailsOf(failed.record);
      const reason = facts.failure ? `${type}: ${message}` : (failed.record.error ?? "a child has no result");
      // No function can ask for a step that another branch might take.
      const later = this.#owners.slice(failed.index).filter((id) => id !== undefined);
      facts.trial = {
        later: later.map(([of, name, at]) => [of, name, at > 0 || this.#hasUnseen ? Infinity : 0]),
        reason,
      };
    }
    for (const child of children) this.retried.add(child);
    Object.assign(facts, { failure: undefined, noted: undefined, endsAt: undefined, tries: 0 });
  }

  #childrenOf(facts: Facts): number[] {
    return Array.from(facts.children?.values() ?? [], ({ child }) => this.follow(child));
  }

  /** A step with a new record or note has passed its trial. */
  #progress(id: StepId, entry?: Entry): Facts {
    const facts = this.#factsOf(id);
    if (entry) this.#owners[entry.index] = id;
    if (entry && facts.index === undefined) this.recorded.set(keyOf(id), { id, index: entry.index });
    facts.index ??= entry?.index;
    facts.trial = undefined;
    this.#hasUnseen = false;
    return facts;
  }

  #factsOf(id: StepId): Facts {
    const key = keyOf(id);
    const facts = this.steps.get(key) ?? {};
    this.steps.set(key, facts);
    return facts;
  }
}

/** Fetches the stored values of some records. Throws if one of their values or messages cannot be opened. */
export async function openRecords({ records }: Api["RecordList"]): Promise<void> {
  for (const record of records) {
    if (record.value instanceof Unopened) record.value = await record.value.open();
    else if (record.kind === "failure") await opened(detailsOf(record).message);
  }
}

/** Returns the results of the runs among some records. */
export function runsIn({ records }: Api["RecordList"]): RecordedRun[] {
  return records
    .filter((record) => record.kind === "result" && !hasOwnRoom(record))
    .map(({ name, occurrence, value }) => ({ name: name ?? "", occurrence: occurrence ?? 0, value }));
}

function hasOwnRoom({ name }: Entry["record"]): boolean {
  return name === ORDER || name === AGAIN || name === REVIVED;
}

export function detailsOf(record: { value?: unknown }): Details {
  return record.value ?? {};
}

export function hasFailed(outcome: Entry | undefined): boolean {
  return outcome !== undefined && outcome.record.state !== "succeeded";
}
