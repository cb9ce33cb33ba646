/**
 * Hides the key in which Python names the unset fields of a model, so that schemas and functions see only the fields.
 *
 * An object that is passed on unchanged gets the key again, for a later task in Python. After a change, Python could
 * take a new value for unset.
 */

import { isDeepStrictEqual } from "node:util";

export const NOTE = "$ferry:unset";

const originals = new WeakMap<object, unknown>();

/** Makes the notes within a decoded value not enumerable. */
export function hideNotes(value: unknown): void {
  if (typeof value !== "object" || value === null) return;
  for (const item of Object.values(value)) hideNotes(item);
  if (!(NOTE in value)) return;
  Object.defineProperty(value, NOTE, { enumerable: false });
  originals.set(value, structuredClone(value));
}

/** Returns an object as it should be encoded. */
export function withNote(value: object): object {
  return NOTE in value && isDeepStrictEqual(value, originals.get(value)) ? { ...value, [NOTE]: value[NOTE] } : value;
}
