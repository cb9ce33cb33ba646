/** Sends the queues and schedules of an application to the cluster, which compares them. */

import { FerryError, hasCode, RequestRejected } from "../errors.js";
import { type Declarations, read, sharedOptions } from "../tasks/declarations.js";
import type { AnyTask } from "../tasks/task.js";
import { sleep } from "../time.js";
import { decode, encode, withField } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";
import { pathOf, type Sender } from "../transport/request.js";
import type { Journal } from "./journal.js";

type Fields = Record<string, unknown>;
type Options = Pick<Api["Declaration"], "mode" | "force" | "prune" | "rollback_after_ms">;

/** The label of a worker that has the version of its declarations. */
export const LABEL = "ferry.declared";
// Time after which an old cluster may have been upgraded.
const UPGRADE_MS = 60_000;
const ADVICE = 'declare: "always" applies the code';

export class Declaration {
  /** The last answer. */
  report: Api["Declared"] = { current: false, changed: [], kept: [], unapplied: [] };
  readonly #sender: Sender;
  readonly #journal: Journal;
  readonly #code: Declarations;
  readonly #queues: Map<string, Api["QueueSettings"]>;
  #options: Options;

  constructor(
    sender: Sender,
    journal: Journal,
    code: Declarations,
    served: readonly string[],
    tasks: readonly AnyTask[],
    options: Options,
  ) {
    this.#sender = sender;
    this.#journal = journal;
    this.#code = code;
    this.#options = options;
    const scheduled = Array.from(code.schedules.values(), ({ step }) => step.task.queue);
    const targets = [...code.queues.values()].flatMap((settings) => settings.dead_letter_queue ?? []);
    this.#queues = new Map([
      ...[...targets, ...served, ...scheduled].map((name) => [name, {}] as const),
      ...code.queues,
    ]);
    for (const task of code.sharesOptions ? tasks : []) {
      const settings = this.#queues.get(task.queue);
      this.#queues.set(task.queue, { ...settings, types: { ...settings?.types, [task.name]: sharedOptions(task) } });
    }
  }

  /** Declares, and logs the findings. */
  async send(): Promise<void> {
    const schedules = Array.from(this.#code.schedules, ([name, { settings }]) => `${encode(name)}:${settings}`);
    const others = encode({ ...this.#options, queues: Object.fromEntries(this.#queues) }, Infinity);
    const body = withField(others, "schedules", `{${schedules}}`);
    let report: Api["Declared"];
    try {
      report = await this.#sender.send({ method: "PUT", path: pathOf("applications", this.#code.home), body });
      this.#options = { ...this.#options, mode: "rollback", force: false };
    } catch (error) {
      if (!(error instanceof RequestRejected) || hasCode(error, "unauthorized")) throw error;
      if (!hasCode(error, "not_found", "body_too_large"))
        throw new FerryError(`${error.problem.detail}`, { cause: error });
      report = await this.#sendSingly();
    }
    for (const { detail } of report.changed) this.#journal.write("info", detail);
    for (const { detail } of report.kept) this.#journal.write("info", `${detail}; ${ADVICE}`);
    for (const { detail, code } of report.unapplied)
      if (!this.report.unapplied.some((earlier) => earlier.detail === detail))
        this.#journal.write("warn", code === "schedule_not_found" ? `${detail}; ${ADVICE}` : detail);
    this.report = report;
  }

  /** Declares again for as long as the cluster asks for that. Never throws. */
  async repeat(stopping: AbortSignal): Promise<void> {
    while (this.report.repeat_ms && !stopping.aborted) {
      await sleep(this.report.repeat_ms, stopping);
      await this.send().catch((error: Error) => {
        if (!stopping.aborted) this.#journal.write("warn", `cannot check for newer workers: ${error.message}`);
      });
    }
  }

  /** Creates what an older cluster lacks, and overwrites only if it is forced to. */
  async #sendSingly(): Promise<Api["Declared"]> {
    const report = { ...this.report, unapplied: [] as Api["DeclaredItem"][] };
    const all = [
      ...Array.from(this.#queues, ([name, each]) => ["queue", name, encode({ ...each, types: undefined })] as const),
      ...Array.from(this.#code.schedules, ([name, each]) => ["schedule", name, each.settings] as const),
    ];
    for (const [kind, name, body] of all) {
      const unshared =
        kind === "queue" && this.#queues.get(name)?.types ? "shared options need format level 4" : undefined;
      const reason = (await this.#sendOne(kind, name, body)) ?? unshared;
      if (reason === undefined) continue;
      const detail = `cannot declare the ${kind} ${name}: ${reason}`;
      if (this.#options.mode === "deploy") throw new FerryError(detail);
      report.unapplied.push({ [kind]: name, detail });
    }
    return { ...report, repeat_ms: UPGRADE_MS };
  }

  /** Returns the reason why the cluster differs afterwards. */
  async #sendOne(kind: string, name: string, body: string): Promise<string | undefined> {
    const path = pathOf(`${kind}s`, name);
    const stored = await read<Fields>(this.#sender, path);
    if (stored && contains(stored.settings ?? stored, decode(body))) return;
    if (this.#options.mode === "check") return "it may be missing or differ; the cluster is too old to check";
    if (stored && !this.#options.force) return `it differs, and the cluster is too old to say why; ${ADVICE}`;
    const wanted = kind === "schedule" ? withField(body, "paused", String(stored?.paused === true)) : body;
    try {
      await this.#sender.send({ method: stored && kind === "queue" ? "PATCH" : "PUT", path, body: wanted });
      return;
    } catch (error) {
      if (!(error instanceof RequestRejected)) throw error;
      if (hasCode(error, "forbidden")) return body === "{}" ? undefined : error.problem.detail;
      throw new FerryError(`cannot declare the ${kind} ${name}: ${error.problem.detail}`, { cause: error });
    }
  }
}

/** Returns true if a document has all the wanted values, and perhaps more fields. */
function contains(current: unknown, wanted: unknown): boolean {
  if (typeof wanted !== "object" || wanted === null) return (current ?? null) === wanted;
  return Object.entries(wanted).every(([name, value]) => contains((current as Fields | undefined)?.[name], value));
}
