/** Stops the workers of a process on SIGTERM and Ctrl-C. */

import { performance } from "node:perf_hooks";
import { setTimeout } from "node:timers";

const SIGNALS: NodeJS.Signals[] = ["SIGTERM", "SIGINT"];
// Time for the code after `await worker.run()`.
const CLEANUP_MS = 5_000;
// Time in which a second signal is taken for a copy of the first, as from `npm start`.
const ECHO_MS = 100;

const workers = new Set<() => void>();
const receivedAt = new Map<NodeJS.Signals, number>();
let mustExit = false;

const listener = Object.assign(
  (signal: NodeJS.Signals): void => {
    if (performance.now() - (receivedAt.get(signal) ?? -Infinity) < ECHO_MS) return;
    const others = process.listeners(signal).filter((other) => !("isOfWorker" in other));
    if (receivedAt.size === 0) mustExit = others.length <= observers();
    receivedAt.set(signal, performance.now());
    for (const stop of workers) stop();
  },
  { isOfWorker: true },
);

/**
 * Calls `onSignal` with the number of signals so far. Returns the function to call when the worker has stopped.
 *
 * Without this listener, the signal would have ended the process. So that a server or a pool of connections does not
 * keep it alive now, it exits soon after its last worker, unless the application listens too.
 */
export function listen(onSignal: (count: number) => void): () => void {
  let count = 0;
  const stop = (): void => onSignal(++count);
  // In front, because a listener from `process.once` is gone after its call.
  if (workers.size === 0) for (const signal of SIGNALS) process.prependListener(signal, listener);
  workers.add(stop);
  return () => {
    workers.delete(stop);
    if (workers.size > 0) return;
    for (const signal of SIGNALS) process.off(signal, listener);
    // Another copy of this package may still have workers.
    const isLast = process.listeners("SIGTERM").every((other) => !("isOfWorker" in other));
    if (mustExit && isLast) setTimeout(() => process.exit(), CLEANUP_MS).unref();
    receivedAt.clear();
    mustExit = false;
  };
}

/** Counts the listeners of the package `signal-exit`, in its versions 3 and 4. They leave the exit to any other one. */
function observers(): number {
  const countIn = (owner: object, key: PropertyKey): number => Reflect.get(owner, key)?.count ?? 0;
  return countIn(process, "__signal_exit_emitter__") + countIn(globalThis, Symbol.for("signal-exit emitter"));
}
