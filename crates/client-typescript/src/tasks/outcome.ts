/** Decides how a lease is settled, whatever its function has returned or thrown. Nothing here throws. */

import { existsSync } from "node:fs";
import { inspect } from "node:util";
import { type Interrupted, NonRetryableError, RetryAfter, Snooze, ValueDamaged, ValueUnavailable } from "../errors.js";
import { encodeResult, withField } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";

/** The end of an attempt. An ack has the JSON of the result, if there is one. `startOver` is JSON too. */
export type Outcome =
  | { action: "ack"; result: string | undefined; runningMs?: number }
  | { action: "nack"; error: string; dead: boolean; declineMs?: number; delayMs?: number; headline?: string }
  | { action: "release"; delayMs: number; wake?: Api["Wake"]; startOver?: string; lost?: true };

export const RELEASED: Outcome = { action: "release", delayMs: 0 };
export const OVERDUE: Outcome = { action: "nack", error: "time limit exceeded", dead: false };
/** Stands for no limit: ten years. */
export const DECLINE_MS_MAX: number = 3_650 * 86_400_000;
/** Unlike a release, this restores the rate limits of the job, and an assigned one goes to any worker. */
export const UNSTARTED: Outcome = { action: "nack", error: "", dead: false, declineMs: DECLINE_MS_MAX, delayMs: 0 };

// The cluster keeps 4,096 bytes. These limits leave room for the frames and for some causes.
const MESSAGE_LENGTH_MAX = 600;
const FRAMES_MAX = 10;
const CAUSES_MAX = 5;
const ERROR_LENGTH_MAX = 4_096;
const SHOWN_FIELDS = ["name", "message", "code", "status", "statusCode", "error", "reason", "detail", "type"];
// Frames of this package and of the event loop, below those of the function.
const OWN_FRAME =
  /\b(Attempt\.#?\w+|enter|processing) \(.*(attempt|tracing)\.js:|worker[/\\]attempt\.js:|(dist|cjs)[/\\]tasks[/\\]hooks\.js:|durable[/\\](call|map|methods|pass|recorder|scheduler|turns|verdict)\.js:|node:(internal\/)?async_|node:internal\/process\/task_queues/;
const FRAME = /^ {4}at (?:async )?(?:[^(]*\()?([^(]*[/\\]([\w.-]{1,36}\.[cm]?[jt]sx?)):(\d{1,6}):\d+\)?$/;

/** Returns an ack. If the result cannot be stored, the task is dead, because a retry would end the same way. */
export function ofResult(result: unknown, bytesMax: number): Outcome {
  try {
    return { action: "ack", result: result === undefined ? undefined : encodeResult(result, bytesMax) };
  } catch (error) {
    return unstorable(
      "result",
      describe(error)
        .split("\n", 1)[0]
        ?.replace(/^(Type|Range)Error: /, ""),
    );
  }
}

export function ofError(error: unknown, isRetried?: (error: unknown) => boolean): Outcome {
  try {
    if (error instanceof Snooze) return { action: "release", delayMs: Number(error.delayMs) };
    if (error instanceof RetryAfter)
      return {
        action: "nack",
        error: describe(error.cause ?? error),
        dead: false,
        delayMs: Math.min(Number(error.delayMs), DECLINE_MS_MAX),
      };
    if (error instanceof ValueUnavailable)
      return { action: "nack", error: describe(error), dead: false, declineMs: DECLINE_MS_MAX };
    const dead = error instanceof NonRetryableError || error instanceof ValueDamaged || isRetried?.(error) === false;
    return { action: "nack", error: describe(error), dead };
  } catch {
    return { action: "nack", error: describe(error), dead: false };
  }
}

/** A stop counts as a lost lease, so that `maxLostLeases` limits the starts of a job. */
export function ofInterruption({ code, message }: Interrupted): Outcome {
  if (code === "stopping") return { action: "release", delayMs: 0, lost: true };
  if (code === "cancelled") return RELEASED;
  return code === "time_limit" ? OVERDUE : { action: "nack", error: message, dead: false };
}

/** Returns the outcome for a task that a worker with newer code may run within some time. */
export function ofRefusal(error: unknown, waitMs: number): Outcome {
  return declined(ofError(error), waitMs);
}

/** Makes a failure use no attempt for `waitMs`. */
export function declined(outcome: Outcome, waitMs: number): Outcome {
  return outcome.action === "nack" && !outcome.dead && waitMs > 0
    ? { ...outcome, declineMs: outcome.declineMs ?? Math.min(waitMs, DECLINE_MS_MAX) }
    : outcome;
}

/** Names a step in an error, as its first frame. */
export function inStep(outcome: Outcome, name: string): Outcome {
  if (outcome.action !== "nack") return outcome;
  return { ...outcome, error: outcome.error.replace(/(?=\n\s+at )|$/, () => `\n    in step ${inspect(name)}`) };
}

export function unstorable(subject: string, reason: string | undefined): Outcome {
  return { action: "nack", error: `the ${subject} cannot be stored: ${reason}`, dead: true };
}

/** Returns the JSON that settles a lease, without the report. */
export function bodyOf(outcome: Outcome): string {
  switch (outcome.action) {
    case "ack": {
      const fields = outcome.runningMs === undefined ? "{}" : `{"running_ms":${outcome.runningMs}}`;
      return outcome.result === undefined ? fields : withField(fields, "result", outcome.result);
    }
    case "nack":
      return JSON.stringify({
        error: outcome.error || undefined,
        dead: outcome.dead,
        decline_ms: outcome.declineMs,
        delay_ms: outcome.delayMs,
      });
    case "release": {
      if (outcome.startOver) return withField("{}", "start_over", outcome.startOver);
      return JSON.stringify({ delay_ms: outcome.delayMs, wake: outcome.wake, lost: outcome.lost });
    }
  }
}

/** Returns the message, the stack and the causes of an error. Other properties can hold secrets, such as headers. */
export function describe(thrown: unknown): string {
  const parts: string[] = [];
  try {
    for (const error of new Set(withCauses(thrown)))
      parts.push(isError(error) ? describeOne(error) : describeValue(error));
  } catch {
    parts.push("the thrown value cannot be described");
  }
  return parts.join("\nCaused by: ").slice(0, ERROR_LENGTH_MAX).toWellFormed();
}

/** Returns the name of the class of an error. Its own `name` can come from data. */
export function classOf(thrown: unknown): string {
  try {
    const kind: unknown = isError(thrown) && Object.getPrototypeOf(thrown).constructor;
    if (typeof kind === "function" && /^[\w$]{1,50}$/.test(kind.name)) return kind.name;
  } catch {
    // A proxy can throw.
  }
  return "Error";
}

/** Returns the class and the place of an error, which stay readable beside its sealed text. */
export function headlineOf(thrown: unknown): string {
  try {
    const error = (thrown instanceof RetryAfter && thrown.cause) || thrown;
    const { stack = "", message } = error as Error;
    // A message can look like frames, and a stack can come from data. So the file must also exist.
    const frames =
      isError(error) && stack.includes(message) ? stack.slice(stack.indexOf(message) + message.length) : "";
    const frame = frames.split("\n").find((line, at) => at > 0 && FRAME.test(line) && !OWN_FRAME.test(line));
    const [, path = "", file, line] = FRAME.exec(frame ?? "") ?? [];
    const exists = existsSync(/* turbopackIgnore: true */ path.startsWith("file:") ? new URL(path) : path);
    return exists ? `${classOf(error)} at ${file}:${line}` : classOf(error);
  } catch {
    return "Error";
  }
}

/** Returns what the record of a failed `run` keeps of its error. */
export function summarize(thrown: unknown): { type: string; message: string } {
  const shorten = (text: string): string => String(text).slice(0, MESSAGE_LENGTH_MAX).toWellFormed();
  try {
    if (isError(thrown)) return { type: shorten(nameOf(thrown)), message: shorten(thrown.message) };
  } catch {
    // Its properties can throw.
  }
  return { type: "Error", message: shorten(describe(thrown)) };
}

function withCauses(thrown: unknown): unknown[] {
  const all = [thrown];
  try {
    for (const error of all) {
      if (all.length > CAUSES_MAX || !isError(error)) break;
      if (error.cause !== undefined) all.push(error.cause);
      if (error instanceof AggregateError) all.push(...error.errors.slice(0, CAUSES_MAX));
    }
  } catch {
    // The error is still worth reporting without its cause.
  }
  return all;
}

function nameOf(error: Error): string {
  // A subclass inherits these names unless it sets its own.
  const isInherited = error.name === "Error" || error.name === "NonRetryableError";
  return (isInherited && error.constructor?.name) || String(error.name);
}

function describeOne(error: Error & { code?: unknown }): string {
  const name = nameOf(error);
  const message = String(error.message).trim().slice(0, MESSAGE_LENGTH_MAX);
  const code = typeof error.code === "string" && !message.includes(error.code) ? ` [${error.code.slice(0, 50)}]` : "";
  const frames = String(error.stack)
    .split("\n")
    .filter((line) => /^\s+at /.test(line) && !OWN_FRAME.test(line));
  // The first line names the group of the failure, so it must say something.
  const [first = "", ...rest] = message.split("\n");
  const summary = first.length < 3 ? message.replace(/\s+/g, " ") : [first, ...rest].join("\n");
  return [`${name}${code}${summary && `: ${summary}`}`, ...frames.slice(0, FRAMES_MAX)].join("\n");
}

function describeValue(value: unknown): string {
  const text =
    typeof value === "string" && value.trim()
      ? value.trim()
      : inspect(withoutSecrets(value), { depth: 1, breakLength: Infinity, compact: true });
  return text.slice(0, MESSAGE_LENGTH_MAX);
}

/** Keeps only the usual fields of an error. An object such as a response can have the headers of its request. */
function withoutSecrets(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  const fields = SHOWN_FIELDS.map((name) => [name, (value as Record<string, unknown>)[name]]);
  const shown = fields.filter(([, field]) => typeof field === "string" || typeof field === "number");
  return shown.length > 0 ? Object.fromEntries(shown) : { keys: Object.keys(value).slice(0, 10) };
}

function isError(value: unknown): value is Error {
  return Error.isError(value) || value instanceof Error;
}
