/** Keeps records and waits as a cluster does, for a capture. Its clock can skip ahead. */

import { performance } from "node:perf_hooks";
import { RequestRejected } from "../errors.js";
import type { Api } from "../transport/openapi.js";
import { RECORDS_MAX } from "./history.js";
import type { TaskRecord } from "./step.js";

type Task = Api["TaskDocument"];

interface Sums {
  left: number;
  succeeded: number;
  failed: number;
}

const STARTS_OVER_MAX = 1_000;

export class Memory {
  /** The time of the waits that have run out. Unlike the clock, it stands still while a function runs. */
  elapsedMs = 0;
  readonly #records = new Map<Task, TaskRecord[]>();
  readonly #children = new Map<Task, Task[]>();
  readonly #parents = new Map<Task, { parent: Task; child: number; sums?: Sums }>();
  readonly #waiting = new Map<Task, Api["Wake"] & { dueAt: number; elapsedMs: number }>();
  #origin = performance.timeOrigin;
  #startsOver = 0;

  constructor(readonly onCancelled: (task: Task) => void) {}

  list(task: Task): Api["RecordList"] {
    return { records: structuredClone(this.#records.get(task) ?? []), now: new Date(this.#now()).toISOString() };
  }

  append(task: Task, record: Omit<TaskRecord, "at">): void {
    const records = this.#records.get(task) ?? [];
    // The limit also ends a function that would sleep in a loop for ever.
    if (records.length >= RECORDS_MAX && record.kind !== "outcome")
      throw new RequestRejected({
        status: 412,
        code: "precondition_failed",
        detail: `a task can have ${RECORDS_MAX} records`,
      });
    task.records = records.push({ ...record, at: new Date(this.#now()).toISOString() });
    this.#records.set(task, records);
    this.#check(task);
  }

  adopt(parent: Task, { summed, ...record }: Omit<Api["ChildrenRequest"], "queue" | "tasks">, tasks: Task[]): void {
    const children = this.#children.get(parent) ?? [];
    const first = children.length;
    const sums = summed ? { left: tasks.length, succeeded: 0, failed: 0 } : undefined;
    this.append(parent, { ...record, kind: "children", child: first });
    for (const task of tasks) {
      const number = children.push(task) - 1;
      this.#parents.set(task, { parent, child: sums ? first : number, sums });
    }
    this.#children.set(parent, children);
  }

  /** Gives a task its last state, and tells its parent. A cancellation or an undo also ends its children. */
  end(task: Task, state: Api["TaskState"]): void {
    task.state = state;
    this.#waiting.delete(task);
    const { parent, child, sums } = this.#parents.get(task) ?? {};
    if (parent && sums) {
      sums[state === "succeeded" ? state : "failed"] += 1;
      const value = { succeeded: sums.succeeded, failed: sums.failed };
      if (--sums.left === 0) this.append(parent, { kind: "outcome", child, state: "succeeded", value });
    } else if (parent)
      this.append(parent, { kind: "outcome", child, task: task.id, state, value: task.result, error: task.last_error });
    if (state === "cancelled" || (state === "dead" && task.undo))
      for (const each of this.#children.get(task) ?? []) this.cancel(each);
    if (state === "succeeded") this.#retireChildren(task);
  }

  cancel(task: Task): void {
    if (!isPending(task)) return;
    this.end(task, "cancelled");
    this.onCancelled(task);
  }

  startOver(task: Task, { payload, taken }: { payload: unknown; taken: number[] }): void {
    if (++this.#startsOver > STARTS_OVER_MAX)
      throw new Error(`the jobs of a capture can start over ${STARTS_OVER_MAX} times; does ${task.type} ever end?`);
    const signals = this.#records.get(task)?.filter(({ kind }) => kind === "signal") ?? [];
    const kept = signals.filter((_, number) => !taken.includes(number));
    const enqueued_at = new Date(Math.max(this.#now(), Date.parse(task.enqueued_at) + 1)).toISOString();
    this.#records.set(task, kept);
    this.#retireChildren(task);
    for (const child of this.#children.get(task) ?? []) this.#parents.delete(child);
    Object.assign(task, { state: "ready", payload, payload_base64: undefined, records: kept.length, enqueued_at });
  }

  suspend(task: Task, delayMs: number, wake: Api["Wake"] | undefined): void {
    task.state = "scheduled";
    const waitMs = wake ? delayMs || Infinity : 0;
    this.#waiting.set(task, { ...wake, dueAt: this.#now() + waitMs, elapsedMs: this.elapsedMs + waitMs });
    this.#check(task);
  }

  /** Skips to the next end of a sleep or a timeout. Returns false if there is none. */
  skipAhead(): boolean {
    const next = [...this.#waiting.values()].reduce((earliest, { dueAt }) => Math.min(earliest, dueAt), Infinity);
    if (next === Infinity) return false;
    this.#origin += Math.max(Math.ceil(next - this.#now()), 0);
    for (const task of this.#waiting.keys()) this.#check(task);
    return true;
  }

  #retireChildren(task: Task): void {
    for (const child of this.#children.get(task) ?? [])
      if (child.state === "dead" && !this.#parents.get(child)?.sums) child.state = "cancelled";
  }

  #check(task: Task): void {
    const wake = this.#waiting.get(task);
    const has = (kind: string, total: number | null | undefined): boolean =>
      total != null && (this.#records.get(task) ?? []).filter((record) => record.kind === kind).length >= total;
    if (wake && (wake.dueAt <= this.#now() || has("signal", wake.signals) || has("outcome", wake.outcomes))) {
      if (wake.dueAt <= this.#now()) this.elapsedMs = Math.max(this.elapsedMs, wake.elapsedMs);
      task.state = "ready";
      this.#waiting.delete(task);
    }
  }

  #now(): number {
    return this.#origin + performance.now();
  }
}

/** True for a captured task that has not started, or that waits. */
export function isPending({ state }: Task): boolean {
  return state === "ready" || state === "scheduled";
}
