/** A turn is the time in which a function runs without waiting for the event loop. */

import { setImmediate } from "node:timers";
import * as v8 from "node:v8";

const FULFILLED = Promise.resolve();
// Fake timers can replace `nextTick`, even before this module is loaded.
const soon: (call: () => void) => unknown =
  "clock" in process.nextTick || "mock" in process.nextTick ? setImmediate : process.nextTick;

/** Calls a function once no reaction to a promise is left, before any timer or I/O. */
export function afterTurn(call: () => void): void {
  void FULFILLED.then(() => soon(call));
}

/**
 * Rejects a step of a function that has ended. Nothing may be left to await the branch of that step, so all promises
 * that the error reaches in its turn count as handled.
 */
export function rejectQuietly(reject: () => void): void {
  setImmediate(() => {
    const reached: Promise<unknown>[] = [];
    // Other runtimes lack these hooks.
    const hasHooks = !process.versions.bun && !process.versions.deno;
    const stop = hasHooks ? v8.promiseHooks.onSettled((promise) => reached.push(promise)) : undefined;
    reject();
    afterTurn(() => {
      stop?.();
      for (const promise of reached) Promise.prototype.then.call(promise, undefined, () => {});
    });
  });
}
