/**
 * Seals the values and prefixes the names of all requests, and reverses that in responses.
 *
 * Neither direction waits for the store. A request comes with its uploads, and a response has an `Unopened` in place of
 * each value that is stored or cannot be opened. Its reader passes the values that it needs to `opened`.
 */

import { hash, randomBytes } from "node:crypto";
import { RequestRejected, ValueDamaged } from "../errors.js";
import { milliseconds } from "../time.js";
import { Envelopes, type Key, keyLines, NONCE_BYTES, PLAIN, type ValueStore } from "./envelopes.js";
import { decode, encode } from "./json.js";
import type { Request } from "./request.js";

export interface CodecOptions {
  /** Keys in base64, of which the first seals all values. Default: the lines of the file in `FERRY_SEALING_KEYS_FILE`. */
  sealingKeys?: string | readonly string[] | undefined;
  /** Keeps the values above 64 KiB. They can then have up to 256 MiB. */
  store?: ValueStore | undefined;
  /** Gives this copy of the application its own queues, schedules and locks. Default: `FERRY_PREFIX`. */
  prefix?: string | undefined;
}

type Part = Pick<Request, "path" | "body" | "key" | "headline">;
type Fields = Record<string, unknown>;
/** The state of one request: its next nonce, and the values for the store if it may have some. */
type Encoding = { nonce: () => Buffer; uploads?: Map<string, Buffer>; headline?: string | undefined };

export const BODY_BYTES_MAX: number = 4 << 20;
const INLINE_BYTES_MAX = 64 << 10;
// The sizes of texts whose envelopes the nodes keep whole.
const ERROR_BYTES_MAX = 2_900;
const STEP_ERROR_BYTES_MAX = 240;
const LOG_BYTES_MAX = 6_000;

const ENVELOPE = "$ferry:value";
const VALUES = new Set(["payload", "result", "value", "progress"]);
const TEXTS = new Set(["error", "last_error", "message"]);
const NAMES = new Set(["queue", "queues", "worker", "locks", "schedule", "dead_letter_queue", "moved_from", "to"]);
// Maps whose keys users choose.
const OPAQUE = new Set(["labels", "selector", "resources", "annotations", "types"]);
const NAME_IN_PATH = /^\/v1\/(queues|schedules|workers|applications)\/|[?&](queue|worker)=/g;
// A node puts the type of a failed step before its message.
const SEALED_TEXT = /(?:\n|^(.*: )?)\$ferry:value (siv1\.\S*)$/;

const payloadKeys = new WeakMap<object, Key | undefined>();

/** A value that is in the store, or that this process cannot open. Its JSON is its envelope. */
export class Unopened {
  readonly [ENVELOPE]: string;
  readonly #envelopes: Envelopes;
  /** Each status of a watched job has the same payload. */
  #json: string | undefined;

  constructor(text: string, envelopes: Envelopes) {
    this[ENVELOPE] = text;
    this.#envelopes = envelopes;
  }

  async open(): Promise<unknown> {
    this.#json ??= await this.#envelopes.open(this[ENVELOPE]);
    return parsed(this.#json);
  }
}

/** Returns a value of a response. Rejects with `ValueUnavailable` or `ValueDamaged`. */
export function opened(value: unknown): unknown {
  return value instanceof Unopened ? value.open() : value;
}

/** Hides a digest or the key of a branch, if the leased task has a sealed payload. */
export function blinded(task: object, name: string): string {
  return payloadKeys.get(task)?.blind(name) ?? name;
}

export class Codec {
  readonly envelopes: Envelopes;
  /** Empty, or with its dot. */
  readonly prefix: string;
  readonly #lines: string[];
  readonly #keptMs: number | undefined;

  constructor({ sealingKeys, store, prefix = process.env.FERRY_PREFIX ?? "" }: CodecOptions) {
    if (typeof prefix !== "string" || !/^[\w-]{0,40}$/.test(prefix))
      throw new TypeError(`a prefix has up to 40 of the characters A-Z a-z 0-9 _ -, unlike ${JSON.stringify(prefix)}`);
    if (store && (typeof store.put !== "function" || typeof store.get !== "function" || store.keeps === undefined))
      throw new TypeError("a store needs the functions put and get, and keeps: a duration, or null for no limit");
    this.#keptMs = store?.keeps == null ? undefined : milliseconds(store.keeps, "keeps");
    this.#lines = keyLines(sealingKeys);
    this.envelopes = new Envelopes(this.#lines, store);
    this.prefix = prefix && `${prefix}.`;
  }

  /** The options for another thread, which cannot call the store. */
  get portable(): CodecOptions {
    return { sealingKeys: this.#lines, prefix: this.prefix.slice(0, -1) };
  }

  /** Returns true if a part of a request may be too large to do without the store. */
  needsStore(json: string): boolean {
    return this.envelopes.store !== undefined && Buffer.byteLength(json) > INLINE_BYTES_MAX;
  }

  /** Returns false if a request needs no `encode`. */
  affects({ path, body = "" }: Part): boolean {
    if (this.prefix || this.envelopes.key || body.includes(ENVELOPE)) return true;
    return this.needsStore(body) || (this.#keptMs !== undefined && path.startsWith("/v1/applications/"));
  }

  /** Returns equal bytes for equal requests with an idempotency key. The caller must first store the `uploads`. */
  encode({ path, body, key, headline }: Part): Part & { uploads: Map<string, Buffer> } {
    const uploads = new Map<string, Buffer>();
    const prefixed = path.replace(NAME_IN_PATH, `$&${this.prefix}`);
    const sent = {
      path: this.prefix ? prefixed.replace(/(?<=^\/v1\/workers\/)[^/?]+/, workerName) : path,
      key: key && this.prefix + key,
      uploads,
    };
    if (body === undefined) return sent;
    const document = decode(body);
    if (path.startsWith("/v1/applications/")) this.#declare(document as Fields);
    // A schedule outlasts the values of a store.
    else if (path.startsWith("/v1/schedules/")) this.#change(document, "", { nonce: noncesFor(key) });
    else this.#change(document, "", { nonce: noncesFor(key), uploads, headline });
    const json = encode(document, Infinity);
    // A node would close the connection, which leaves the outcome unknown.
    if (Buffer.byteLength(json) > BODY_BYTES_MAX) {
      const detail = `with its envelopes, the request has ${Buffer.byteLength(json)} bytes; the limit is ${BODY_BYTES_MAX}`;
      throw new RequestRejected({ status: 413, code: "body_too_large", detail });
    }
    return { ...sent, body: json };
  }

  /** Returns the document of a response. Throws only if the text is no JSON. */
  decode(text: string): unknown {
    const document = decode(text);
    if (this.prefix || text.includes(ENVELOPE)) this.#restore(document);
    return document;
  }

  #declare(body: Fields): void {
    for (const field of ["queues", "schedules"]) {
      const all = Object.entries((body[field] ?? {}) as Record<string, Fields>);
      for (const [name, settings] of all) {
        this.#change(settings, "", { nonce: noncesFor(this.prefix + name) });
        if (settings.types && this.envelopes.key && !this.#lines.includes(PLAIN)) settings.sealed = true;
      }
      body[field] &&= Object.fromEntries(all.map(([name, settings]) => [this.prefix + name, settings]));
    }
    body.values_kept_ms ??= this.#keptMs;
  }

  #change(node: unknown, parent: string, encoding: Encoding): void {
    if (Array.isArray(node)) for (const item of node) this.#change(item, parent, encoding);
    if (!isFields(node)) return;
    const key = parent === "filter" ? undefined : this.envelopes.key;
    const line = (content: Buffer): string => `${ENVELOPE} ${sealed(key as Key, encoding, content)}`;
    for (const [field, value] of Object.entries(node)) {
      if (VALUES.has(field) && !(field === "value" && isNote(node, parent))) {
        node[field] = this.#envelope(value, encoding, field !== "progress");
      } else if (field === "output" && Array.isArray(value)) {
        node[field] = value.map((chunk) => this.#envelope(chunk, encoding, false));
      } else if (field === "payload_json") {
        node[field] = encode(this.#envelope(decode(String(value)), encoding, true), Infinity);
      } else if (NAMES.has(field)) {
        node[field] = renamed(value, (name) =>
          (this.prefix && field === "worker" ? workerName : String)(this.prefix + name),
        );
      } else if (key && field === "payload_base64") {
        throw new TypeError("bytes cannot be sealed: use a string in base64");
      } else if (key && field === "log" && Array.isArray(value) && value.length > 0) {
        node[field] = [line(cut(value.join("\n"), -LOG_BYTES_MAX))];
      } else if (key && TEXTS.has(field) && value && typeof value === "string") {
        const last = line(cut(value, parent === "steps" ? STEP_ERROR_BYTES_MAX : ERROR_BYTES_MAX));
        const headline = value === "time limit exceeded" ? value : (!parent && encoding.headline) || "error";
        node[field] = field === "message" ? last : `${headline} (sealed)\n${last}`;
      } else if (!OPAQUE.has(field)) this.#change(value, field, encoding);
    }
  }

  #envelope(value: unknown, encoding: Encoding, mayStore: boolean): unknown {
    const { key } = this.envelopes;
    const json = encode(value, Infinity);
    if (mayStore && encoding.uploads && this.needsStore(json)) {
      const content = Buffer.from(json);
      const data = key?.seal(encoding.nonce(), content) ?? content;
      const name = hash("sha256", data);
      encoding.uploads.set(name, data);
      return { [ENVELOPE]: `ref1.${key?.id ?? PLAIN}.${name}.${content.length}` };
    }
    if (key) return { [ENVELOPE]: sealed(key, encoding, Buffer.from(json)) };
    return textOf(value) === undefined ? value : { [ENVELOPE]: `raw1.${json}` };
  }

  #restore(node: unknown): void {
    if (Array.isArray(node)) for (const item of node) this.#restore(item);
    if (!isFields(node)) return;
    // The cluster lists the schedules of all copies.
    if (Array.isArray(node.schedules)) node.schedules = node.schedules.filter((it) => this.#owns(it?.schedule));
    for (const field of Object.keys(node)) {
      const value = node[field];
      if (VALUES.has(field)) {
        const text = textOf(value);
        if (text !== undefined) node[field] = this.#value(text);
        else if (node.kind === "failure" || node.kind === "sleep") this.#restore(value);
        if (text && field === "payload" && node.lease) payloadKeys.set(node, this.#keyOf(text));
      } else if (TEXTS.has(field) && typeof value === "string") {
        node[field] = this.#text(value, field === "message");
      } else if (field === "log" && Array.isArray(value)) {
        node[field] = value.flatMap((it) => (it.startsWith(ENVELOPE) ? String(this.#text(it, false)).split("\n") : it));
      } else if (NAMES.has(field)) {
        node[field] = renamed(value, (name) => (this.#owns(name) ? name.slice(this.prefix.length) : name));
      } else if (!OPAQUE.has(field)) this.#restore(value);
    }
  }

  #value(text: string): unknown {
    try {
      if (!text.startsWith("ref1.")) return parsed(this.envelopes.open(text) as string);
    } catch {
      // Its reader gets the error, and the rest of the response is usable.
    }
    return new Unopened(text, this.envelopes);
  }

  /** The readable line of an error says enough, unless a replay needs its message. */
  #text(text: string, isNeeded: boolean): unknown {
    const [, type = "", envelope] = (text.includes(ENVELOPE) && SEALED_TEXT.exec(text)) || [];
    try {
      return envelope ? type + this.envelopes.open(envelope) : text;
    } catch {
      return isNeeded && text.startsWith(ENVELOPE) ? new Unopened(envelope as string, this.envelopes) : text;
    }
  }

  #keyOf(text: string): Key | undefined {
    return text.startsWith("raw1.") ? undefined : this.envelopes.keys.get(text.slice(5, 13));
  }

  #owns(name: unknown): boolean {
    return String(name).startsWith(this.prefix);
  }
}

/** Returns a source of different nonces. The cipher stays safe if a seed is used again. */
export function noncesFor(seed: string | undefined): () => Buffer {
  let next: Buffer | undefined;
  return () => {
    next ??= seed ? hash("sha256", seed, "buffer").subarray(0, NONCE_BYTES) : randomBytes(NONCE_BYTES);
    const nonce = Buffer.from(next);
    for (let at = NONCE_BYTES - 1; at >= 0; at--) if (++(next[at] as number) <= 0xff) break;
    return nonce;
  };
}

function sealed(key: Key, { nonce }: Encoding, content: Buffer): string {
  return `siv1.${key.id}.${key.seal(nonce(), content).toString("base64url")}`;
}

function parsed(json: string): unknown {
  try {
    return decode(json);
  } catch {
    throw new ValueDamaged("a value is damaged: it is not JSON");
  }
}

/** Returns the text of a value with the shape of an envelope. */
function textOf(value: unknown): string | undefined {
  const text = isFields(value) ? value[ENVELOPE] : undefined;
  return typeof text === "string" && Object.keys(value as Fields).length === 1 ? text : undefined;
}

/** Returns true if the `value` of a record is the library's own. */
function isNote({ kind = "result", name, tasks }: Fields, parent: string): boolean {
  if (parent !== "records") return tasks !== undefined;
  return kind !== "result" || name === "$ferry:order" || name === "$ferry:again";
}

function renamed(value: unknown, rename: (name: string) => string): unknown {
  if (Array.isArray(value)) return value.map((each) => renamed(each, rename));
  return typeof value === "string" ? rename(value) : value;
}

/** Returns the whole characters within the first bytes of a text, or within the last for a negative count. */
function cut(text: string, count: number): Buffer {
  const bytes = Buffer.from(text);
  let at = count < 0 ? Math.max(bytes.length + count, 0) : count;
  while ((bytes[at] ?? 0) >> 6 === 0b10) at -= Math.sign(count);
  return count < 0 ? bytes.subarray(at) : bytes.subarray(0, at);
}

function isFields(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Shortens a name that its prefix has made too long. */
function workerName(name: string): string {
  return name.length <= 80 ? name : name.slice(0, 72) + hash("sha256", name).slice(0, 8);
}
