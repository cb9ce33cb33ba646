/**
 * Encodes and decodes JSON without changing values silently.
 *
 * Other languages send integers that a `number` cannot hold. They are decoded as `bigint`. So that a large `number`
 * stays one, it is encoded with an exponent.
 */

import { randomUUID } from "node:crypto";
import { types } from "node:util";

/** The limit of an input and of a result. */
export const VALUE_BYTES_MAX: number = 1 << 20;

// Begins a string that stands for a number, because Node.js 20 cannot read or write the digits directly.
const MARK = randomUUID();
const MARKED = new RegExp(`"${MARK}([^"]*)"`, "g");
const LONG_NUMBER = /(?:^|[\s:,[-])\d{16}/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Returns the JSON of a user's value, or throws an error that says why it has none. */
export function encode(value: unknown, bytesMax: number = VALUE_BYTES_MAX): string {
  const marked: string | undefined = JSON.stringify(value, checked);
  if (marked === undefined) throw new TypeError(`a value of type ${typeof value} has no JSON form`);
  const text = marked.includes(MARK) ? marked.replace(MARKED, "$1") : marked;
  const bytes = Buffer.byteLength(text);
  if (bytes > bytesMax) throw new RangeError(`it has ${bytes} bytes as JSON, and the limit is ${bytesMax}`);
  return text;
}

export function decode(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (!LONG_NUMBER.test(text)) return value;
  const marked = text.replace(STRING_OR_NUMBER, (token) => (isUnsafeInteger(token) ? `"${MARK}${token}"` : token));
  return marked.length === text.length ? value : JSON.parse(marked, revived);
}

/** Adds a field whose value is JSON already to the JSON of an object. */
export function withField(object: string, name: string, json: string): string {
  return `${object.slice(0, -1)}${object === "{}" ? "" : ","}"${name}":${json}}`;
}

function checked(this: Record<string, unknown>, key: string, value: unknown): unknown {
  if (!key.isWellFormed() || (typeof value === "string" && !value.isWellFormed())) {
    throw new TypeError("a string contains half of a surrogate pair; repair it with toWellFormed()");
  }
  if (typeof value === "bigint") return MARK + value;
  if (typeof value === "number") {
    if (!Number.isFinite(value)) throw new TypeError(`${value} has no JSON form`);
    if (Math.abs(value) > Number.MAX_SAFE_INTEGER) return MARK + value.toExponential();
  } else if (typeof value === "object") {
    // This is the value before its `toJSON`.
    return checkedObject(this[key], value);
  }
  return value;
}

function checkedObject(original: unknown, value: object | null): unknown {
  if (value === null) {
    if (types.isDate(original)) throw new TypeError("an invalid Date has no JSON form");
  } else if (ArrayBuffer.isView(original) || types.isAnyArrayBuffer(original)) {
    throw new TypeError("bytes have no JSON form; use a string in base64, or an array");
  } else if (value instanceof Error || types.isNativeError(value)) {
    // Results of `Promise.allSettled` contain errors, whose fields JSON would leave out.
    return { name: value.name, message: value.message };
  } else if (Symbol.toStringTag in value) {
    if (types.isPromise(value)) throw new TypeError("a Promise has no JSON form; await it");
    if (types.isMap(value) || types.isSet(value))
      throw new TypeError(`a ${value[Symbol.toStringTag]} has no JSON form; use an object or an array`);
  }
  return value;
}

function isUnsafeInteger(token: string): boolean {
  return /^-?\d{16,}$/.test(token) && !Number.isSafeInteger(Number(token));
}

function revived(_key: string, value: unknown): unknown {
  return typeof value === "string" && value.startsWith(MARK) ? BigInt(value.slice(MARK.length)) : value;
}
