/** Rows of the outbox table, which `ferry relay` moves to the cluster. Nothing here contacts a node. */

import { inspect, types } from "node:util";
import { InvalidInput } from "../errors.js";
import { encode, VALUE_BYTES_MAX } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";
import { freshUuid } from "../transport/random.js";
import { pathOf } from "../transport/request.js";
import { checkFields, checkInteger, checkValues, checkWorkflow } from "./checks.js";
import { encodeWorkflow, positionsOf } from "./producer.js";
import type { Step, WorkflowOptions } from "./steps.js";
import type { AnyTask } from "./task.js";
import { sending } from "./tracing.js";

/** One connection to PostgreSQL, such as a client of `pg`. */
export interface DatabaseClient {
  query(text: string, values: (string | null)[]): PromiseLike<unknown>;
  /** Returns `"I"` outside a transaction. */
  getTransactionStatus?(): string | null;
}

export interface OutboxOptions extends Omit<WorkflowOptions, "idempotencyKey"> {
  /** The name of the table, also as `schema.table`. Default: `ferry_outbox`. */
  table?: string | undefined;
}

export interface OutboxRow {
  /** A random UUID. The jobs have it as their label `outbox`. */
  id: string;
  /** Null for a workflow. */
  queue: string | null;
  /** JSON, which must be inserted as it is. */
  body: string;
  traceparent: string | null;
}

/** @internal The steps for one row. */
export interface OutboxEntry {
  last: readonly Step<unknown>[];
  options: WorkflowOptions;
  isWorkflow: boolean;
}

const DEPTH_MAX = 64;
const TABLE = /^([a-z_]\w{0,62}\.)?[a-z_]\w{0,62}$/i;

/** @internal Returns the id of the new row. A capture gets its jobs instead. */
export async function insert(client: DatabaseClient, table: string | undefined, entry: OutboxEntry): Promise<string> {
  if (typeof client?.query !== "function")
    throw new TypeError("enqueueIn needs a client with query(text, values); for others, insert row() yourself");
  if ("idleCount" in client)
    throw new TypeError("a pool would insert outside your transaction: pass the client from pool.connect()");
  // Some drivers would encode a parameter of the type json again.
  const text = `INSERT INTO ${quoted(table)} (id, queue, body, traceparent) VALUES ($1::uuid, $2, $3::text::json, $4)`;
  const capture = entry.last.at(-1)?.task.ferry.replacement;
  if (!capture && client.getTransactionStatus?.() === "I")
    throw new Error("enqueueIn needs a transaction, or the job would commit apart from your data: await BEGIN first");
  const row = await rowOf(entry, ({ id, queue, body, traceparent }) =>
    capture
      ? capture.send({ method: "POST", path: queue ? pathOf("queues", queue, "tasks") : pathOf("workflows"), body })
      : client.query(text, [id, queue, body, traceparent]),
  );
  return row.id;
}

/** @internal Checks steps, and returns their row. `store` runs within the span of the enqueue. */
export async function rowOf(
  { last, options, isWorkflow }: OutboxEntry,
  store?: (row: OutboxRow) => unknown,
): Promise<OutboxRow> {
  const step = last.at(-1) as Step<unknown>;
  const { task } = step;
  if ((options.idempotencyKey ?? task.settings.idempotencyKey) != null)
    throw new TypeError("a row of the outbox has its id as its idempotencyKey; to prevent duplicates, use unique");
  const id = freshUuid();
  const positions = positionsOf(last);
  for (const each of [...positions.keys(), options.onFailure]) {
    const checked = each?.check();
    // Any `await` lets a ROLLBACK overtake the insert, which would then commit itself.
    if (store === undefined) await checked;
    else if (types.isPromise(checked)) {
      checked.catch(() => {});
      const refusal = each?.changes[0]?.refusal;
      if (refusal) throw new InvalidInput(each.task.name, `${refusal}, or use row(), which waits for the schema`);
    }
  }
  const plain = isWorkflow
    ? encodeWorkflow(task, positions, options, (each) => fieldsOf(each, id))
    : step.encode(encode(fieldsOf(task, id)));
  const request = { path: pathOf(isWorkflow ? "workflows" : "tasks"), body: plain, key: id };
  const codec = task.ferry.replacement ? undefined : task.ferry.codec;
  const { body = plain, uploads } = codec?.affects(request) ? codec.encode(request) : { uploads: undefined };
  const queue = (codec?.prefix ?? "") + task.queue;
  const document = JSON.parse(body);
  for (const each of uploads ? (document.tasks ?? [document]) : []) checkEncoded({ queue, ...each });
  if (isDeeper(document, DEPTH_MAX)) throw new RangeError(`a row has at most ${DEPTH_MAX} levels of nesting`);
  if (isWorkflow) checkWorkflow(document);
  else checkInteger("the number of dependencies", document.depends_on?.length ?? 0, 0, 100);
  return sending(task.name, task.queue, isWorkflow ? positions.size : 0, async (traceparent) => {
    const row = { id, queue: isWorkflow ? null : queue, body, traceparent: traceparent ?? null };
    // The insert cannot wait for the uploads, but the commit does.
    await Promise.all([store?.(row), uploads && codec?.envelopes.put(uploads)]);
    return row;
  });
}

function fieldsOf(task: AnyTask, id: string): Api["NewTask"] {
  checkValues({ ...task.settings, queue: task.queue });
  const own = task.newTask();
  own.labels = { ...own.labels, outbox: id };
  checkFields({ ...own.declared, ...own });
  // A delay would count from the time at which the row is relayed.
  const { delay_ms, ...fields } = own;
  return delay_ms ? { ...fields, run_at: new Date(Date.now() + delay_ms).toISOString() } : fields;
}

/** An envelope or a prefix can make a field too long for the cluster. */
function checkEncoded({ queue, locks, payload = null }: Api["WorkflowTask"]): void {
  checkValues({ queue });
  checkFields({ locks });
  checkInteger("the size of an input as it is sent", Buffer.byteLength(JSON.stringify(payload)), 0, VALUE_BYTES_MAX);
}

function isDeeper(value: unknown, levels: number): boolean {
  if (typeof value !== "object" || value === null) return false;
  return levels === 0 || Object.values(value).some((each) => isDeeper(each, levels - 1));
}

function quoted(table = "ferry_outbox"): string {
  if (typeof table === "string" && TABLE.test(table)) return table.replace(/\w+/g, '"$&"');
  throw new TypeError(
    `table must be like outbox or app.outbox, with up to 63 letters, digits and _ each, not ${inspect(table)}`,
  );
}
