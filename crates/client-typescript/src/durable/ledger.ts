/** The endings that a function has seen, and the part of them that is not stored yet. */

import { encode } from "../transport/json.js";
import { AGAIN, type History, type Note, ORDER, RANK } from "./history.js";
import { Length } from "./length.js";
import type { Ending, NewRecord, OpenStep, StepFailure, StepId } from "./step.js";

// With the longest names, this many ids fit into a record.
const IDS_MAX = 1_800;

export interface SeenFailure extends StepFailure {
  readonly step: OpenStep;
  readonly turn: number;
  /** The number of steps that had begun before it. */
  readonly begun: number;
  readonly isReplayed: boolean;
  isStored: boolean;
}

export class Ledger {
  /** In the order in which they began. */
  readonly steps: OpenStep[] = [];
  /** By their errors. */
  readonly failures: Map<unknown, SeenFailure> = new Map();
  /** The errors of all branches, by the one that their map has thrown. */
  readonly siblings: Map<unknown, unknown[]> = new Map();
  /** The highest rank that was handed over. */
  rank = 0;
  /** The rank of the last ending, if it had a recorded place. */
  lastRank: number | undefined;
  /** The key of the step with the last ending. */
  lastEnded = "";
  /** The steps that were asked for after the end of the function. */
  readonly refused: StepId[] = [];
  readonly #notes: Note[] = [];
  #pending: SeenFailure[] = [];
  readonly length: Length = new Length();
  readonly #markers: NewRecord[] = [];

  get unstored(): SeenFailure[] {
    return [...this.failures.values()].filter(({ isStored }) => !isStored);
  }

  advisesStartOver(history: History): boolean {
    const long = this.length.ask(history, this.steps);
    if (long) this.#markers.push({ kind: "result", name: AGAIN, json: encode({ steps: [], long }) });
    return this.length.isAdvised;
  }

  see(step: OpenStep, ending: Ending, turn: number, isConcurrent: boolean): void {
    const failure = this.addFailure(step, ending, turn);
    this.length.add(step, ending);
    this.lastRank = ending.place && Math.floor(ending.place / RANK);
    this.lastEnded = step.key;
    if (this.lastRank !== undefined) {
      this.rank = Math.max(this.rank, this.lastRank);
      return;
    }
    if (failure) this.#pending.push(failure);
    // A failure in a branch may have a note from a pass that did not store it.
    if ((isConcurrent && !ending.thrown) || (failure && step.scope.fork)) this.#notes.push([...step.id, this.rank]);
  }

  addFailure(step: OpenStep, { failure, place }: Ending, turn: number): SeenFailure | undefined {
    if (!failure) return undefined;
    const isReplayed = place !== undefined;
    const seen = { ...failure, step, turn, begun: this.steps.length, isReplayed, isStored: isReplayed };
    this.failures.set(failure.error, seen);
    return seen;
  }

  /** Returns true if a step that began after a failure, and may have seen it, passes a test. */
  hasLater({ step, begun }: SeenFailure, test: (later: OpenStep) => boolean = () => true): boolean {
    return this.steps.some((later, index) => index >= begun && step.scope.reaches(later.name) && test(later));
  }

  /** Returns the records that must precede the effects of some steps, or else all. They then count as stored. */
  take(steps?: readonly OpenStep[]): NewRecord[] {
    if (this.#pending.length + this.#notes.length === 0) return this.#markers.splice(0);
    const failures: NewRecord[] = [];
    this.#pending = this.#pending.filter((failure) => {
      if (steps?.every(({ name }) => !failure.step.scope.reaches(name))) return true;
      failure.isStored = true;
      if (failure.record) failures.push(failure.record);
      return false;
    });
    return [...this.#markers.splice(0), ...failures, ...listRecords(ORDER, this.#notes.splice(0), (part) => part)];
  }

  /** Keeps a failure from being stored, because its run gets another try. */
  withdraw(failure: SeenFailure): void {
    this.#pending = this.#pending.filter((each) => each !== failure);
  }
}

/** Returns the records with a reserved name for a list: none if it is empty, and several if it is very long. */
export function listRecords<T>(name: string, list: T[], toValue: (part: T[]) => unknown): NewRecord[] {
  return partsOf(list, IDS_MAX).map((part) => ({ kind: "result", name, json: encode(toValue(part)) }));
}

function partsOf<T>(list: T[], size: number): T[][] {
  return Array.from({ length: Math.ceil(list.length / size) }, (_, at) => list.slice(at * size, (at + 1) * size));
}
