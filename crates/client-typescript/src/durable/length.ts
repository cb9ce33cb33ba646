/** Advises a function to start over. The steps between two of its questions are a round. */

import type { History, LastRound } from "./history.js";
import { type Ending, keyOf, type OpenStep } from "./step.js";

// Records and their size after which a function should start over.
const RECORDS_ADVISED = 500;
const BYTES_ADVISED = 1 << 20;

interface Round {
  /** The totals of the earlier rounds. */
  recordsBefore: number;
  bytesBefore: number;
  /** The lowest index of its records. */
  oldest: number;
  marks: LastRound;
}

export class Length {
  isAdvised = false;
  readonly #rounds: Round[] = [];
  /** The steps that were handed over since the last question. */
  readonly #ended: { step: OpenStep; records: number; bytes: number }[] = [];
  #records = 0;
  #bytes = 0;
  /** The number of those ends of the recorded last round that were handed over. */
  #endsSeen = 0;
  readonly #asked: Set<string> = new Set();
  /** The recorded steps, up to the newest one that the function has not asked for. */
  #ahead: { key: string; index: number }[] | undefined;

  add(step: OpenStep, { records, value }: Ending): void {
    this.#ended.push({ step, records, bytes: sizeOf(value) });
  }

  /** Updates `isAdvised`. Returns the round if it must be recorded as the last. */
  endRound(history: History, begun: readonly OpenStep[]): LastRound | undefined {
    this.#addRound(history);
    // A deploy can change any one of the three marks.
    this.isAdvised ||= this.#endsSeen + Number(this.#rounds.length === history.lastRound?.[0]) >= 2;
    if (this.isAdvised || !this.#isDue(history, begun)) return undefined;
    this.isAdvised = true;
    return this.#rounds.at(-1)?.marks;
  }

  #addRound({ steps, lastRound }: History): void {
    const [first, last] = [this.#ended[0], this.#ended.at(-1)];
    if (!first || !last) return;
    const marks: LastRound = [this.#rounds.length + 1, first.step.id, last.step.id];
    const round = { recordsBefore: this.#records, bytesBefore: this.#bytes, oldest: Infinity, marks };
    const ends = lastRound ? [keyOf(lastRound[1]), keyOf(lastRound[2])] : [];
    for (const { step, records, bytes } of this.#ended.splice(0)) {
      round.oldest = Math.min(round.oldest, steps.get(step.key)?.index ?? Infinity);
      this.#records += records;
      this.#bytes += bytes;
      this.#endsSeen += ends.filter((key) => key === step.key).length;
    }
    this.#rounds.push(round);
  }

  /** Counts only the rounds after all records that the function may still need. */
  #isDue({ steps }: History, begun: readonly OpenStep[]): boolean {
    if (!this.#rounds[0] || !this.#isLongSince(this.#rounds[0])) return false;
    for (const { key } of begun.slice(this.#asked.size)) this.#asked.add(key);
    this.#ahead ??= Array.from(steps, ([key, { index = -1 }]) => ({ key, index })).sort((a, b) => a.index - b.index);
    this.#ahead.length = this.#ahead.findLastIndex(({ key }) => !this.#asked.has(key)) + 1;
    const needed = this.#ahead.at(-1)?.index ?? -1;
    const stop = this.#rounds.findLast((it) => it.oldest < needed || this.#isLongSince(it));
    return stop !== undefined && stop.oldest > needed;
  }

  #isLongSince({ recordsBefore, bytesBefore }: Round): boolean {
    return this.#records - recordsBefore > RECORDS_ADVISED || this.#bytes - bytesBefore > BYTES_ADVISED;
  }
}

/** Returns about the size of a value as JSON. */
function sizeOf(value: unknown): number {
  if (typeof value !== "object" || value === null) return Buffer.byteLength(String(value)) + 2;
  if (Array.isArray(value)) return value.reduce((sum: number, item) => sum + sizeOf(item), 2);
  return Object.entries(value).reduce((sum, [name, item]) => sum + sizeOf(name) + sizeOf(item), 2);
}
