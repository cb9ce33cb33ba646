/**
 * Keeps one verdict on each node for all requests.
 *
 * While a request waits for a node, the other nodes are asked which nodes the cluster has lost. All requests then leave
 * those. A node that is only slow keeps its requests. A node that only this client has lost is found by a probe, when a
 * request that should be quick waits for it.
 */

import { performance } from "node:perf_hooks";
import { clearInterval, clearTimeout, setInterval, setTimeout } from "node:timers";
import { setTimeout as delay } from "node:timers/promises";
import type { Connection, Message, Response } from "./connection.js";
import type { ApiKey } from "./credentials.js";
import { AttemptFailed, TimedOut } from "./request.js";
import { untraced } from "./untraced.js";

// Time after which an attempt counts as waiting. The cluster needs longer to lose a node.
const PATIENCE_MS = 200;
// The questions end when no attempt has waited for this time.
const LINGER_MS = 2_000;
const CONNECT_TIMEOUT_MS = 2_000;
// A node that answers no probe for this time, while another one answers, is avoided for as long.
const PROBE_TIMEOUT_MS = 2_000;
const QUESTION_TIMEOUT_MS = 30_000;
// Least time between two questions that bring no news, and after one that a node has refused.
const PAUSE_MS = 1_000;
const REFUSAL_PAUSE_MS = 30_000;
const LOST = "the node is lost";

interface Node {
  connection: Connection;
  id?: string | undefined;
  /** Ends the attempts at this node. */
  attempts: Set<(error: Error) => void>;
  waiting: number;
  waitedAt: number;
  isAsked: boolean;
  probedAt: number;
  silentAt: number;
}

interface Report {
  live: string[];
  lost: string[];
}

export class Lookout {
  readonly #nodes: Node[];
  readonly #apiKey: ApiKey;
  /** The last answers of the nodes, for as long as they would report a change. The newest is last. */
  readonly #reports = new Map<Node, Report>();

  constructor(connections: Connection[], apiKey: ApiKey) {
    const idle = { waiting: 0, waitedAt: -Infinity, isAsked: false, probedAt: -Infinity, silentAt: -Infinity };
    this.#nodes = connections.map((connection) => ({ connection, attempts: new Set(), ...idle }));
    this.#apiKey = apiKey;
  }

  identify(connection: Connection, id: string | undefined): void {
    this.#node(connection).id = id;
  }

  /** Sends a message once, and waits unless its node is lost. */
  async exchange(connection: Connection, message: Message): Promise<Response> {
    if (this.#nodes.length === 1) return connection.exchange(message);
    const node = this.#node(connection);
    if (this.#isLost(node)) throw new AttemptFailed(LOST, false);
    let fail = (_: Error): void => {};
    let isWaiting = false;
    let timer = setTimeout(() => {
      isWaiting = true;
      node.waiting += 1;
      for (const other of this.#nodes) if (!other.isAsked && this.#needs(other)) void this.#keepAsking(other);
      if (message.waitMs || message.onLine) return;
      // A probe from before this attempt says nothing about it.
      const last = node.probedAt;
      const pauseMs = Math.max(last + PAUSE_MS - performance.now(), 0);
      timer = setTimeout(() => node.probedAt === last && this.#probe(node), pauseMs);
    }, PATIENCE_MS);
    try {
      return await connection.exchange(message, (given) => {
        fail = given;
        node.attempts.add(fail);
      });
    } catch (error) {
      if (error instanceof TimedOut) giveUp(node);
      throw error;
    } finally {
      clearTimeout(timer);
      node.attempts.delete(fail);
      if (isWaiting) Object.assign(node, { waiting: node.waiting - 1, waitedAt: performance.now() });
    }
  }

  #node(connection: Connection): Node {
    return this.#nodes.find((node) => node.connection === connection) as Node;
  }

  #isLost(node: Node): boolean {
    const report = [...this.#reports.values()].at(-1);
    if (report && performance.now() - node.silentAt < PROBE_TIMEOUT_MS) return true;
    if (!report?.lost.length) return false;
    if (node.id !== undefined) return report.lost.includes(node.id);
    // It has never answered, and all live nodes have other URLs.
    return report.live.every((id) => this.#nodes.some((other) => other.id === id));
  }

  /** A node is asked for its id, and about the others for which attempts wait. */
  #needs(asked: Node): boolean {
    const awaited = this.#nodes.filter((node) => node.waiting > 0 || performance.now() - node.waitedAt < LINGER_MS);
    return awaited.some((node) => node !== asked || node.id === undefined || this.#isLost(node));
  }

  #probe(node: Node): void {
    node.probedAt = performance.now();
    const probe = { method: "GET", path: "/livez", headers: {}, silenceMs: PROBE_TIMEOUT_MS, isInBackground: true };
    untraced(() => node.connection.exchange(probe)).catch((error) => {
      if (error instanceof TimedOut) node.silentAt = performance.now();
      if (this.#isLost(node)) giveUp(node);
    });
  }

  async #keepAsking(node: Node): Promise<void> {
    node.isAsked = true;
    while (this.#needs(node)) {
      const stop = new AbortController();
      const timer = setInterval(() => this.#needs(node) || stop.abort(), PAUSE_MS).unref();
      const startedAt = performance.now();
      const pauseMs = (await this.#ask(node, stop.signal)) + startedAt - performance.now();
      for (const other of this.#nodes) if (this.#isLost(other)) giveUp(other);
      if (pauseMs > 0) await delay(pauseMs, undefined, { signal: stop.signal, ref: false }).catch(() => {});
      clearInterval(timer);
    }
    node.isAsked = false;
    this.#reports.delete(node);
  }

  /** Returns the time from this question to the next. */
  async #ask(node: Node, signal: AbortSignal): Promise<number> {
    const known = this.#reports.get(node)?.lost.join();
    const path = `/v1/cluster/liveness${known === undefined ? "" : `?lost=${known || "none"}`}`;
    const limits = { silenceMs: CONNECT_TIMEOUT_MS, waitMs: QUESTION_TIMEOUT_MS, signal, isInBackground: true };
    let status = 0;
    try {
      const { secret } = this.#apiKey;
      const headers: Record<string, string> = secret ? { authorization: `Bearer ${secret}` } : {};
      const response = await untraced(() => node.connection.exchange({ method: "GET", path, headers, ...limits }));
      node.id = response.node;
      status = response.status;
      const { live, lost } = JSON.parse(response.text);
      this.#reports.delete(node);
      this.#reports.set(node, { live: live.map(String), lost: lost.map(String) });
      return lost.join() === known ? PAUSE_MS : 0;
    } catch {
      this.#reports.delete(node);
      return status >= 400 && status < 500 ? REFUSAL_PAUSE_MS : PAUSE_MS;
    }
  }
}

function giveUp(node: Node): void {
  for (const fail of node.attempts) fail(new Error(LOST));
}
