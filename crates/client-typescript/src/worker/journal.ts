/** The log of a worker. */

import { performance } from "node:perf_hooks";
import type { Api } from "../transport/openapi.js";
import type { Lease } from "./lease.js";
import type { Outcome } from "./outcome.js";

/** Receives the log of a worker. `console` and the loggers of Pino and Winston fit. */
export interface Logger {
  /** Receives a line for each job that succeeds. */
  debug?(message: string): void;
  info(message: string): void;
  warn(message: string): void;
  error(message: string): void;
}

// Characters that move the cursor or change the direction of text.
const UNPRINTABLE = /[^\P{Cc}\n]|[\u2028-\u202e\u2066-\u2069]/gu;

/** @internal */
export class Journal {
  readonly #logger: Logger;

  constructor(logger: Logger | undefined) {
    const to = (level: string) => (message: string) =>
      console.error("%s", `${new Date().toISOString()} ${level} ${message}`);
    this.#logger = logger ?? { info: to("INFO "), warn: to("WARN "), error: to("ERROR") };
  }

  /** Escapes control characters and indents further lines, so that a job's text cannot pass for another record. */
  write(level: keyof Logger, message: string): void {
    const escaped = message.replace(UNPRINTABLE, (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, "0")}`);
    try {
      this.#logger[level]?.(escaped.replaceAll("\n", "\n  "));
    } catch {
      // A broken logger must not keep jobs from being settled.
    }
  }

  /** Logs an outcome, with the new state of the task or the reason why it was not stored. */
  settled(lease: Lease, outcome: Outcome, state: Api["TaskState"] | Error): void {
    if (outcome.action === "ack" && state === "succeeded" && !this.#logger.debug) return;
    const { id, type, attempt } = lease.attempt.task;
    const job = `job ${id} (${type?.replaceAll("\n", "\\n") ?? "no type"})`;
    const detail = outcome.action === "nack" ? `\n${outcome.error}` : "";
    if (state instanceof Error) {
      this.write("warn", `the outcome of ${job} was not stored: ${state.message}${detail}`);
    } else if (outcome.action === "ack") {
      this.write("debug", `${job} succeeded in ${Math.round(performance.now() - lease.receivedAt)} ms`);
    } else if (outcome.action === "nack") {
      const isDead = state === "dead";
      this.write(
        isDead ? "error" : "warn",
        `${job} failed in attempt ${attempt}, and ${isDead ? "is dead" : "will be retried"}${detail}`,
      );
    } else if (outcome.delayMs > 0) {
      this.write("info", `${job} runs again in ${outcome.delayMs / 1000} s`);
    } else {
      this.write("info", `${job} is back in its queue`);
    }
  }
}
