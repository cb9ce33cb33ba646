/** Ends a pass whose function starts over. */

import { NonRetryableError } from "../errors.js";
import type { Outcome } from "../tasks/outcome.js";
import { withField } from "../transport/json.js";
import { detailsOf, LATE } from "./history.js";
import type { Ledger } from "./ledger.js";
import { Halt, type Recorder } from "./recorder.js";
import { keyOf, type OpenStep } from "./step.js";

// The names of the runs that have no effect.
const CONSTANT = /(^|\/)(now|uuid)\(/;

/** Signals that the function has not seen stay, and an effect that it has not reached must not repeat. */
export function newLife(payload: string, ledger: Ledger, recorder: Recorder, open: Iterable<OpenStep>): Outcome {
  const { history, inherited } = recorder;
  const unreached = history.unreached(new Set(ledger.steps.map(({ key }) => key)), inherited);
  const effect = unreached.find(([method, name]) => (method === "run" || method === "call") && !CONSTANT.test(name));
  if (effect && !ledger.length.isAdvised) {
    const reason = `startOver comes before the recorded step ${effect[1]}, which could repeat`;
    throw new Halt(new NonRetryableError(`${reason}: undo the change, and retry with --from if a step has run since`));
  }
  const taken = new Set(history.taken);
  for (const id of [...unreached, ...Array.from(open, (step) => step.id)])
    if (id[0] === "wait") taken.delete(detailsOf(history.steps.get(keyOf(id))?.ended ?? {}).signal ?? -1);
  const used = history.signals.flatMap(({ record }, number) =>
    taken.has(number) || record.name === LATE ? number : [],
  );
  return { action: "release", delayMs: 0, startOver: withField(JSON.stringify({ taken: used }), "payload", payload) };
}
