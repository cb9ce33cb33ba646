/**
 * Sends requests to a cluster, and retries them on other nodes.
 *
 * 1. Every write has an idempotency key, which its retries share, so it takes effect only once.
 * 2. If the cluster rejects a request, the error is thrown at once. Other failures are retried on the next node until
 *    the timeout, with a growing delay after each round.
 * 3. Requests go to the leader if it is among the known nodes.
 * 4. All requests leave a node that the cluster has lost.
 */

import { performance } from "node:perf_hooks";
import { ClusterUnavailable, hasCode, OutcomeUnknown, RequestRejected } from "../errors.js";
import { type Duration, milliseconds, sleep } from "../time.js";
import type { Codec } from "./codec.js";
import { Connection, type Message } from "./connection.js";
import { ApiKey, Authority } from "./credentials.js";
import { openLines } from "./lines.js";
import { Lookout } from "./lookout.js";
import type { Api } from "./openapi.js";
import { Outbox } from "./outbox.js";
import {
  type Answer,
  AttemptFailed,
  Blocked,
  errorFrom,
  newKey,
  numberedKey,
  type Request,
  runningLeases,
  type Sender,
} from "./request.js";

export interface ConnectionOptions {
  /** The URLs of the nodes, as a list or separated by commas. Default: `FERRY_SERVER`, or the nodes of `ferry dev`. */
  servers?: string | readonly string[] | undefined;
  /** The secret of an API key. Default: `FERRY_API_KEY`, or the content of the file in `FERRY_API_KEY_FILE`. */
  apiKey?: string | undefined;
  /** The PEM file of the authority that signs the certificates of the nodes. Default: `FERRY_AUTHORITY`. */
  authority?: string | undefined;
  /** The time for which a call tries to reach the cluster. Default: 30 seconds. */
  timeout?: Duration | undefined;
}

const SERVERS_DEFAULT = "http://127.0.0.1:7101,http://127.0.0.1:7102,http://127.0.0.1:7103";
// Delays between rounds of retries.
const DELAY_FIRST_MS = 50;
const DELAY_MAX_MS = 500;
// Time that one node has to answer, and more time for its response to arrive.
const NODE_TIMEOUT_MS = 5_000;
const RESPONSE_DELAY_MS = 500;
// Part of the time of a request that one node may use. With the delay of its response, it is half.
const NODE_SHARE = 0.4;
const PROBE_TIMEOUT_MS = 1_000;
// Nodes send an empty line every 3 seconds.
const STREAM_SILENCE_MS = 10_000;
// Codes that a node sends only if it has no stored response for the idempotency key. Other rejections, such as that of
// a deleted API key, say nothing about an earlier attempt.
const CONCLUSIVE: Api["ProblemCode"][] = [
  "queue_not_found",
  "limit_not_found",
  "api_key_not_found",
  "not_empty",
  "lease_lost",
  "wrong_state",
  "already_exists",
  "idempotency_mismatch",
  "dependency_cycle",
  "queue_full",
  "quota_exceeded",
];

interface Node {
  connection: Connection;
  outbox: Outbox;
}

/** Returns the URLs of the nodes, without checking them. */
export function urlsOf(options: ConnectionOptions): string[] {
  const urls = [serversOf(options) || SERVERS_DEFAULT].flat().flatMap((list) => list.split(","));
  return urls.map((url) => url.trim()).filter(Boolean);
}

function serversOf(options: ConnectionOptions): ConnectionOptions["servers"] {
  return options.servers || process.env.FERRY_SERVER;
}

export class Cluster implements Sender {
  readonly urls: readonly string[];
  readonly #nodes: Node[];
  readonly #apiKey: ApiKey;
  readonly #lookout: Lookout;
  readonly #timeoutMs: number;
  readonly #hint: string;
  /** The index of the leader, or of the node that answered when another one did not. */
  #preferred = 0;
  /** The id of the node that has processed the last write. */
  #leader: string | undefined;

  constructor(
    options: ConnectionOptions,
    readonly codec: Codec,
  ) {
    const authority = new Authority(options.authority);
    this.urls = urlsOf(options);
    if (this.urls.length === 0) throw new TypeError("servers must contain at least one URL");
    this.#nodes = this.urls.map((url) => {
      const connection = new Connection(url, authority);
      return { connection, outbox: new Outbox((request, deadline) => this.#attempt(connection, request, deadline)) };
    });
    this.#apiKey = new ApiKey(options.apiKey);
    const connections = this.#nodes.map(({ connection }) => connection);
    this.#lookout = new Lookout(connections, this.#apiKey);
    this.#timeoutMs = milliseconds(options.timeout ?? "30s", "timeout");
    this.#hint = serversOf(options) ? "" : "; start a cluster with `ferry dev`, or set FERRY_SERVER";
  }

  send<T>(request: Request): Promise<T> {
    return this.codec.affects(request) ? this.#sendEncoded(request) : this.#send(request);
  }

  /** The key decides the nonces, so a repetition has the same bytes, also from another thread or process. */
  async #sendEncoded<T>(request: Request): Promise<T> {
    if (request.method !== "GET" && !request.isIdempotent) request.key ??= numberedKey();
    const { uploads, ...encoded } = this.codec.encode(request);
    if (uploads.size > 0) await this.codec.envelopes.put(uploads);
    try {
      return await this.#send({ ...request, ...encoded });
    } catch (error) {
      throw error instanceof OutcomeUnknown ? new OutcomeUnknown(error.reason, request.key as string) : error;
    }
  }

  async #send<T>(request: Request): Promise<T> {
    const timeoutMs = Math.min(request.timeoutMs ?? Infinity, this.#timeoutMs);
    let deadline = performance.now() + timeoutMs;
    // Time by which the wait of a node can still move the deadline.
    let waitMs = request.waitMs ?? 0;
    const nodeTimeoutMs = Math.min(NODE_TIMEOUT_MS, timeoutMs * NODE_SHARE);
    const first = this.#preferred;
    let delayMs = DELAY_FIRST_MS;
    let isMaybeWritten = false;
    let blocked = 0;
    // The last failure of each node.
    let reasons: Record<string, string> | undefined;
    for (let tried = 0; ; tried += 1) {
      const index = (first + tried) % this.#nodes.length;
      const { connection, outbox } = this.#node(index);
      const startedAt = performance.now();
      try {
        const answer = await outbox.attempt(request, Math.min(deadline, startedAt + nodeTimeoutMs));
        this.#stay(first, index);
        if (request.key !== undefined) this.#follow(answer.node);
        return answer.document as T;
      } catch (error) {
        request.signal?.throwIfAborted();
        if (error instanceof RequestRejected) {
          this.#stay(first, index);
          if (error.status === 507 && !request.lease) {
            request.lease = runningLeases([], true) ?? process.env.FERRY_LEASE;
            if (request.lease) continue;
          }
          if (!isMaybeWritten || request.key === undefined || hasCode(error, ...CONCLUSIVE)) throw error;
          throw new OutcomeUnknown(`${connection.url}: ${error.message}`, request.key);
        }
        if (!(error instanceof AttemptFailed)) throw error;
        isMaybeWritten ||= error.isMaybeWritten;
        blocked = error instanceof Blocked ? blocked + 1 : 0;
        if (!error.retryAfterMs) connection.closeIdle();
        const waitedMs = Math.min(performance.now() - startedAt, waitMs);
        deadline += waitedMs;
        waitMs -= waitedMs;
        // A write cannot change, because it has a key.
        if (request.method === "GET" && request.waitMs) Object.assign(request, { waitMs: 0, prefer: undefined });
        if (request.path.endsWith("/dequeue")) request.retries = (request.retries ?? 0) + 1;
        reasons = { ...reasons, [connection.url]: `${connection.url}: ${error.message}` };
        const endsRound = (tried + 1) % this.#nodes.length === 0;
        const pauseMs = Math.max(error.retryAfterMs, endsRound ? delayMs : 0);
        if (endsRound) delayMs = Math.min(delayMs * 2, DELAY_MAX_MS);
        if (performance.now() + pauseMs >= deadline || blocked === this.#nodes.length) {
          // With a short timeout, every later request would wait for the same node.
          this.#stay(first, (first + 1) % this.#nodes.length);
          const reason = Object.values(reasons).join("; ");
          if (isMaybeWritten && request.key !== undefined) throw new OutcomeUnknown(reason, request.key);
          throw new ClusterUnavailable(reason + this.#hint);
        }
        if (pauseMs > 0) await sleep(pauseMs, request.signal);
      }
    }
  }

  /** Reads a stream of JSON lines, and reconnects whenever it ends. Returns when the signal is aborted. */
  async stream(path: string, signal: AbortSignal, onLine: (line: string) => void): Promise<void> {
    let failures = 0;
    let index = this.#preferred;
    while (!signal.aborted) {
      const headers = { accept: "application/x-ndjson" };
      const { connection } = this.#node(index);
      const startedAt = performance.now();
      try {
        await this.#exchange(connection, {
          method: "GET",
          path: this.codec.encode({ path }).path,
          headers,
          silenceMs: STREAM_SILENCE_MS,
          signal,
          onLine,
        });
        failures = 0;
        index = this.#preferred;
      } catch (error) {
        if (!(error instanceof AttemptFailed)) throw error;
        failures = performance.now() - startedAt > DELAY_MAX_MS ? 0 : failures + 1;
        index += 1;
        // The stream had worked, and the next node may have tasks.
        if (failures === 0) continue;
      }
      await sleep(Math.min(DELAY_FIRST_MS * (1 + failures), DELAY_MAX_MS), signal);
    }
  }

  #node(index: number): Node {
    return this.#nodes[index % this.#nodes.length] as Node;
  }

  #attempt(connection: Connection, request: Request, deadline: number): Promise<Answer> {
    const { method, path, body, waitMs, signal } = request;
    const limitMs = Math.max(Math.floor(deadline - performance.now()), 1);
    const headers: Record<string, string> = { "ferry-timeout-ms": String(limitMs) };
    if (method !== "GET" && !request.isIdempotent) {
      request.key ??= newKey();
      headers["idempotency-key"] = request.key;
    }
    if (request.retries) headers["ferry-retries"] = String(request.retries);
    if (request.lease) headers["ferry-lease"] = request.lease;
    if (request.prefer) headers.prefer = request.prefer;
    if (request.traceparent) headers.traceparent = request.traceparent;
    if (body !== undefined) {
      headers["content-type"] = "application/json";
      headers["content-length"] = String(Buffer.byteLength(body));
    }
    const silenceMs = limitMs + Math.min(Math.max(this.#timeoutMs / 10, RESPONSE_DELAY_MS / 2), RESPONSE_DELAY_MS);
    const message = { method, path, headers, body, silenceMs, waitMs, signal };
    if (!request.isStream) return this.#exchange(connection, message, request.expects);
    return openLines(message, (stream) => this.#exchange(connection, stream)).then((document) => ({ document }));
  }

  async #exchange(connection: Connection, message: Message, expects?: string): Promise<Answer> {
    if (this.codec.envelopes.keys.size > 0) message.headers["ferry-sealing"] = "true";
    for (;;) {
      const sent = this.#apiKey.secret;
      if (sent) message.headers.authorization = `Bearer ${sent}`;
      const { status, node, text, location } = await this.#lookout.exchange(connection, message);
      if ((status === 401 || status === 403) && this.#apiKey.wasReplaced(sent)) continue;
      if ((status === 204 && !expects) || (status === 200 && message.onLine)) return { document: undefined, node };
      const document = decodeOrNot(this.codec, text);
      const isExpected = expects ? expects in Object(document) : document !== undefined;
      if (status >= 300 || !isExpected) throw errorFrom(status, document, location);
      return { document, node };
    }
  }

  /** Makes later requests begin with another node. Only the first of several concurrent requests does so. */
  #stay(first: number, index: number): void {
    if (index === first || first !== this.#preferred) return;
    this.#preferred = index;
    this.#leader = undefined;
  }

  /** Looks for the URL of a new leader. No call waits for this, because a node may be dead. */
  #follow(leader: string | undefined): void {
    if (leader === undefined || leader === this.#leader || this.#nodes.length === 1) return;
    this.#leader = leader;
    const probe = { method: "GET", path: "/readyz", headers: {}, silenceMs: PROBE_TIMEOUT_MS, isInBackground: true };
    for (const [index, { connection }] of this.#nodes.entries()) {
      connection.exchange(probe).then(
        ({ node }) => {
          this.#lookout.identify(connection, node);
          if (node === leader && leader === this.#leader) this.#preferred = index;
        },
        () => {},
      );
    }
  }
}

function decodeOrNot(codec: Codec, text: string): unknown {
  try {
    return codec.decode(text);
  } catch {
    return undefined;
  }
}
