/** A request, and the possible results of sending it to one node. */

import { AsyncLocalStorage } from "node:async_hooks";
import { setImmediate } from "node:timers";
import { inspect } from "node:util";
import { RequestRejected } from "../errors.js";
import type { Api } from "./openapi.js";
import { freshBytes } from "./random.js";

export type Method = "GET" | "POST" | "PUT" | "PATCH" | "DELETE";

/** The job whose function is running, or the jobs of a batch. */
export const runningJobs: AsyncLocalStorage<Api["TaskDocument"][]> = new AsyncLocalStorage();

/** Returns the leases of the running jobs that have one of some unique keys, or else the first if one is needed. */
export function runningLeases(uniques: unknown[], isNeeded = false): string | undefined {
  const jobs = runningJobs.getStore() ?? [];
  const owners = jobs.filter(({ unique }) => unique && uniques.includes(unique.key));
  return owners.map(({ lease }) => lease?.id).join() || (isNeeded ? jobs[0]?.lease?.id : undefined);
}

/** A request that can be sent several times. */
export interface Request {
  method: Method;
  path: string;
  body?: string;
  /** The idempotency key. A write without one gets it when it is first sent, and keeps it. */
  key?: string;
  /** True for a request that needs no key, because a repetition changes nothing. */
  isIdempotent?: boolean;
  /** Time by which the node may delay its answer. */
  waitMs?: number;
  /** Replaces the timeout of the client, if it is shorter. */
  timeoutMs?: number;
  /** A field without which a successful response cannot come from a node. */
  expects?: string;
  /** True if the answer is the lines of the response, as they arrive. */
  isStream?: boolean;
  /** The number of earlier attempts, for a dequeue. */
  retries?: number;
  /** Lets a job hand its unique key on, and use the room that a full cluster keeps for it. */
  lease?: string;
  prefer?: string;
  traceparent?: string;
  /** The class and the place of its `error`, which stay readable if that is sealed. */
  headline?: string | undefined;
  /** Ends the wait for the response. The request may still take effect. */
  signal?: AbortSignal;
}

export interface Answer {
  document: unknown;
  /** The id of the node that has processed the request. */
  node?: string;
}

/** Sends requests, and returns the documents of their responses. Tests replace the cluster with another one. */
export interface Sender {
  /** Decodes the lines of its streams. */
  readonly codec?: { decode(text: string): unknown };
  send<T>(request: Request): Promise<T>;
}

/** An attempt has failed, but a retry may succeed. */
export class AttemptFailed extends Error {
  readonly isMaybeWritten: boolean;
  readonly retryAfterMs: number;

  constructor(reason: string, isMaybeWritten: boolean, retryAfterMs = 0) {
    super(reason);
    this.isMaybeWritten = isMaybeWritten;
    this.retryAfterMs = retryAfterMs;
  }
}

/** The node has been silent for the whole time of an attempt. */
export class TimedOut extends AttemptFailed {}

/** A proxy has not passed the request on, and would not do so the next time. */
export class Blocked extends AttemptFailed {}

// Statuses of a proxy that can pass. Some proxies answer with 404 while they know no node.
const PASSING_REFUSALS = [404, 408, 429];
const NOT_WRITTEN = ["no_leader", "shutting_down", "too_many_connections"];
const TEMPORARY_STATUSES = [408, 429, 500, 502, 503, 504];
// Codes that come with such a status, but that the caller has to handle.
const LIMIT_REACHED = ["queue_full", "quota_exceeded", "too_many_waiters"];

/** Returns the error for an unsuccessful response. */
export function errorFrom(status: number, document: unknown, location?: string): AttemptFailed | RequestRejected {
  const problem: Partial<Api["Problem"]> = typeof document === "object" && document !== null ? document : {};
  if (status < 400 || typeof problem.code !== "string") return errorOfProxy(status, location);
  if (TEMPORARY_STATUSES.includes(status) && !LIMIT_REACHED.includes(problem.code)) {
    const isMaybeWritten = status !== 408 && status !== 429 && !NOT_WRITTEN.includes(problem.code);
    const retryAfterMs = status === 429 ? problem.retry_after_ms : 0;
    return new AttemptFailed(`${problem.code}: ${problem.detail}`, isMaybeWritten, retryAfterMs);
  }
  if (problem.code === "unauthorized") {
    problem.detail =
      "the cluster needs a valid API key; set FERRY_API_KEY_FILE or the option apiKey, " +
      "and check that the key was not deleted and has not expired";
  }
  return new RequestRejected({ ...problem, status });
}

/** Returns the error for a response that no node has written. */
function errorOfProxy(status: number, location: string | undefined): AttemptFailed | RequestRejected {
  const target = location ? `, which redirects to ${inspect(location)}` : "";
  const reason = `status ${status} from a proxy or another server${target}`;
  if (status === 413)
    return new RequestRejected({ status, code: "body_too_large", detail: `the request is too large: ${reason}` });
  if (PASSING_REFUSALS.includes(status)) return new AttemptFailed(reason, false);
  return status >= 300 && status < 500 ? new Blocked(reason, false) : new AttemptFailed(reason, true);
}

/** Returns the path of a request, with its segments escaped. */
export function pathOf(...segments: string[]): string {
  return `/v1/${segments.map((segment) => encodeURIComponent(segment.toWellFormed())).join("/")}`;
}

/** Yields the pages of a list. */
export async function* pagesOf<T extends { next_page_token?: string | null }>(
  sender: Sender,
  path: string,
): AsyncGenerator<T> {
  let next = "";
  for (;;) {
    const page = await sender.send<T>({ method: "GET", path: `${path}?limit=1000${next}` });
    yield page;
    if (!page.next_page_token) return;
    next = `&page_token=${encodeURIComponent(page.next_page_token)}`;
  }
}

/** Returns an idempotency key that no other process uses, even one that was started from the same snapshot. */
export function newKey(): string {
  return `n${freshBytes(12).toString("base64url")}`;
}

let turn: { prefix: string; count: number } | undefined;

/** Returns a key like those of combined writes, which the cluster stores compactly, before the write is combined. */
export function numberedKey(): string {
  if (!turn) setImmediate(() => (turn = undefined));
  if (!turn || turn.count === 1_000) turn = { prefix: newKey(), count: 0 };
  return `${turn.prefix}#${turn.count++}`;
}

/** The `prefer` of an enqueue whose caller needs only the id. */
export const ID_ONLY = "return=minimal, id-only";
