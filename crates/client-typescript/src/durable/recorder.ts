/** The requests of durable steps. Each is repeated with one idempotency key while the lease lasts. */

import { FerryError, hasCode, type Interrupted, NonRetryableError, RequestRejected } from "../errors.js";
import { sleep } from "../time.js";
import { withField } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";
import { pathOf, type Request, type Sender } from "../transport/request.js";
import { History, type Identity, type TaskRecord } from "./history.js";

/** The attempt whose steps are recorded. */
export interface Recorded {
  readonly task: Api["TaskDocument"] & { lease: Api["LeaseDocument"] };
  readonly context: { readonly name: string };
  readonly holder: { lose(code: Interrupted["code"], reason: string): void };
  readonly interruption: Interrupted | undefined;
  readonly mayHaveStopped: boolean;
  readonly hasNews: boolean;
  withReport(body: string): string;
}

const RETRY_DELAY_MS = 500;
const REPORT_TIMEOUT_MS = 2_000;

/** Ends a pass with an error that its function cannot catch. */
export class Halt {
  constructor(readonly error: unknown) {}
}

export class Recorder {
  readonly #sender: Sender;
  readonly #attempt: Recorded;
  /** Each ends the wait for a response. */
  readonly #inFlight = new Set<(reason: unknown) => void>();

  constructor(sender: Sender, attempt: Recorded) {
    this.#sender = sender;
    this.#attempt = attempt;
  }

  async read(): Promise<History> {
    return new History(await this.#send({ method: "GET", path: this.#path("records"), expects: "now" }));
  }

  /** `value` is JSON. */
  async append(kind: TaskRecord["kind"], id: Identity, value?: string, duration_ms?: number): Promise<void> {
    const head = JSON.stringify({ kind, ...id, duration_ms });
    const body = `{"records":[${value === undefined ? head : withField(head, "value", value)}]}`;
    const extended = await this.#send<Api["Extended"]>({
      method: "POST",
      path: this.#path("extend"),
      body,
      expects: "expires_at",
    });
    if (extended?.cancelled) throw this.#lost("cancelled");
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
    return (await this.#send(request, ["queue_full", "quota_exceeded", "disk_full", "memory_full"])) !== undefined;
  }

  /** Tries to store the progress and the log, which a release cannot carry. */
  async report(): Promise<void> {
    if (!this.#attempt.hasNews) return;
    const body = this.#attempt.withReport("{}");
    await this.#sender
      .send({ method: "POST", path: this.#path("extend"), body, timeoutMs: REPORT_TIMEOUT_MS })
      .catch(() => {});
  }

  /** Stops waiting for responses, so that an unreachable cluster does not look like a function that hangs. */
  abandon(): void {
    for (const reject of this.#inFlight) reject(this.#attempt.interruption);
  }

  /** Returns nothing after a rejection with one of the `tolerated` codes. */
  async #send<T>(request: Request, tolerated: Api["ProblemCode"][] = []): Promise<T | undefined> {
    for (;;) {
      try {
        return await new Promise<T>((resolve, reject) => {
          this.#inFlight.add(reject);
          void this.#sender
            .send<T>(request)
            .then(resolve, reject)
            .then(() => this.#inFlight.delete(reject));
        });
      } catch (error) {
        if (this.#attempt.interruption || !(error instanceof FerryError))
          throw new Halt(this.#attempt.interruption ?? error);
        if (hasCode(error, ...tolerated)) return undefined;
        if (error instanceof RequestRejected && !hasCode(error, "disk_full", "memory_full"))
          throw this.#rejected(error);
      }
      await sleep(RETRY_DELAY_MS);
      if (this.#attempt.interruption) throw new Halt(this.#attempt.interruption);
    }
  }

  #rejected(error: RequestRejected): Halt {
    if (hasCode(error, "unknown_field", "not_found") || error.message.includes("format level"))
      return new Halt(new FerryError(`durable steps need format level 3 on all nodes: ${error.message}`));
    if (hasCode(error, "lease_lost", "lease_not_found", "wrong_state"))
      return this.#lost(error.problem.state === "cancelled" ? "cancelled" : "lease_lost");
    const isFinal = error.status === 400 || hasCode(error, "precondition_failed", "body_too_large");
    return isFinal ? unrecordable(error.message) : new Halt(error);
  }

  #lost(code: "cancelled" | "lease_lost"): Halt {
    this.#attempt.holder.lose(code, code === "cancelled" ? "was cancelled" : "has lost its lease");
    return new Halt(this.#attempt.interruption);
  }

  #path(action: string): string {
    return pathOf("leases", this.#attempt.task.lease.id, action);
  }
}

export function unrecordable(reason: string): Halt {
  return new Halt(new NonRetryableError(`a step cannot be recorded: ${reason}`));
}
