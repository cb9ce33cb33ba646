/** The four durable steps. Each returns what is recorded, or else does its work. */

import { performance } from "node:perf_hooks";
import { inspect } from "node:util";
import { ChildFailed, RunFailed, Snooze } from "../errors.js";
import type { Run, Signal, SignalOptions } from "../tasks/context.js";
import { warnOfLoss } from "../tasks/losses.js";
import { checkNames } from "../tasks/options.js";
import { summarize } from "../tasks/outcome.js";
import { batchesOf } from "../tasks/producer.js";
import { Group, Step } from "../tasks/steps.js";
import { sending } from "../tasks/tracing.js";
import { type Duration, milliseconds } from "../time.js";
import { decode, encode, withField } from "../transport/json.js";
import { detailsOf, hasFailed, type Identity } from "./history.js";
import { invalidName, isName, type Pass, Pause } from "./pass.js";
import { Halt, unrecordable } from "./recorder.js";

// Time after which children are offered to a full queue again.
const FULL_DELAY_MS = 1_000;

export function run(pass: Pass, name: string, work: (run: Run) => unknown): Promise<unknown> {
  if (typeof work !== "function") throw new TypeError('run takes a function, as in run("charge", () => charge(cart))');
  const { attempt, recorder } = pass;
  return pass.begin("run", name, async (id, history) => {
    const record = history.find("result", id);
    if (record?.kind === "failure") throw new RunFailed(name, detailsOf(record));
    if (record) return record.value;

    const key = `${attempt.task.id}:${Date.parse(attempt.task.enqueued_at)}:${name}:${id.occurrence}`;
    const startedAt = performance.now();
    const [ended] = await Promise.allSettled([pass.inside(id, async () => work({ key }))]);
    const durationMs = Math.round(performance.now() - startedAt);
    // A worker that is stopping still has its lease, and keeps a result that must be complete.
    const { interruption } = attempt;
    if (interruption && (interruption.code !== "stopping" || attempt.mayHaveStopped || ended.status === "rejected"))
      throw new Halt(interruption);
    if (ended.status === "fulfilled") {
      const json = encodeResult(attempt.context.name, name, ended.value);
      await recorder.append("result", id, json, durationMs);
      return json && decode(json);
    }
    if (ended.reason instanceof Snooze) throw ended.reason;
    const summary = summarize(ended.reason);
    const error = new RunFailed(name, summary, { cause: ended.reason });
    pass.failedRuns.set(error, () => recorder.append("failure", id, encode(summary), durationMs));
    throw error;
  });
}

export function sleep(pass: Pass, name: string, duration: Duration): Promise<void> {
  const ms = Math.max(milliseconds(duration, "the duration of sleep"), 0);
  return pass.begin("sleep", name, async (id, history) => {
    const begun = history.find("sleep", id);
    if (begun && history.hasEnded(begun)) return;
    if (!begun) await pass.recorder.append("sleep", id, encode({ ms }));
    throw new Pause({ dueAt: begun ? history.dueAt(begun) : performance.now() + ms });
  });
}

export function wait(
  pass: Pass,
  names: string | readonly string[],
  options: SignalOptions = {},
): Promise<Signal | undefined> {
  checkNames(options, ["timeout", "name"]);
  const signals = [names].flat();
  if (signals.length === 0 || !signals.every(isName)) throw new TypeError(`wait needs signals: ${invalidName(names)}`);
  const ms =
    options.timeout == null || options.timeout === Infinity
      ? undefined
      : Math.max(milliseconds(options.timeout, "timeout"), 0);
  return pass.begin("wait", options.name ?? (signals[0] as string), async (id, history) => {
    const [begun, decision] = [history.find("wait", id), history.find("decision", id)];
    const signal = decision ? detailsOf(decision).signal : history.takeSignal(signals, begun);
    if (decision || signal !== undefined || (begun && history.hasEnded(begun))) {
      if (!decision) await pass.recorder.append("decision", id, encode({ signal }));
      const taken = history.signals[signal ?? -1];
      return taken && { name: taken.name ?? "", value: taken.value };
    }
    if (!begun) await pass.recorder.append("wait", id, encode({ signals, ms }));
    const dueAt = begun ? history.dueAt(begun) : performance.now() + (ms ?? Infinity);
    throw new Pause({ dueAt, signals: history.signals.length + 1 });
  });
}

export function call(pass: Pass, name: string, called: Step<unknown> | Group<unknown[]>): Promise<unknown> {
  const steps = called instanceof Group ? called.steps : [called];
  for (const step of steps) checkChild(step);
  return pass.begin("call", name, async (id, history) => {
    const children = history.childrenOf(id);
    await start(
      pass,
      id,
      [...steps.entries()].filter(([position]) => !children.has(position)),
    );
    const outcomes = steps.flatMap((_, position) => history.outcomes.get(children.get(position) ?? -1) ?? []);
    if (outcomes.length < steps.length)
      throw new Pause({ outcomes: history.outcomes.size + steps.length - outcomes.length });
    const failed = outcomes.find(hasFailed);
    if (!failed && outcomes.some(({ omitted }) => omitted))
      throw unrecordable(`the results of ${inspect(name)} do not fit into the records; store large results elsewhere`);
    if (!failed) return called instanceof Group ? outcomes.map(({ value }) => value) : outcomes[0]?.value;
    const error = new ChildFailed(name, {
      position: outcomes.indexOf(failed),
      jobId: failed.task ?? undefined,
      state: failed.state ?? "deleted",
      error: failed.error ?? "",
    });
    pass.failedCalls.set(error, () => pass.recorder.append("restart", id));
    throw error;
  });
}

/** Sends a request for each queue and batch, after all inputs are checked. */
async function start(pass: Pass, id: Identity, children: [position: number, step: Step<unknown>][]): Promise<void> {
  for (const [, step] of children) await step.check();
  for (const queue of new Set(children.map(([, step]) => step.task.queue))) {
    const left = children.filter(([, step]) => step.task.queue === queue);
    for (const batch of batchesOf(left.map(([, step]) => step))) {
      const offered = left.splice(0, batch.length);
      const positions = offered.map(([position]) => position);
      const body = withField(
        encode({ ...id, value: { positions }, queue }),
        "tasks",
        `[${batch.map(({ item }) => item)}]`,
      );
      const hadRoom = await sending(batch[0]?.task.name ?? "", queue, batch.length, (trace) =>
        pass.recorder.start(body, trace),
      );
      if (hadRoom) continue;
      if (offered.length === 1) throw new Pause({ dueAt: performance.now() + FULL_DELAY_MS });
      // The batch may be larger than the queue can ever hold.
      const half = Math.floor(offered.length / 2);
      for (const part of [offered.slice(0, half), offered.slice(half)]) await start(pass, id, part);
    }
  }
}

function checkChild(step: unknown): void {
  if (!(step instanceof Step))
    throw new TypeError('call takes a step or a group, as in call("resize", resize.step(image))');
  const { dependsOn, unique, onConflict } = step.task.settings;
  if (step.source || step.dependencies.length > 0 || dependsOn?.length)
    throw new TypeError(`the child ${step.task.name} cannot wait for other jobs; use one call after another`);
  if (unique != null && (onConflict ?? "reject") !== "reject")
    throw new TypeError(`the child ${step.task.name} cannot have onConflict: ${onConflict}`);
}

function encodeResult(task: string, name: string, result: unknown): string | undefined {
  try {
    const json = result === undefined ? undefined : encode(result);
    warnOfLoss("result", `a run in ${task}`, result, true);
    return json;
  } catch (error) {
    throw unrecordable(`the result of ${inspect(name)}: ${summarize(error).message}`);
  }
}
