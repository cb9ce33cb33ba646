/** Warns once of each kind of value that JSON changes on its way to or from a task. */

import { types } from "node:util";

const WARNINGS_MAX = 1_000;
const warned = new Set<string>();

/** With `isTyped`, a schema or the type of a result accounts for `toJSON` and `bigint`. The value must have JSON. */
export function warnOfLoss(part: "input" | "result", task: string, value: unknown, isTyped: boolean): void {
  const loss = lossIn(value, isTyped);
  if (loss !== undefined)
    warnOnce(`the ${part} of ${task}: ${loss}`, { type: "LossyConversionWarning", code: "FERRY_LOSSY_CONVERSION" });
}

export function warnOnce(message: string, options: { type?: string; code: string }): void {
  if (warned.has(message) || warned.size >= WARNINGS_MAX) return;
  warned.add(message);
  process.emitWarning(message, options);
}

function lossIn(value: unknown, isTyped: boolean): string | undefined {
  if (typeof value === "function" || typeof value === "symbol") return `a ${typeof value} is left out`;
  if (typeof value === "bigint")
    return !isTyped && Number.isSafeInteger(Number(value)) ? "a small bigint arrives as a number" : undefined;
  if (typeof value !== "object" || value === null) return undefined;
  if ("toJSON" in value && typeof value.toJSON === "function") {
    if (isTyped) return undefined;
    return types.isDate(value) ? "a Date arrives as a string" : "an object arrives as the result of its toJSON";
  }
  if (Array.isArray(value)) {
    if (value.includes(undefined)) return "undefined in an array arrives as null";
  } else if (!isPlain(value)) {
    return `an instance of ${value.constructor?.name} arrives as a plain object`;
  }
  for (const item of Object.values(value)) {
    const loss = lossIn(item, isTyped);
    if (loss !== undefined) return loss;
  }
  return undefined;
}

/** Also accepts the objects of another realm, as in Jest. */
function isPlain(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}
