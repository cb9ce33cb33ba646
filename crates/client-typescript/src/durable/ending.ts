/** Turns the end of a function into the end of its attempt. */

import { ChildFailed, NonRetryableError, RunFailed, Snooze } from "../errors.js";
import { describe, type Outcome, ofError, RELEASED } from "../tasks/outcome.js";
import type { Pass } from "./pass.js";
import { releaseFor } from "./rest.js";
import { retryCommand, type StepId, titleOf } from "./step.js";

// The recorded tries of a job, beyond which a run without `retry` gets none.
const EXTRA_TRIES_MAX = 500;
// The next pass finds the time of each try.
const SHORTEST_WAIT: Outcome = { action: "release", delayMs: 1, wake: { retry: true } };

/** Gives each open failure another try, or else stores it. If the tries have no room, the attempt fails. */
export async function suspend(pass: Pass, isWaiting: boolean): Promise<void> {
  const { ledger, recorder } = pass;
  const failures = ledger.open.filter(({ isNew }) => isNew);
  const retried = failures.filter(({ nextTry }) => nextTry && !pass.attempt.context.isLastAttempt);
  if (retried[0] && !recorder.hasRoomForTries(retried.length, EXTRA_TRIES_MAX)) return fail(pass, retried[0].error);
  for (const failure of failures) if (!retried.includes(failure)) ledger.store(failure);
  const tries = retried.flatMap(({ nextTry }) => nextTry ?? []);
  await recorder.append([...(failures.length > 0 ? ledger.take() : []), ...tries, ...recorder.takeChunks()]);
  const snooze = [...pass.branchErrors].find((error) => error instanceof Snooze);
  if (!snooze && pass.branchErrors.size > tries.length)
    pass.warn("FERRY_FAILED_BRANCH", "a branch of a map has failed, and its error waits for the other branches");
  if (snooze) pass.outcome = ofError(snooze);
  else if (!isWaiting) pass.outcome = RELEASED;
  else pass.outcome = tries.length > 0 ? SHORTEST_WAIT : releaseFor(pass.scheduler, recorder.history);
}

/** Throws the error for the hooks, unless the job only needs another pass. */
export async function fail(pass: Pass, error: unknown): Promise<void> {
  const { ledger, recorder, attempt } = pass;
  if (error instanceof Snooze) throw error;
  ledger.followUnasked(recorder.history);
  const failure = ledger.failureIn(error);
  const isWrapped = failure?.error instanceof RunFailed && failure.error !== error;
  const thrown = failure?.record && !isWrapped && !failure.follower ? failure.error.cause : error;
  const die = (text: string): Outcome => ({ action: "nack", error: text, dead: true });
  pass.failedStep = failure?.step.name;
  if (!failure) {
    if (error instanceof RunFailed || error instanceof ChildFailed) pass.outcome = ofError(error, () => false);
  } else if (failure.follower) {
    if (!isWrapped) pass.outcome = die(`${describe(error)}\n${finalAdvice(failure.step.id, failure.follower)}`);
  } else if (failure.isRevived) {
    pass.outcome = RELEASED;
  } else if (failure.hasTries || (failure.isStored && !isWrapped)) {
    pass.outcome = failure.isRetryable ? ofError(error, () => true) : die(describe(thrown));
  }
  const outcome = pass.outcome ?? ofError(thrown, attempt.declaration?.isRetried);
  const isDying = outcome.action === "nack" && !outcome.declineMs && (outcome.dead || attempt.context.isLastAttempt);
  await recorder.append(ledger.again(pass.scheduler.open, isDying));
  if (pass.outcome !== RELEASED) throw thrown;
}

export function failedTrial(failed: StepId, reason: string | undefined, later: StepId): Error {
  return new NonRetryableError(
    `${titleOf(failed)} has failed: ${reason?.split("\n", 1)[0]}\n${finalAdvice(failed, later)}`,
  );
}

function finalAdvice(failed: StepId, later: StepId): string {
  return (
    `The later ${titleOf(later)} has made this failure final: go on with ${retryCommand(failed)}. ` +
    "If the steps are independent, use task.map or the option retry."
  );
}
