/**
 * Encodes and decodes JSON, so that a value arrives equal or is refused.
 *
 * Other languages send numbers that a `number` cannot hold. They are decoded as `bigint` or `LongNumber`. So that a
 * large `number` stays one, it is encoded with an exponent.
 */

import { types } from "node:util";

/** The limit of an input and of a result. */
export const VALUE_BYTES_MAX: number = 1 << 20;
export const STORED_BYTES_MAX: number = 256 << 20;
// A search in a longer text can overflow the stack.
const SEARCH_LENGTH_MAX = 5 << 20;

const LONG_NUMBER = /(?:^|[\s:,[])-?\d(?:[\d.]{15}|[\d.]*[eE][+-]?\d{3})/;
const STRING_OR_LONG_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d(?:[\d.]{15}|[\d.]*[eE])[\d.eE+-]*/g;
// Matches all that needs an escape, and surrogates.
const NEEDS_CARE = /[^ !#-[\]-\ud7ff]/;

/** The keys that lead to a part of a value. */
export type Path = readonly (string | number)[];

/** A part of a value that JSON changes. */
export interface Change {
  readonly path: Path;
  readonly value: unknown;
  /** Missing if JSON leaves the part out. */
  readonly json: string | undefined;
  /** The message that refuses it. */
  readonly refusal: string;
}

/** A number that fits neither `number` nor `bigint`. It keeps its digits, and refuses arithmetic. */
class LongNumber {
  constructor(readonly digits: string) {}

  toString(): string {
    return this.digits;
  }

  toJSON(): string {
    return this.digits;
  }

  valueOf(): never {
    throw new RangeError("JavaScript cannot hold this number exactly; read its digits with String()");
  }
}

/** Returns the JSON of a value, or throws if it would not arrive equal. `changes` collects what a schema could undo. */
export function encode(value: unknown, bytesMax: number = VALUE_BYTES_MAX, changes?: Change[]): string {
  return limited(new Encoder(changes).any(value) ?? "null", bytesMax);
}

/** Like `encode`, but `undefined` in an array becomes null, as functions without results leave it in `Promise.all`. */
export function encodeResult(result: unknown, bytesMax: number): string {
  return limited(new Encoder(undefined, true).any(result) ?? "null", bytesMax);
}

export function limited(json: string, bytesMax: number = VALUE_BYTES_MAX): string {
  const bytes = Buffer.byteLength(json);
  if (bytes > bytesMax) throw new RangeError(`it has ${bytes} bytes as JSON, and the limit is ${bytesMax}`);
  return json;
}

export function decode(text: string): unknown {
  // A reviver is several times slower than the search.
  const fits =
    !LONG_NUMBER.test(text) ||
    (text.length < SEARCH_LENGTH_MAX && text.match(STRING_OR_LONG_NUMBER)?.every(isHeld) !== false);
  return JSON.parse(text, fits ? undefined : revived);
}

/** Adds a field whose value is JSON already to the JSON of an object. */
export function withField(object: string, name: string, json: string): string {
  return `${object.slice(0, -1)}${object === "{}" ? "" : ","}"${name}":${json}}`;
}

/** Returns true for an array or an object without a class, also from another realm, as in Jest. */
export function isPlain(value: unknown): value is Record<string, unknown> {
  if (typeof value !== "object" || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  if (Array.isArray(value)) return Array.isArray(prototype);
  return prototype === Object.prototype || prototype === null || Object.getPrototypeOf(prototype) === null;
}

class Encoder {
  readonly #path: (string | number)[] = [];
  readonly #parents: object[] = [];

  constructor(
    readonly changes: Change[] | undefined,
    readonly allowsUndefined: boolean = false,
  ) {}

  any(value: unknown): string | undefined {
    switch (typeof value) {
      case "string":
        return this.#string(value);
      case "boolean":
        return String(value);
      case "number":
        if (!Number.isFinite(value)) this.#refuse("NaN or Infinity", "use null or a string");
        return Math.abs(value) > Number.MAX_SAFE_INTEGER ? value.toExponential() : String(value);
      case "bigint":
        if (!Number.isSafeInteger(Number(value))) return String(value);
        return this.#changed(value, "a bigint below 2^53", "convert it with Number() or String()", () => String(value));
      case "object":
        return value === null ? "null" : this.#object(value);
      case "undefined":
        return this.allowsUndefined ? undefined : this.#changed(value, "undefined", "use null");
      default:
        return this.#changed(value, `a ${typeof value}`, "leave it out");
    }
  }

  #string(text: string): string {
    if (!NEEDS_CARE.test(text)) return `"${text}"`;
    if (!text.isWellFormed()) this.#refuse("half of a surrogate pair", "repair the string with toWellFormed()");
    return JSON.stringify(text);
  }

  #object(value: object & { toJSON?: unknown }): string | undefined {
    if (isPlain(value) && typeof value.toJSON !== "function") {
      if (!hasHiddenKeys(value)) return this.#items(value);
      return this.#changed(value, "a symbol as a key, or a field of an array,", "copy the other entries", () =>
        this.#items(value),
      );
    }
    if (value instanceof LongNumber) return value.digits;
    if (ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value)) this.#refuse("bytes", "use a string in base64");
    if (types.isPromise(value)) this.#refuse("a Promise", "await it");
    const { toJSON } = value;
    const subject = `an instance of ${value.constructor?.name || Reflect.get(value, Symbol.toStringTag) || "a class"}`;
    const remedy = `convert it ${toJSON ? "with toJSON()" : "to a plain object, an array or a string"}`;
    // Their content is not in their fields.
    if (Error.isError(value) || (Symbol.toStringTag in value && !toJSON)) this.#refuse(subject, remedy);
    return this.#changed(value, subject, remedy, () =>
      typeof toJSON === "function" ? new Encoder([]).any(toJSON.call(value)) : this.#items(value),
    );
  }

  #items(value: object): string {
    if (this.#parents.includes(value)) this.#refuse("a circular reference", "use an id in its place");
    this.#parents.push(value);
    let json = "";
    if (Array.isArray(value)) {
      for (let at = 0; at < value.length; at++) json += `${at ? "," : ""}${this.#item(at, value[at]) ?? "null"}`;
    } else {
      for (const key of Object.keys(value)) {
        const field = (value as Record<string, unknown>)[key];
        const item = field === undefined ? undefined : this.#item(key, field);
        if (item !== undefined) json += `${json && ","}${this.#string(key)}:${item}`;
      }
    }
    this.#parents.pop();
    return Array.isArray(value) ? `[${json}]` : `{${json}}`;
  }

  #item(key: string | number, value: unknown): string | undefined {
    this.#path.push(key);
    const json = this.any(value);
    this.#path.pop();
    return json;
  }

  #changed(value: unknown, subject: string, remedy: string, write?: () => string | undefined): string | undefined {
    if (!this.changes) this.#refuse(subject, remedy);
    const json = write?.();
    this.changes.push({ path: [...this.#path], value, json, refusal: this.#refusal(subject, remedy) });
    return json;
  }

  #refuse(subject: string, remedy: string): never {
    throw new TypeError(this.#refusal(subject, remedy));
  }

  #refusal(subject: string, remedy: string): string {
    const place = this.#path.length > 0 ? ` at ${JSON.stringify(this.#path.join(".")).slice(1, -1)}` : "";
    return `${subject}${place} cannot travel as JSON; ${remedy}`;
  }
}

/** Returns true if JSON would skip a property. */
function hasHiddenKeys(value: object): boolean {
  if (Array.isArray(value) && Object.values(value).length > value.length) return true;
  return Object.getOwnPropertySymbols(value).some((key) => Object.prototype.propertyIsEnumerable.call(value, key));
}

/** Returns true for a string, and for a number whose digits a `number` reproduces. */
function isHeld(token: string): boolean {
  if (token.startsWith('"')) return true;
  const number = Number(token);
  if (isInteger(token)) return Number.isSafeInteger(number);
  if (String(number) === token) return true;
  const digits = digitsOf(token);
  // Languages print the fewest digits that identify a float, or else a fixed number of them.
  const forms = [number.toExponential(), number.toPrecision(Math.min(digits.length || 1, 100))];
  return forms.some((form) => digitsOf(form) === digits);
}

function digitsOf(number: string): string {
  return /[1-9](\d*[1-9])?/.exec(number.replace(/\.|e.*/gi, ""))?.[0] ?? "";
}

function isInteger(token: string): boolean {
  return !/[.eE]/.test(token);
}

function revived(_key: string, value: unknown, { source = "" }: { source?: string } = {}): unknown {
  if (typeof value !== "number" || isHeld(source)) return value;
  return isInteger(source) ? BigInt(source) : new LongNumber(source);
}
