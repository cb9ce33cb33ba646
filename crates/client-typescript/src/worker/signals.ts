/** Stops a worker on SIGTERM and Ctrl-C. */

const SIGNALS: NodeJS.Signals[] = ["SIGTERM", "SIGINT"];
// Time for the code after `await worker.run()`.
const CLEANUP_MS = 5_000;

/**
 * Calls `onSignal` with the number of signals so far. Returns the function to call when the worker has stopped.
 *
 * Without this listener, the signal would have ended the process. So that a server or a pool of connections does not
 * keep it alive now, it exits soon after the worker, unless it has other listeners.
 */
export function listen(onSignal: (count: number) => void): () => void {
  let received: NodeJS.Signals | undefined;
  let count = 0;
  let hasOthers = false;
  const listener = Object.assign(
    (signal: NodeJS.Signals): void => {
      received = signal;
      count += 1;
      hasOthers ||= process.listeners(signal).some((other) => !("isOfWorker" in other));
      onSignal(count);
    },
    { isOfWorker: true },
  );
  // In front, because a listener from `process.once` is gone after its call.
  for (const signal of SIGNALS) process.prependListener(signal, listener);
  return () => {
    for (const signal of SIGNALS) process.off(signal, listener);
    // The last worker of the process sets the timer.
    if (received && !hasOthers && process.listenerCount(received) === 0)
      setTimeout(() => process.exit(), CLEANUP_MS).unref();
  };
}
