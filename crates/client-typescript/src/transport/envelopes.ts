/** Seals, stores and opens single values. `docs/internals/envelopes.md` has the format. */

import { createCipheriv, createDecipheriv, createHmac, hash, hkdfSync } from "node:crypto";
import { ValueDamaged, ValueUnavailable } from "../errors.js";
import type { Duration } from "../time.js";
import { readText } from "./credentials.js";

/** Keeps the values above 64 KiB. An error of either function counts as an outage. */
export interface ValueStore {
  /** The time after which the store drops a value, or null if it never does. */
  readonly keeps: Duration | null;
  /** Stores bytes. The same name always has the same bytes. */
  put(name: string, bytes: Uint8Array): unknown;
  /** Returns nothing only if the store certainly lacks the name. */
  get(name: string): Uint8Array | null | undefined | PromiseLike<Uint8Array | null | undefined>;
}

export const NONCE_BYTES = 12;
/** The time after which a worker offers the store a value of finished work again. A decline would repeat that work. */
export const STORE_PAUSE_MS = 2_000;
export const PLAIN = "plain";
const TAG_BYTES = 16;
const CIPHER = "aes-256-gcm-siv" as "aes-256-gcm";
const KEYS_FILE = "FERRY_SEALING_KEYS_FILE";

/** The keys that one line of the list stands for. */
export class Key {
  readonly id: string;
  readonly #cipher: Buffer;
  readonly #naming: Buffer;
  readonly #header: Buffer;

  constructor(line: string) {
    const derived = Buffer.from(hkdfSync("sha256", Buffer.from(line, "base64"), "", "ferry sealing 1", 68));
    this.id = derived.toString("hex", 64);
    this.#cipher = derived.subarray(0, 32);
    this.#naming = derived.subarray(32, 64);
    this.#header = Buffer.from(`siv1.${this.id}`);
  }

  /** Returns the nonce, the ciphertext and the tag. */
  seal(nonce: Buffer, content: Buffer): Buffer {
    const cipher = createCipheriv(CIPHER, this.#cipher, nonce).setAAD(this.#header);
    return Buffer.concat([nonce, cipher.update(content), cipher.final(), cipher.getAuthTag()]);
  }

  open(data: Buffer): string {
    try {
      const cipher = createDecipheriv(CIPHER, this.#cipher, data.subarray(0, NONCE_BYTES));
      cipher.setAuthTag(data.subarray(NONCE_BYTES).subarray(-TAG_BYTES)).setAAD(this.#header);
      const content = cipher.update(data.subarray(NONCE_BYTES, -TAG_BYTES));
      cipher.final();
      return content.toString();
    } catch {
      throw new ValueDamaged(`a value that the key ${this.id} has sealed is damaged`);
    }
  }

  /** Returns a digest from which nobody without the key can guess the name. */
  blind(name: string): string {
    return createHmac("sha256", this.#naming).update(name).digest("hex").slice(0, 12);
  }
}

/** Returns the given keys, or else those in the file of the environment. No error shows a key. */
export function keyLines(given: string | readonly string[] | undefined): string[] {
  const file = process.env[KEYS_FILE];
  if (given == null && !file) return [PLAIN];
  const source = given == null ? `the file in ${KEYS_FILE}` : "sealingKeys";
  let text: string;
  try {
    text = [given ?? readText(file as string, source)].flat().map(String).join("\n");
  } catch (error) {
    // The variable may have a key in place of a path.
    throw new Error(`cannot read ${source}: ${(error as { cause?: { code: string } }).cause?.code ?? "not UTF-8"}`);
  }
  const lines = text.match(/\S+/g);
  if (!lines) throw new TypeError(`${source} contains no sealing key`);
  const wrong = lines.findIndex((line) => line !== PLAIN && !/^[\w+/-]{43}=?$/.test(line)) + 1;
  if (wrong)
    throw new TypeError(`key ${wrong} of ${source} is not 32 bytes in base64: create one with openssl rand -base64 32`);
  return lines;
}

/** The keys and the store of an application. */
export class Envelopes {
  readonly keys: ReadonlyMap<string, Key>;
  /** The key that seals. */
  readonly key: Key | undefined;

  constructor(
    lines: readonly string[],
    readonly store: ValueStore | undefined,
  ) {
    const keys = lines.map((line) => (line === PLAIN ? undefined : new Key(line)));
    this.keys = new Map(keys.flatMap((key) => (key ? [[key.id, key]] : [])));
    this.key = keys[0];
  }

  /** Returns the content of an envelope, or a promise if the store has it. */
  open(text: string): string | Promise<string> {
    if (text.startsWith("raw1.")) return text.slice(5);
    const [form, id = "", data = "", rest] = text.split(".");
    if (form !== "siv1" && form !== "ref1")
      throw new ValueUnavailable(`a value has the form ${JSON.stringify(form?.slice(0, 8))}: upgrade this library`);
    if (form === "ref1" && id === PLAIN) return this.#get(data).then(String);
    const key = this.keys.get(id);
    if (!key) throw new ValueUnavailable(`a value needs the key ${id.slice(0, 8)}: add it to ${KEYS_FILE}`);
    if (form === "ref1") return this.#get(data).then((bytes) => key.open(bytes));
    // Node.js would skip other characters.
    return key.open(Buffer.from(rest === undefined && !/[^\w-]/.test(data) ? data : "", "base64url"));
  }

  /** Stores some values, by their names. */
  async put(uploads: ReadonlyMap<string, Buffer>): Promise<void> {
    try {
      await Promise.all(Array.from(uploads, async ([name, bytes]) => this.store?.put(name, bytes)));
    } catch (cause) {
      const error = new ValueUnavailable(`the store has not taken a value: ${cause}`, { cause });
      process.emitWarning(error.message);
      throw error;
    }
  }

  async #get(name: string): Promise<Buffer> {
    if (!/^[0-9a-f]{64}$/.test(name)) throw new ValueDamaged("the name of a stored value is damaged");
    if (!this.store) throw new ValueUnavailable("a value is in a store: give the application its store");
    let data: Buffer | undefined;
    try {
      const bytes = await this.store.get(name);
      if (bytes != null) data = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    } catch (cause) {
      throw new ValueUnavailable(`the store has not returned ${name}: ${cause}`, { cause });
    }
    if (data && hash("sha256", data) === name) return data;
    throw new ValueDamaged(`the value ${name} is ${data ? "damaged in" : "missing from"} the store`);
  }
}
