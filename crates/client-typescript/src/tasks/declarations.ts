/** Creates the queues and schedules of an application on the cluster. */

import { FerryError, hasCode, RequestRejected } from "../errors.js";
import { decode, encode, withField } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";
import { type Method, pagesOf, pathOf, type Sender } from "../transport/request.js";
import { type ScheduleOptions, scheduleFields } from "./options.js";
import { checkedSteps, type Step } from "./steps.js";

/** A step with the times at which the cluster enqueues it. */
export class Schedule {
  readonly step: Step<unknown>;
  /** The JSON of its settings. */
  readonly settings: string;

  constructor(step: Step<unknown>, options: ScheduleOptions) {
    checkedSteps([step]);
    if (step.source || step.dependencies.length > 0) {
      throw new TypeError("a schedule cannot start a workflow: schedule a task that enqueues it");
    }
    this.step = step;
    this.settings = withField(encode({ ...scheduleFields(options), queue: step.task.queue }), "task", step.encode());
  }

  /** Creates or replaces the schedule. One that an operator has paused stays paused. Returns true if it is. */
  async put(sender: Sender, name: string): Promise<boolean> {
    await this.step.check();
    const path = pathOf("schedules", name);
    const paused = (await read<Api["ScheduleDocument"]>(sender, path))?.paused ?? false;
    await sender.send({ method: "PUT", path, body: withField(this.settings, "paused", String(paused)) });
    return paused;
  }
}

/** The queues and schedules that a worker creates when it starts. */
export class Declarations {
  readonly queues: Map<string, Api["QueueSettings"]> = new Map();
  readonly schedules: Map<string, Schedule> = new Map();
  /** The start of the names of the schedules. */
  readonly prefix: string;

  constructor(prefix: string) {
    this.prefix = prefix;
  }

  async apply(sender: Sender, served: readonly string[], warn: (message: string) => void): Promise<void> {
    const scheduled = [...this.schedules.values()].map(({ step }) => step.task.queue);
    // A job stays dead if its dead-letter queue is missing.
    const targets = [...this.queues.values()].flatMap((settings) => settings.dead_letter_queue ?? []);
    for (const name of new Set([...targets, ...this.queues.keys(), ...served, ...scheduled])) {
      const settings = this.queues.get(name) ?? {};
      const isAllowed = await declare(`the queue ${name}`, declareQueue(sender, name, settings));
      if (!isAllowed && this.queues.has(name))
        warn(`cannot declare the queue ${name}: the API key lacks the permission manage`);
    }
    for (const [name, schedule] of this.schedules) {
      const put = schedule.put(sender, name).then((isPaused) => isPaused && warn(`the schedule ${name} is paused`));
      if (!(await declare(`the schedule ${name}`, put)))
        warn(`cannot declare the schedule ${name}: the API key lacks the permission manage`);
    }
    // They are not deleted, because this worker may be the one with the older code.
    for (const { schedule } of await listSchedules(sender)) {
      if (schedule.startsWith(this.prefix) && !this.schedules.has(schedule)) {
        warn(
          `the application does not declare the schedule ${schedule}; if it is no longer needed, run: ferry schedules delete ${schedule}`,
        );
      }
    }
  }
}

export async function listSchedules(sender: Sender): Promise<Api["ScheduleDocument"][]> {
  const all: Api["ScheduleDocument"][] = [];
  try {
    for await (const { schedules } of pagesOf<Api["ScheduleList"]>(sender, pathOf("schedules"))) all.push(...schedules);
  } catch (error) {
    if (!hasCode(error, "forbidden")) throw error;
  }
  return all;
}

/** Creates a queue or changes the given settings. Others stay as an operator has set them. */
async function declareQueue(sender: Sender, name: string, settings: Api["QueueSettings"]): Promise<void> {
  const path = pathOf("queues", name);
  const body = encode(settings);
  const current = await read<Api["QueueDocument"]>(sender, path);
  const method: Method = current ? "PATCH" : "PUT";
  if (!contains(current?.settings, decode(body))) await sender.send({ method, path, body });
}

/** Returns false without the permission for a declaration. The worker then goes on without it. */
async function declare(subject: string, write: Promise<unknown>): Promise<boolean> {
  try {
    await write;
    return true;
  } catch (error) {
    if (hasCode(error, "forbidden")) return false;
    if (!(error instanceof RequestRejected) || hasCode(error, "unauthorized")) throw error;
    throw new FerryError(`cannot declare ${subject}: ${error.problem.detail}`, { cause: error });
  }
}

/** Returns a document, or nothing if it does not exist or the API key may not read it. */
async function read<T>(sender: Sender, path: string): Promise<T | undefined> {
  try {
    return await sender.send<T>({ method: "GET", path });
  } catch (error) {
    if (hasCode(error, "forbidden", "queue_not_found", "schedule_not_found")) return undefined;
    throw error;
  }
}

/** Returns true if a document has all the wanted values, and perhaps more fields. */
function contains(current: unknown, wanted: unknown): boolean {
  if (!(current instanceof Object && wanted instanceof Object)) return current === wanted;
  return Object.entries(wanted).every(([name, value]) => contains((current as Record<string, unknown>)[name], value));
}
