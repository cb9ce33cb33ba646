/** Decides what follows when the failure of a step ends the function. It is final only if a later step depended on it. */

import { ChildFailed, NonRetryableError, RetryAfter, Snooze } from "../errors.js";
import { AGAIN, type History } from "./history.js";
import { type Ledger, listRecords, type SeenFailure } from "./ledger.js";
import { keyOf, type NewRecord, type OpenStep, type StepId, titleOf } from "./step.js";

export interface Verdict {
  /** They allow a later pass to run the steps again. */
  records: NewRecord[];
  /** `fail` ends the attempt like any error, and `release` repeats it at once. */
  action: "fail" | "die" | "release";
}

/** Returns the failure behind an error. A function may give it as the cause of its own, or among several. */
export function failureIn(ledger: Ledger, error: unknown): SeenFailure | undefined {
  if (!(error instanceof Error) || error instanceof Snooze || error instanceof RetryAfter) return undefined;
  const members: unknown[] = error instanceof AggregateError ? error.errors : [];
  // One member that another attempt can repeat is enough for `Promise.any`.
  const retryable = members.filter((it) => ledger.failures.get(it)?.isRetryable);
  return [error, error.cause, ...retryable, ...members].flatMap((it) => ledger.failures.get(it) ?? [])[0];
}

export function verdictOn(failure: SeenFailure, ledger: Ledger, history: History, open: Iterable<OpenStep>): Verdict {
  const isFollowed = (each: SeenFailure): boolean =>
    each.isStored || (isCall(each) && ledger.hasLater(each, ({ key }) => history.steps.has(key)));
  const mayRepeat = (each: SeenFailure): boolean => isFollowed(each) && allowsTrial(each, ledger, history);
  if (isFollowed(failure) && !mayRepeat(failure)) return { records: [], action: "die" };
  if (!isFollowed(failure) && failure.isRetryable) return { records: [], action: "fail" };

  const culprits = (ledger.siblings.get(failure.error) ?? [failure.error]).flatMap((it) => failureIn(ledger, it) ?? []);
  const onTrial = culprits.filter(mayRepeat);
  const unfollowed = ledger.unstored.filter((each) => !isFollowed(each));
  // A run that has failed since may have had its effect, so the trial must ask for it.
  const witnesses = onTrial.length > 0 ? unfollowed.filter(({ record }) => record) : [];
  const records = witnesses.flatMap(({ record }) => record ?? []);
  const again = unfollowed
    .filter((each) => each.hasTries || (isCall(each) && each !== failure && !failure.isRetryable))
    .map(({ step }) => step);
  if (isCall(failure)) {
    const { name, occurrence } = failure.step;
    if (!isFollowed(failure)) records.push({ kind: "restart", name, occurrence });
    for (const step of open) if (step.id[0] === "call" && !history.steps.get(step.key)?.noted) again.push(step);
  }
  const tried = [...onTrial, ...witnesses].map(({ step }) => step);
  // The branches of open runs have got their results, and have shown the names of their next steps.
  const unseen = onTrial.length > 0 ? [...open].filter(({ id }) => id[0] !== "run").map(({ id }) => id) : [];
  records.push(...listRecords(AGAIN, unseen, (part) => ({ steps: [], unseen: part })));
  records.push(...beginnings(onTrial, ledger), ...markers(tried, { trial: true }), ...markers(again));

  // Failures of this pass use an attempt, or their retries would never end.
  const isReplayed = failure.isReplayed && culprits.every((each) => each.isReplayed);
  if (failure.isRevived || (isReplayed && (failure.isRetryable || history.endsWithTrial)))
    return { records, action: "release" };
  if (failure.isReplayed && failure.isRetryable) return { records, action: "fail" };
  return { records, action: failure.record && !failure.hasTries ? "fail" : "die" };
}

/**
 * The function may have wrapped failures in its own error. Unless a step has used them, a retry repeats their steps.
 * Dead children and used-up tries wait for that of an operator.
 */
export function voidUnused(ledger: Ledger, history: History, open: Iterable<OpenStep>, isDying: boolean): NewRecord[] {
  const unused = [...ledger.failures.values()]
    .filter((each) => (isDying || each.isRevived || (each.isRetryable && each.isStored)) && !ledger.hasLater(each))
    .map(({ step }) => step);
  const isAsked = ([method, name, at]: StepId): boolean => (unused[0]?.scope.usesOf(method, name).count ?? 0) > at;
  if (unused.length === 0 || !history.ids.every(isAsked)) return [];
  const calls = (steps: Iterable<OpenStep>): OpenStep[] => [...steps].filter(({ id }) => id[0] === "call");
  return markers([...unused, ...(isDying && calls(unused).length > 0 ? calls(open) : [])]);
}

/** Returns true if a trial may give a step the record of a handler for its failure, which has the same name. */
export function mayTakeFromHandler(step: OpenStep, { lastEnded }: Ledger, { unseen, steps }: History): boolean {
  return unseen.has(lastEnded) && steps.get(step.key)?.index !== undefined;
}

export function failedTrial(step: OpenStep, missing: StepId, history: History): Error {
  const reason = history.steps.get(step.key)?.trial?.reason.split("\n", 1)[0]?.slice(0, 200);
  return new NonRetryableError(
    `${titleOf(step.id)} has failed: ${reason}\nIt cannot run again, because ${titleOf(missing)} has depended on its ` +
      "failure. If it is independent, use task.map, a retry option for the step, or ferry tasks retry --from.",
  );
}

/**
 * In a trial, the loser of a failed race wins, and its next step can take the number of another branch's step. A higher
 * number is then used earlier than in the failed pass.
 */
export function isDisplaced({ id, key }: OpenStep, { rank, lastRank }: Ledger, { begun, steps }: History): boolean {
  const previous = begun.size > 0 ? begun.get(keyOf([id[0], id[1], id[2] - 1])) : undefined;
  if (previous === undefined || lastRank === undefined) return false;
  return rank < (begun.get(key) ?? (steps.has(key) ? 0 : previous + 1));
}

/** Returns the records from which a trial learns when the steps after some failures began. */
function beginnings(failures: SeenFailure[], { steps }: Ledger): NewRecord[] {
  const scopes = new Set(failures.flatMap(({ step }) => step.scope.path));
  const later = steps.slice(Math.min(...failures.map(({ begun }) => begun))).filter(({ scope }) => scopes.has(scope));
  return listRecords(AGAIN, later, (part) => ({ steps: [], begun: part.map(({ id, cause }) => [...id, cause]) }));
}

/** Without the failure, the steps of its turn would begin later, and those that share a name could swap numbers. */
function allowsTrial(failure: SeenFailure, ledger: Ledger, history: History): boolean {
  const sharesName = ({ id: [method, name, occurrence] }: OpenStep): boolean =>
    occurrence > 0 ||
    history.steps.has(keyOf([method, name, 1])) ||
    ledger.refused.some((id) => id[0] === method && id[1] === name);
  const mayShift =
    ledger.hasLater(failure, ({ turn }) => turn === failure.turn) && ledger.hasLater(failure, sharesName);
  return (failure.step.hasOverlapped || failure.step.scope.fork !== undefined) && !mayShift;
}

function markers(steps: OpenStep[], details?: { trial: true }): NewRecord[] {
  return listRecords(AGAIN, steps, (part) => ({ steps: part.map(({ id }) => id), ...details }));
}

function isCall({ error }: SeenFailure): boolean {
  return error instanceof ChildFailed;
}
