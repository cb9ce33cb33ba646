/** The requests of durable steps. Each is repeated with one idempotency key while the lease is extended. */

import { performance } from "node:perf_hooks";
import {
  FerryError,
  hasCode,
  type Interrupted,
  NonRetryableError,
  RequestRejected,
  ValueUnavailable,
} from "../errors.js";
import type { Declaration } from "../tasks/task.js";
import { sleep } from "../time.js";
import { STORE_PAUSE_MS } from "../transport/envelopes.js";
import { decode } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";
import { pathOf, type Request, type Sender } from "../transport/request.js";
import { AGAIN, History, openRecords } from "./history.js";
import type { NewRecord, OpenStep } from "./step.js";

/** The attempt whose steps are recorded. */
export interface Recorded {
  readonly task: Api["TaskDocument"] & { lease: Api["LeaseDocument"] };
  readonly context: { readonly name: string; readonly isLastAttempt: boolean };
  readonly declaration: Declaration | undefined;
  readonly stopping: AbortSignal | undefined;
  readonly limitMs: number;
  readonly valueBytesMax: number;
  readonly isSealing: boolean;
  isForbidden: boolean;
  readonly holder: { readonly isExtended: boolean; interrupt(code: Interrupted["code"]): void };
  readonly interruption: Interrupted | undefined;
  readonly mayHaveStopped: boolean;
  readonly hasNews: boolean;
  readonly reportLoading: Promise<void> | undefined;
  readonly live: Live | undefined;
  heed(answer: Api["Extended"]): void;
  useLive(): Live;
  withReport(body: string): string;
}

/** The output and the open steps of an attempt. */
interface Live {
  noteStart(run: OpenStep): void;
  noteEnd(run: OpenStep, error?: string): void;
  send(extend: (body: string) => Promise<unknown>): Promise<void>;
}

const RETRY_DELAY_MS = 500;
const REPORT_TIMEOUT_MS = 2_000;
// A longer read has met an outage, and says nothing about the next.
const READ_MS_MAX = 500;
// Limits of one request: records or children, and the length of their JSON unless it has only one.
const ITEMS_MAX = 1_000;
const LENGTH_MAX = 256 << 10;
const NO_ROOM: Api["ProblemCode"][] = ["queue_full", "quota_exceeded", "disk_full", "memory_full"];

/** A request that waits for the one before it. Without records, it is a read. */
interface Batch {
  records: NewRecord[];
  length: number;
  done: Promise<void>;
}

/** The delay and the totals at which the first of some waits can end. A delay of 0 is none. */
export interface Until {
  delayMs: number;
  signals?: number | undefined;
  outcomes?: number | undefined;
}

/** Ends a pass with an error that its function cannot catch. */
export class Halt {
  constructor(readonly error: unknown) {}
}

/** Has one read or append in flight at a time, so that `history` has the records in the order of the cluster. */
export class Recorder {
  readonly history: History = new History();
  hasWritten = false;
  /** The numbers of the chunks outside of runs that no record has yet, by part. */
  readonly chunks: Map<string, number> = new Map();
  /** The number of requests without an answer. */
  inFlight = 0;
  /** The duration of the last read. */
  readMs = 0;
  /** The number of records for tries, including those on their way. */
  #tries = 0;
  #last: Promise<void> = Promise.resolve();
  /** The last request, until it is sent. */
  #next: Batch | undefined;
  readonly #sender: Sender;
  readonly #attempt: Recorded;
  readonly #leasePath: string;

  constructor(sender: Sender, attempt: Recorded) {
    this.#sender = sender;
    this.#attempt = attempt;
    this.#leasePath = pathOf("leases", attempt.task.lease.id);
  }

  read(): Promise<void> {
    return (this.#next?.records.length === 0 ? this.#next : this.#enqueue()).done;
  }

  /** Reads after a write, because only that advances the time that comes with the records. */
  async readWithTime(): Promise<void> {
    await this.#send({ method: "POST", path: this.#path("extend"), body: "{}" });
    await this.#enqueue(() => this.#read(true)).done;
  }

  /** Reads once a wait can end, or the cluster wants the job released. */
  stay(until: Until): Promise<void> {
    return this.#enqueue(() => this.#read(false, until)).done;
  }

  /** Reserves records for failed tries, unless the job would then have more than a limit. */
  hasRoomForTries(count: number, limit: number): boolean {
    const total = Math.max(this.#tries, this.history.tryCount) + count;
    if (total <= limit) this.#tries = total;
    return total <= limit;
  }

  /** Returns the record for the new chunks, if there are some. */
  takeChunks(): NewRecord[] {
    if (this.chunks.size === 0) return [];
    const json = JSON.stringify({ steps: [], chunks: Object.fromEntries(this.chunks) });
    this.chunks.clear();
    return [{ kind: "result", name: AGAIN, json }];
  }

  /** The records share a request, if they fit into one. */
  append(own: readonly NewRecord[]): Promise<void> {
    if (own.length === 0) return Promise.resolve();
    const records = [...own, ...this.takeChunks()];
    const length = records.reduce((sum, record) => sum + lengthOf(record), 0);
    if (records.length > 1 && !fits(records.length, length))
      return Promise.all(records.map((record) => this.append([record]))).then(() => {});
    const next = this.#next;
    const batch =
      next?.records.length && fits(next.records.length + records.length, next.length + length) ? next : this.#enqueue();
    batch.records.push(...records);
    batch.length += length;
    return batch.done;
  }

  /** Retries dead children. Afterwards `history` shows those that live again. Returns false if some had no room. */
  async revive(tasks: string[]): Promise<boolean> {
    const offer = async (part: string[]): Promise<boolean> => {
      const request: Request = {
        method: "POST",
        path: this.#path("retry-children"),
        body: JSON.stringify({ tasks: part }),
      };
      return (part.length <= ITEMS_MAX && (await this.#offer(request))) || inHalves(part, offer);
    };
    if (tasks.length === 0) return true;
    const hadRoom = await offer(tasks);
    await this.read();
    return hadRoom;
  }

  /** Returns false if there is no room for the children now. */
  async start(body: string, traceparent: string | undefined): Promise<boolean> {
    const request: Request = {
      method: "POST",
      path: this.#path("children"),
      body,
      traceparent,
      prefer: "return=minimal",
      expects: "tasks",
    };
    await this.#sendOutput();
    const hadRoom = await this.#offer(request);
    this.hasWritten ||= hadRoom;
    return hadRoom;
  }

  /** Signals the task itself, which needs no lease. */
  signal(name: string, value: unknown): Promise<unknown> {
    const path = pathOf("tasks", this.#attempt.task.id, "signals");
    return this.#sender.send({ method: "POST", path, body: JSON.stringify({ name, value }) });
  }

  /** Tries to store the progress and the log, which a release cannot carry. */
  async report(): Promise<void> {
    if (!this.#attempt.hasNews) return;
    await this.#attempt.reportLoading;
    const body = this.#attempt.withReport("{}");
    await this.#sender
      .send({ method: "POST", path: this.#path("extend"), body, timeoutMs: REPORT_TIMEOUT_MS })
      .catch(() => {});
  }

  #enqueue(read = (): Promise<void> => this.#read(false)): Batch {
    const records: NewRecord[] = [];
    // Each run that has ended deserves its record, even if the pass is ending.
    const send = (): Promise<void> => {
      if (this.#next?.records === records) this.#next = undefined;
      return records.length > 0 ? this.#write(records) : read();
    };
    this.#last = this.#last.then(send, send);
    this.#next = { records, length: 0, done: this.#last };
    return this.#next;
  }

  async #read(isExact: boolean, { delayMs, signals, outcomes }: Until = { delayMs: 0 }): Promise<void> {
    const startedAt = performance.now();
    const query = Object.entries({ after: this.history.next, delay_ms: delayMs, signals, outcomes });
    const path = this.#path(`records?${query.flatMap(([name, it]) => (it ? `${name}=${it}` : [])).join("&")}`);
    const list = await this.#send<Api["RecordList"]>({ method: "GET", path: path.replace(/\?$/, ""), expects: "now" });
    if (list) await openRecords(list);
    if (list) this.history.update(list, isExact);
    this.readMs = Math.min(performance.now() - startedAt, READ_MS_MAX);
  }

  async #write(records: NewRecord[]): Promise<void> {
    const items = records.map(({ kind, name, occurrence, duration_ms, json }) => {
      const duration = duration_ms === undefined ? "" : `,"duration_ms":${duration_ms}`;
      const value = json === undefined ? "" : `,"value":${json}`;
      return `{"kind":"${kind}","name":${JSON.stringify(name)},"occurrence":${occurrence ?? 0}${duration}${value}}`;
    });
    const body = `{"records":[${items.length === 1 ? items[0] : items.join()}]}`;
    const request: Request = { method: "POST", path: this.#path("extend"), body, expects: "expires_at" };
    await this.#sendOutput();
    const extended = await this.#send<Api["Extended"]>(request);
    if (extended) this.#attempt.heed(extended);
    this.hasWritten = true;
    for (const { kind, name, occurrence, json } of records)
      this.history.addOwn({ kind, name, occurrence, value: json && decode(json) });
  }

  /** A replay would not repeat the chunks that precede a record. */
  #sendOutput(): Promise<void> | undefined {
    return this.#attempt.live?.send((body) => this.#offer({ method: "POST", path: this.#path("extend"), body }));
  }

  async #offer(request: Request): Promise<boolean> {
    return (await this.#send(request, NO_ROOM)) !== false;
  }

  /** Returns false after a rejection with one of the `tolerated` codes. */
  async #send<T>(request: Request, tolerated: Api["ProblemCode"][] = []): Promise<T | false> {
    const attempt = this.#attempt;
    this.inFlight += 1;
    try {
      do {
        try {
          return await this.#sender.send<T>(request);
        } catch (error) {
          if (!(error instanceof FerryError)) throw new Halt(error);
          if (error instanceof ValueUnavailable) await sleep(STORE_PAUSE_MS);
          if (hasCode(error, ...tolerated)) return false;
          if (error instanceof RequestRejected && (attempt.interruption || !hasCode(error, "disk_full", "memory_full")))
            throw this.#rejected(error);
        }
        await sleep(RETRY_DELAY_MS);
      } while (attempt.holder.isExtended);
      throw new Halt(attempt.interruption);
    } finally {
      this.inFlight -= 1;
    }
  }

  #rejected(error: RequestRejected): Halt {
    if (hasCode(error, "lease_lost", "lease_not_found", "wrong_state"))
      this.#attempt.holder.interrupt(error.problem.state === "cancelled" ? "cancelled" : "lease_lost");
    if (this.#attempt.interruption) return new Halt(this.#attempt.interruption);
    this.#attempt.isForbidden ||= hasCode(error, "forbidden");
    const isFinal = error.status === 400 || hasCode(error, "precondition_failed", "body_too_large");
    return isFinal ? unrecordable(error.message) : new Halt(error);
  }

  #path(action: string): string {
    return `${this.#leasePath}/${action}`;
  }
}

/** Offers the halves of a batch that may be larger than its queue can ever hold. Returns false if one has no room. */
export async function inHalves<T>(batch: T[], offer: (half: T[]) => Promise<boolean>): Promise<boolean> {
  const middle = Math.floor(batch.length / 2);
  return middle > 0 && (await offer(batch.slice(0, middle))) && offer(batch.slice(middle));
}

function fits(count: number, length: number): boolean {
  return count <= ITEMS_MAX && length <= LENGTH_MAX;
}

function lengthOf({ name, json }: NewRecord): number {
  return (name?.length ?? 0) + (json?.length ?? 0);
}

export function unrecordable(reason: string): Halt {
  return new Halt(new NonRetryableError(`a step cannot be recorded: ${reason}`));
}
