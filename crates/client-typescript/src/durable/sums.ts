/** Calls without results, whose children count in batches. */

import type { Sums } from "../tasks/context.js";
import type { Step } from "../tasks/steps.js";

const TASKS_MAX = 1_000;
// Size of the payloads of a batch.
const BYTES_MAX = 1 << 20;

/** Divides children in the same way in each pass. The cluster counts each batch as one child. */
export function* summedBatches(steps: readonly Step<unknown>[]): Generator<Step<unknown>[]> {
  for (const alike of Map.groupBy(steps, ({ task }) => `${task.queue} ${task.name}`).values()) {
    let batch: Step<unknown>[] = [];
    let bytes = 0;
    for (const step of alike) {
      bytes += Buffer.byteLength(step.payload);
      if (batch.length === TASKS_MAX || (batch.length > 0 && bytes > BYTES_MAX)) {
        yield batch;
        batch = [];
        bytes = Buffer.byteLength(step.payload);
      }
      batch.push(step);
    }
    yield batch;
  }
}

export function total(parts: readonly Sums[]): Sums {
  const sum = (name: keyof Sums): number => parts.reduce((all, part) => all + part[name], 0);
  return { succeeded: sum("succeeded"), failed: sum("failed") };
}
