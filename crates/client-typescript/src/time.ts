/** Durations, and waiting for them. The package imports its timers, because tests often replace the global ones. */

import { clearTimeout, setTimeout } from "node:timers";
import { setTimeout as delay } from "node:timers/promises";
import { inspect } from "node:util";

/** Milliseconds, or a text such as `"500ms"`, `"30s"`, `"1h30m"` or `"2 days"`. */
export type Duration = number | string;

/** @internal Node.js runs a longer timer at once. */
export const TIMER_MAX_MS: number = 2 ** 31 - 1;

const UNITS: [RegExp, number][] = [
  [/^(ms|millis(econds?)?)$/, 1],
  [/^(s|secs?|seconds?)$/, 1_000],
  [/^(m|mins?|minutes?)$/, 60_000],
  [/^(h|hrs?|hours?)$/, 3_600_000],
  [/^(d|days?)$/, 86_400_000],
  [/^(w|weeks?)$/, 604_800_000],
];
const PART = /\s*(\d+(?:\.\d+)?) ?([a-z]+)\s*/gy;

/** @internal Returns whole milliseconds. `subject` names the option in the error. */
export function milliseconds(duration: Duration, subject: string): number {
  const value = typeof duration === "string" ? parse(duration) : duration;
  if (!Number.isFinite(value)) {
    throw new TypeError(`${subject} must be milliseconds or a text such as "30s" or "1h30m", not ${inspect(duration)}`);
  }
  return Math.round(value);
}

/** @internal Waits for some time, or less if the signal is aborted. Never throws. */
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  await delay(Math.min(ms, TIMER_MAX_MS), undefined, { signal }).catch(() => {});
}

/** @internal Waits for a promise. Returns false if the time has passed or the signal was aborted before. */
export function within(ms: number, promise: Promise<unknown>, signal?: AbortSignal): Promise<boolean> {
  return new Promise((resolve) => {
    const end = (hasEnded: boolean): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", giveUp);
      resolve(hasEnded);
    };
    const giveUp = (): void => end(false);
    const timer = setTimeout(giveUp, signal?.aborted ? 0 : Math.min(ms, TIMER_MAX_MS));
    signal?.addEventListener("abort", giveUp);
    promise.then(() => end(true), giveUp);
  });
}

function parse(text: string): number {
  let total = 0;
  let length = 0;
  for (const [part, amount, unit] of text.matchAll(PART)) {
    total += Number(amount) * (UNITS.find(([names]) => names.test(unit ?? ""))?.[1] ?? Number.NaN);
    length += part.length;
  }
  return length > 0 && length === text.length ? total : Number.NaN;
}
