/** The step that starts children, finds them again by their inputs, and revives those that have failed. */

import { AsyncResource } from "node:async_hooks";
import { performance } from "node:perf_hooks";
import { inspect } from "node:util";
import { ChildFailed, NonRetryableError } from "../errors.js";
import type { Sums } from "../tasks/context.js";
import { checkNames } from "../tasks/options.js";
import { batchesOf } from "../tasks/producer.js";
import { Group, Step } from "../tasks/steps.js";
import { sending } from "../tasks/tracing.js";
import { blinded } from "../transport/codec.js";
import { encode, withField } from "../transport/json.js";
import { digestOf } from "./digest.js";
import { type Entry, hasFailed, RECORDS_MAX } from "./history.js";
import type { Pass } from "./pass.js";
import { Halt, inHalves, unrecordable } from "./recorder.js";
import type { Scope } from "./scope.js";
import { type Ending, keyOf, type OpenStep, retryCommand, type State, titleOf } from "./step.js";
import { summedBatches, total } from "./sums.js";
import { versionOf } from "./version.js";

// Time after which children are offered to a full queue again.
const FULL_DELAY_MS = 1_000;

interface Child {
  readonly step: Step<unknown>;
  /** All steps that count as this child, in a call without results. */
  readonly summed?: readonly Step<unknown>[];
  digest: string;
  /** Its position in the records. */
  position: number;
  /** True if this pass has started it. The records may not show that yet. */
  isStarted?: boolean;
}

export function call(
  pass: Pass,
  scope: Scope,
  name: string,
  called: Step<unknown> | Group<unknown[]>,
  options?: { results?: boolean },
): Promise<unknown> {
  checkNames(options ?? {}, ["results"]);
  const isSummed = options?.results === false;
  const steps = (called instanceof Group ? called.steps : [called]).map(checked);
  const children = isSummed ? [...summedBatches(steps)].map(batchOf) : steps.map(childOf);
  for (const child of children) child.digest = blinded(pass.attempt.task, child.digest);
  const combine = (results: unknown[]): unknown =>
    isSummed ? total(results as Sums[]) : called instanceof Group ? results : results[0];
  const caller = new AsyncResource("FerryStep");
  let known: Call | undefined;
  return pass.begin(scope, "call", name, (step) => {
    known ??= new Call(pass, step, children, combine);
    return known.state(caller);
  });
}

class Call {
  #thrown: Ending["thrown"];
  #fullUntil = 0;

  constructor(
    readonly pass: Pass,
    readonly step: OpenStep,
    readonly children: Child[],
    readonly combine: (results: unknown[]) => unknown,
  ) {
    this.#match();
  }

  state(caller: AsyncResource): State {
    const { history } = this.pass.recorder;
    if (this.#thrown) return { is: "ending", thrown: this.#thrown, records: 0 };
    if (this.#fullUntil > performance.now()) return { is: "pause", dueAt: this.#fullUntil };
    if (this.#missing().length > 0) return { is: "effect", perform: () => caller.runInAsyncScope(this.#supply, this) };
    const outcomes = this.children.flatMap((child) => (this.#counts(child) && this.#outcomeOf(child)) || []);
    const left = this.children.length - outcomes.length;
    return left > 0 ? { is: "pause", outcomes: history.outcomes.size + left } : this.#ending(outcomes);
  }

  /** Gives each child the position of the recorded one with its digest. */
  #match(): void {
    const recorded = this.pass.factsOf(this.step).children ?? new Map<number, never>();
    const free = new Map<string, number[]>();
    // Release 0.1.0 has recorded no digests.
    const stays = ({ position, digest }: Child): boolean =>
      recorded.has(position) && (recorded.get(position)?.digest ?? digest) === digest;
    for (const [position, { digest }] of recorded) {
      if (!digest || this.children[position]?.digest === digest) continue;
      if (!free.has(digest)) free.set(digest, []);
      free.get(digest)?.push(position);
    }
    const others = this.children.filter((child) => !stays(child));
    const unmatched = others.filter((child) => {
      const position = free.get(child.digest)?.shift();
      child.position = position ?? child.position;
      return position === undefined;
    });
    const left = [...free.values()].flat();
    const [child, position] = [unmatched[0], left[0]];
    if (!child || position === undefined) {
      let next = 0;
      for (const each of unmatched) {
        while (recorded.has(next)) next += 1;
        each.position = next++;
      }
      return;
    }
    // A deploy may change one input of a step that is used once.
    const { name, uses } = this.step;
    const isRepeated =
      uses.count > 1 || uses.hasMoved || this.pass.recorder.history.recorded.has(keyOf(["call", name, 1]));
    uses.changed = this.#changed();
    if (unmatched.length + left.length > 2 || isRepeated || recorded.get(position)?.code === this.#code())
      throw uses.changed;
    child.position = position;
  }

  #code(): string {
    return versionOf(this.pass.attempt.declaration?.run);
  }

  #numberOf({ position }: Child): number {
    return this.pass.recorder.history.follow(this.pass.factsOf(this.step).children?.get(position)?.child ?? -1);
  }

  #outcomeOf(child: Child): Entry | undefined {
    return this.pass.recorder.history.outcomes.get(this.#numberOf(child));
  }

  /** Returns false if a child has no record, or must run again. */
  #counts(child: Child): boolean {
    const number = this.#numberOf(child);
    return number >= 0 && !(this.pass.recorder.history.retried.has(number) && hasFailed(this.#outcomeOf(child)));
  }

  #missing(): Child[] {
    return this.children.filter((child) => !child.isStarted && !this.#counts(child));
  }

  async #supply(): Promise<void> {
    const { recorder } = this.pass;
    const wanted = this.#missing();
    if (recorder.history.length + wanted.length >= RECORDS_MAX)
      throw unrecordable(
        `the ${wanted.length} children of ${titleOf(this.step.id)} exceed ${RECORDS_MAX} records; use { results: false }`,
      );
    const failed = new Map(wanted.map((child) => [child, this.#numberOf(child)]));
    const hadRoom = await recorder.revive(wanted.flatMap((child) => this.#outcomeOf(child)?.record.task ?? []));
    const lost = wanted.filter((child) => this.#numberOf(child) === failed.get(child));
    try {
      for (const { step, summed } of lost) for (const each of summed ?? [step]) await each.check();
    } catch (error) {
      this.#thrown = { error };
      return;
    }
    if (!hadRoom || !(await this.#start(lost))) this.#fullUntil = performance.now() + FULL_DELAY_MS;
  }

  /** Sends a request for each queue and batch. Returns false if a child has found no room. */
  async #start(children: Child[]): Promise<boolean> {
    const { name, occurrence } = this.step;
    for (const queue of new Set(children.map(({ step }) => step.task.queue))) {
      const left = children.filter(({ step }) => step.task.queue === queue);
      const summed = left[0]?.summed ? true : undefined;
      const batches = summed
        ? [...left].values().map((child) => (child.summed ?? []).map((it) => ({ task: it.task, item: it.encode() })))
        : batchesOf(left.map(({ step }) => step));
      for (const batch of batches) {
        const offered = left.splice(0, summed ? 1 : batch.length);
        const value = {
          positions: offered.map((it) => it.position),
          digests: offered.map((it) => it.digest),
          code: this.#code(),
        };
        const body = withField(
          encode({ name, occurrence, value, queue, summed }),
          "tasks",
          `[${batch.map((it) => it.item)}]`,
        );
        const hadRoom = await sending(batch[0]?.task.name ?? "", queue, batch.length, (trace) =>
          this.pass.recorder.start(body, trace),
        );
        for (const child of offered) child.isStarted = hadRoom;
        if (!hadRoom && !(await inHalves(offered, (half) => this.#start(half)))) return false;
      }
    }
    return true;
  }

  #ending(outcomes: Entry[]): Ending {
    const { name } = this.step;
    const at = outcomes.reduce((latest, outcome) => Math.max(latest, outcome.at), 0);
    const ending: Ending = {
      is: "ending",
      place: this.pass.factsOf(this.step).noted,
      at,
      records: outcomes.length + 1,
    };
    const results = outcomes.map(({ record }) => record.value);
    const failed = outcomes.filter(hasFailed);
    if (!failed[0]) {
      if (outcomes.some(({ record }) => record.omitted))
        throw unrecordable(
          `the results of ${inspect(name)} do not fit into the records; store large results elsewhere`,
        );
      return { ...ending, value: this.combine(results) };
    }
    const { record } = failed[0];
    const position = outcomes.indexOf(failed[0]);
    const others = [...results.entries()].filter(([at]) => !hasFailed(outcomes[at]) && !outcomes[at]?.record.omitted);
    const [line = ""] = (record.error ?? "").split("\n", 1);
    const error = new ChildFailed(
      name,
      { position, jobId: record.task ?? undefined, state: record.state ?? "deleted", error: line },
      new Map(others),
    );
    const isRevived = failed.every((each) => this.pass.recorder.history.revived.has(each.record.child ?? 0));
    return { ...ending, failure: { error, isRetryable: false, isRevived } };
  }

  #changed(): Halt {
    return new Halt(
      new NonRetryableError(
        `${titleOf(this.step.id)} has other inputs than in an earlier pass: compute them in a run, or use task.map; ` +
          `to repeat it and all later steps, use ${retryCommand(this.step.id)}`,
      ),
    );
  }
}

function checked(step: unknown): Step<unknown> {
  if (!(step instanceof Step))
    throw new TypeError('call takes a step or a group, as in call("resize", resize.step(image))');
  const { dependsOn, unique, onConflict, idempotencyKey } = step.task.settings;
  if (step.source || step.dependencies.length > 0 || dependsOn?.length)
    throw new TypeError(`the child ${step.task.name} cannot wait for other jobs; use one call after another`);
  if (unique != null && (onConflict ?? "reject") !== "reject")
    throw new TypeError(`the child ${step.task.name} cannot have onConflict: ${onConflict}`);
  if (idempotencyKey != null)
    throw new TypeError(`the child ${step.task.name} starts once, and cannot have an idempotencyKey; remove it`);
  return step;
}

function jsonOf({ payload }: Step<unknown>): string {
  return typeof payload === "string" ? payload : `"${payload.toString("base64")}"`;
}

function childOf(step: Step<unknown>, position: number): Child {
  return { step, position, digest: digestOf(jsonOf(step), `${step.task.name}\n`) };
}

function batchOf(summed: Step<unknown>[], position: number): Child {
  const step = summed[0] as Step<unknown>;
  return { step, summed, position, digest: digestOf(`[${summed.map(jsonOf)}]`, `${step.task.name}\n`) };
}
