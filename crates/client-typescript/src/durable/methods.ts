/** The steps without children. Each returns what is recorded, or else asks for its effect. */

import { AsyncResource } from "node:async_hooks";
import { performance } from "node:perf_hooks";
import { inspect, types } from "node:util";
import { NonRetryableError, RetryAfter, RunFailed, Snooze } from "../errors.js";
import { checkValues } from "../tasks/checks.js";
import type { Run, RunOptions, Signal, SignalOptions } from "../tasks/context.js";
import { refuseGenerator } from "../tasks/definitions.js";
import { checkNames, type Retry, retryFields } from "../tasks/options.js";
import { classOf, summarize } from "../tasks/outcome.js";
import { callOf, inputOf, payloadOf } from "../tasks/payload.js";
import { validate } from "../tasks/schema.js";
import { type Duration, milliseconds } from "../time.js";
import { type Change, decode, encode, encodeResult } from "../transport/json.js";
import { detailsOf, RANK, RETRY } from "./history.js";
import type { Pass } from "./pass.js";
import { Halt, unrecordable } from "./recorder.js";
import { current, invalidName, isName, type Scope } from "./scope.js";
import { type Effect, type Ending, type NewRecord, type OpenStep, titleOf } from "./step.js";

const TRIES_DEFAULT = 5;
// The failed tries that a job may record. An outage must leave room for its results.
const TRY_RECORDS_MAX = 5_000;
const TRY_MESSAGE_MAX = 200;

export function run<T>(
  pass: Pass,
  scope: Scope,
  name: string,
  work: (run: Run) => T,
  options?: RunOptions,
): Promise<T> {
  if (typeof work !== "function") throw new TypeError('run takes a function, as in run("charge", () => charge(cart))');
  refuseGenerator("the function of a run", work);
  checkNames(options ?? {}, ["retry"]);
  const retry = options?.retry;
  if (retry != null) {
    retryFields(retry);
    checkValues({ retry });
  }
  const { attempt, recorder } = pass;
  const caller = new AsyncResource("FerryStep");
  let failed: Ending | undefined;

  const perform = async (step: OpenStep): Promise<void> => {
    const key = `${pass.keyPrefix}:${step.name}:${step.occurrence}`;
    const startedAt = performance.now();
    const live = attempt.useLive();
    scope.run = step;
    live.noteStart(step);
    let result: unknown;
    try {
      result = await current.run({ scope, run: step }, work, { key });
    } catch (error) {
      if (attempt.interruption) throw new Halt(attempt.interruption);
      failed = await afterFailure(pass, step, error, startedAt, retry);
      const summary = failed?.failure && summarize(error);
      live.noteEnd(step, summary && `${summary.type}: ${summary.message}`);
      return;
    } finally {
      if (scope.run === step) scope.run = undefined;
    }
    live.noteEnd(step);
    // A result that may be incomplete is good enough for a handler, but not for another attempt.
    const code = attempt.interruption?.code;
    const isForHandler =
      code === "cancelled" || (code === "time_limit" && attempt.context.isLastAttempt && attempt.task.on_failure);
    if (attempt.mayHaveStopped && !isForHandler) throw new Halt(attempt.interruption);
    await recorder.append([recordOf("result", step, recordable(step.name, result, attempt.valueBytesMax), startedAt)]);
  };

  return pass.begin(scope, "run", name, (step) => {
    const { ended, failure, noted, endsAt = 0, tries = 0 } = pass.factsOf(step);
    // The function may have given up a run while its result was on its way.
    if (failure) {
      const details = detailsOf(failure.record);
      const error = new RunFailed(step.name, { ...details, type: details.error ?? details.type });
      const replayed = { error, isRetryable: details.retryable !== false };
      return { is: "ending", place: noted ?? failure.place, failure: replayed, records: tries + 1 };
    }
    if (ended) return { is: "ending", place: ended.place, value: ended.value, records: tries + 1 };
    if (endsAt > recorder.history.now)
      return { is: "pause", dueAt: recorder.history.localTime(endsAt), keepsKey: true };
    return failed ?? { is: "effect", perform: () => caller.runInAsyncScope(perform, undefined, step) };
  });
}

export function sleep(pass: Pass, scope: Scope, name: string, duration: Duration): Promise<void> {
  const ms = Math.max(milliseconds(duration, "the duration of sleep"), 0);
  return pass.begin(scope, "sleep", name, (step) => {
    const { history } = pass.recorder;
    const { endsAt, noted } = pass.factsOf(step);
    if (endsAt === undefined) {
      if (!pass.laterRecord(step)) return appending(pass, "sleep", step, { ms });
      pass.skipped.push({ scope, record: recordOf("sleep", step, encode({ ms })) });
      return { is: "ending", place: pass.ledger.rank * RANK, records: 0 };
    }
    if (noted || endsAt <= history.now) return { is: "ending", place: noted, at: endsAt, records: 1 };
    return { is: "pause", dueAt: history.localTime(endsAt) };
  });
}

export function wait(
  pass: Pass,
  scope: Scope,
  names: string | readonly string[],
  options: SignalOptions = {},
): Promise<Signal | undefined> {
  checkNames(options, ["timeout", "name"]);
  const signals = [names].flat();
  if (signals.length === 0 || !signals.every(isName)) throw new TypeError(`wait needs signals: ${invalidName(names)}`);
  const ms =
    options.timeout == null || options.timeout === Infinity
      ? undefined
      : Math.max(milliseconds(options.timeout, "timeout"), 0);
  return pass.begin(scope, "wait", options.name ?? (signals[0] as string), (step) => {
    const { history } = pass.recorder;
    const { ended, beganAt = 0, endsAt: recorded } = pass.factsOf(step);
    // A deploy may have added the timeout.
    const endsAt = recorded === Infinity ? beganAt + (ms ?? Infinity) : recorded;
    if (ended) {
      const taken = history.signals[detailsOf(ended).signal ?? -1]?.record;
      return { is: "ending", place: ended.place, value: taken && { name: taken.name, value: taken.value }, records: 3 };
    }
    const signal = history.signals.findIndex(
      ({ record, at }, number) =>
        !history.taken.has(number) && signals.includes(record.name ?? "") && at <= (endsAt ?? at),
    );
    if (signal >= 0) return { ...appending(pass, "decision", step, { signal }), at: history.signals[signal]?.at };
    const later = endsAt === undefined && pass.laterRecord(step);
    if (later)
      throw new NonRetryableError(
        `${titleOf(step.id)} is new, but the job has already passed ${titleOf(later)}: ` +
          "send the signal and retry the job. If you have renamed the wait, pass its old name",
      );
    if (endsAt === undefined) return appending(pass, "wait", step, { signals, ms });
    if (endsAt <= history.now) return { ...appending(pass, "decision", step, {}), at: endsAt };
    return { is: "pause", dueAt: history.localTime(endsAt), signals: history.signals.length + 1 };
  });
}

export function startOver(pass: Pass, _: Scope, input?: unknown): Promise<never> {
  if (types.isUint8Array(input)) throw new TypeError("startOver takes JSON values, not bytes");
  const { context, declaration } = pass.attempt;
  const changes: Change[] = [];
  const payload = payloadOf(input, false, pass.attempt.valueBytesMax, declaration?.input && changes);
  const [other] = pass.scheduler.open;
  if (other) pass.warn("FERRY_UNFINISHED_BRANCH", `startOver ends the branch of the step ${other.name}`);
  pass.startOver(async () => {
    if (declaration?.input)
      await validate(context.name, declaration.input, inputOf(callOf({ payload: decode(payload) })), changes);
    return payload;
  });
  return new Promise(() => {});
}

/** Returns the ending of a run that has thrown, or nothing if it has another try. */
async function afterFailure(
  pass: Pass,
  step: OpenStep,
  cause: unknown,
  startedAt: number,
  retry: Retry | undefined,
): Promise<Ending | undefined> {
  if (cause instanceof Snooze) return { is: "ending", thrown: { error: cause }, records: 0 };
  const { name, occurrence } = step;
  const summary = summarize(cause);
  // The type in a record stays readable, and the name of an error can come from data.
  const type = pass.attempt.isSealing ? classOf(cause) : summary.type;
  const details = { ...summary, type, error: type === summary.type ? undefined : summary.type };
  const tries = (pass.factsOf(step).tries ?? 0) + 1;
  let nextTry: NewRecord | undefined;
  if (tries < (retry?.attempts ?? TRIES_DEFAULT) && pass.isRetryable(cause)) {
    const ms = cause instanceof RetryAfter ? cause.delayMs : backoffMs(retry ?? {}, tries);
    const message = [...summary.message].slice(0, TRY_MESSAGE_MAX).join("");
    nextTry = { kind: "sleep", name: RETRY, json: encode({ ms, name, occurrence, type, message }) };
  }
  if (retry && nextTry) {
    if (!pass.recorder.hasRoomForTries(1, TRY_RECORDS_MAX)) throw new Halt(cause);
    await pass.recorder.append([nextTry]);
    return undefined;
  }
  const isRetryable = !retry && pass.isRetryable(cause);
  const record = recordOf("failure", step, encode(isRetryable ? details : { ...details, retryable: false }), startedAt);
  const error = new RunFailed(name, summary, { cause });
  return { is: "ending", failure: { error, record, isRetryable, nextTry, hasTries: Boolean(retry) }, records: tries };
}

function backoffMs(retry: Retry, tries: number): number {
  const { initial_ms, multiplier, max_ms, jitter } = retryFields(retry).retry ?? {};
  const ms = Math.min((initial_ms ?? 1_000) * (multiplier ?? 2) ** (tries - 1) || 0, max_ms ?? 3_600_000);
  return Math.round(ms * (1 + (jitter ?? 0.1) * (2 * Math.random() - 1)));
}

function appending(pass: Pass, kind: NewRecord["kind"], step: OpenStep, value: object): Effect {
  return { is: "effect", perform: () => pass.recorder.append([recordOf(kind, step, encode(value))]) };
}

function recordOf(
  kind: NewRecord["kind"],
  { name, occurrence }: OpenStep,
  json?: string,
  startedAt?: number,
): NewRecord {
  return { kind, name, occurrence, json, duration_ms: startedAt && Math.round(performance.now() - startedAt) };
}

function recordable(name: string, result: unknown, bytesMax: number): string | undefined {
  try {
    return result === undefined ? undefined : encodeResult(result, bytesMax);
  } catch (error) {
    throw unrecordable(`the result of ${inspect(name)}: ${summarize(error).message}`);
  }
}
