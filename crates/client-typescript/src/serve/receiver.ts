/** Runs the tasks that `ferry push` sends. The pusher extends each lease, and settles it as the answer says. */

import type { KeyObject } from "node:crypto";
import { ValueUnavailable } from "../errors.js";
import { areRunnable, withFailureHandlers } from "../tasks/definitions.js";
import { checkNames } from "../tasks/options.js";
import { bodyOf, type Outcome, ofError } from "../tasks/outcome.js";
import type { AnyTask, Declaration } from "../tasks/task.js";
import { sleep } from "../time.js";
import type { Codec } from "../transport/codec.js";
import { STORE_PAUSE_MS } from "../transport/envelopes.js";
import type { Api } from "../transport/openapi.js";
import type { LeasedTask } from "../worker/attempt.js";
import type { Host } from "../worker/host.js";
import { Journal } from "../worker/journal.js";
import { Lease } from "../worker/lease.js";
import { deployWaitOf, type WorkerOptions } from "../worker/options.js";
import { keysOf, Refusal, verified } from "./signature.js";

export interface ServeOptions extends Pick<WorkerOptions, "deployWait" | "logger"> {
  /** The secret of `ferry push`, or several while it is replaced. `undefined` throws, as for an unset variable. */
  secret: string | readonly string[] | undefined;
}

/** @internal A request to any kind of server. */
export interface Delivery {
  method: string | undefined;
  header: (name: string) => unknown;
  /** Missing if something else has read it. */
  body: AsyncIterable<Uint8Array> | Uint8Array[] | undefined;
  /** Calls a function when the connection closes, or at once if it is closed. */
  onClose: (listener: () => void) => void;
}

/** @internal */
export interface Answer {
  status: number;
  headers: Record<string, string>;
  body: string | undefined;
}

const BODY_BYTES_MAX = 4 << 20;

/** @internal */
export class Receiver {
  readonly #ferry: Host;
  readonly #codec: Codec;
  readonly #tasks: ReadonlyMap<string, Declaration>;
  readonly #keys: KeyObject[];
  readonly #deployWaitMs: number;
  readonly #journal: Journal;

  constructor(ferry: Host, tasks: readonly AnyTask[], options: ServeOptions) {
    if (!areRunnable(tasks))
      throw new TypeError("serve needs an array of tasks that have run, as in ferry.serve([welcome], { secret })");
    // This comes first, because the next error would show a secret that is passed in place of the options.
    this.#keys = keysOf(options?.secret);
    checkNames(options, ["secret", "deployWait", "logger"]);
    this.#ferry = ferry;
    this.#codec = ferry.codec;
    this.#tasks = withFailureHandlers(tasks);
    this.#deployWaitMs = deployWaitOf(options);
    this.#journal = new Journal(options.logger);
  }

  /** Never throws. */
  async answer({ method, header, body, onClose }: Delivery): Promise<Answer> {
    try {
      if (method !== "POST") throw new Refusal(405, "this address takes only the POST requests of ferry push");
      return await this.#run(taskOf(this.#codec, await verified(this.#keys, header, () => read(body))), onClose);
    } catch (error) {
      const { status, reason } = error instanceof Refusal ? error : new Refusal(400, "the request cannot be read");
      return { status, headers: { "content-type": "text/plain", allow: "POST" }, body: `${reason}\n` };
    }
  }

  /** Answers only when the function has ended, because the answer ends the lease. */
  async #run(task: LeasedTask, onClose: Delivery["onClose"]): Promise<Answer> {
    const lease = new Lease(undefined, task, {
      onInterrupted: ({ attempt }) => this.#journal.write("warn", attempt.interruption?.message ?? ""),
    });
    let isOpen = true;
    onClose(() => {
      isOpen = false;
      lease.interrupt(
        "lease_lost",
        "has lost its connection: it was cancelled, took too long, or ferry push has ended",
      );
      lease.stopExtending();
    });
    lease.hasStarted = true;
    let outcome = await lease.attempt.perform(this.#ferry, this.#tasks, this.#deployWaitMs);
    lease.end();
    let answer: Answer | undefined;
    while (!answer) {
      answer = await answerOf(this.#codec, lease, outcome).catch(async (error) => {
        if (error instanceof ValueUnavailable && isOpen) return void (await sleep(STORE_PAUSE_MS));
        outcome = ofError(error);
        return answerOf(this.#codec, lease, outcome);
      });
    }
    if (!lease.attempt.interruption) this.#journal.settled(lease, outcome, expectedState(lease, outcome));
    return answer;
  }
}

async function read(body: Delivery["body"]): Promise<Buffer> {
  if (body === undefined)
    throw new Refusal(
      500,
      "the body was already parsed, so it cannot be verified: put this route before parsers such as express.json()",
    );
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of body) {
    bytes += chunk.length;
    if (bytes > BODY_BYTES_MAX) throw new Refusal(413, `the body has more than ${BODY_BYTES_MAX} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

function taskOf(codec: Codec, body: Buffer): LeasedTask {
  try {
    const task = codec.decode(body.toString()) as LeasedTask;
    if (
      [task.id, task.queue, task.lease.id, task.type ?? ""].every(
        (text) => typeof text === "string" && text.isWellFormed(),
      )
    )
      return task;
  } catch {
    // It is no JSON, or has no lease.
  }
  throw new Refusal(400, "the body is not a leased task: run ferry push without --raw");
}

async function answerOf(codec: Codec, lease: Lease, outcome: Outcome): Promise<Answer> {
  const headers = { "content-type": "application/json", "ferry-action": outcome.action };
  const headline = outcome.action === "nack" ? outcome.headline : undefined;
  const plain = { path: "", body: lease.attempt.withPushedReport(bodyOf(outcome), outcome), headline };
  const { body, uploads } = codec.affects(plain) ? codec.encode(plain) : { ...plain, uploads: undefined };
  if (uploads) await codec.envelopes.put(uploads);
  return { status: 200, headers, body };
}

/** Only the pusher learns the state that the cluster has stored. */
function expectedState({ attempt }: Lease, outcome: Outcome): Api["TaskState"] | "declined" {
  if (outcome.action !== "nack") return outcome.action === "ack" ? "succeeded" : "scheduled";
  if (outcome.declineMs) return "declined";
  return outcome.dead || attempt.context.isLastAttempt ? "dead" : "retrying";
}
