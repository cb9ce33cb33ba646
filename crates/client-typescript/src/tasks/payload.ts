/**
 * Converts between inputs and payloads, in the format that all of Ferry's clients share.
 *
 * A payload is the input itself, or a call: `{"args": [...], "kwargs": {...}}`. In a workflow, a call can also have
 * the position of an earlier step in `input`, or several in `inputs`. Their results become its first argument.
 */

import { type Change, decode, encode, limited } from "../transport/json.js";
import type { Api } from "../transport/openapi.js";

export interface Call {
  args: unknown[];
  kwargs: Record<string, unknown>;
  input?: number;
  inputs?: number[];
}

const CALL_FIELDS = ["args", "kwargs", "retry", "input", "inputs"];
const MAY_BE_CALL = /^\{"(args|kwargs|retry|inputs?)":/;

/** Returns the JSON of the payload for an input. With `spread`, its items or fields are separate arguments. */
export function payloadOf(input: unknown, spread: boolean, bytesMax: number, changes?: Change[]): string {
  if (input === undefined) return callWith(bytesMax, "[]");
  const json = encode(input, bytesMax, changes);
  if (spread && json.startsWith("[")) return callWith(bytesMax, json);
  if (spread && json.startsWith("{")) return callWith(bytesMax, "[]", json);
  return MAY_BE_CALL.test(json) && hasCallFields(decode(json)) ? callWith(bytesMax, `[${json}]`) : json;
}

/** Returns the JSON of a call from that of its arguments. */
export function callWith(bytesMax: number, args: string, kwargs = "{}"): string {
  return limited(`{"args":${args},"kwargs":${kwargs}}`, bytesMax);
}

/** Returns the call in a task. Any other payload is its only argument. */
export function callOf(task: Pick<Api["TaskDocument"], "payload" | "payload_base64" | "workflow" | "failed">): Call {
  const { payload } = task;
  if (task.payload_base64 != null) return { args: [Buffer.from(task.payload_base64, "base64")], kwargs: {} };
  if (hasCallFields(payload)) {
    const { args = [], kwargs = {}, input, inputs } = payload;
    const hasSource = input !== undefined || inputs !== undefined;
    const isStep = (task.workflow ?? task.failed) != null && (typeof input === "number" || Array.isArray(inputs));
    if (Array.isArray(args) && isObject(kwargs) && hasSource === isStep) return { ...payload, args, kwargs };
  }
  return { args: [payload], kwargs: {} };
}

/** Returns the input for a call: its only argument, or else an array. Named arguments count as one object. */
export function inputOf({ args, kwargs }: Call): unknown {
  const all = Object.keys(kwargs).length > 0 ? [...args, kwargs] : args;
  return all.length > 1 ? all : all[0];
}

/** Copies a decoded input. Unlike `structuredClone`, this keeps a `Buffer` one. */
export function copyOf(input: unknown): unknown {
  if (Buffer.isBuffer(input)) return Buffer.from(input);
  if (Array.isArray(input)) return input.map(copyOf);
  if (!isObject(input) || Object.getPrototypeOf(input) !== Object.prototype) return input;
  return Object.fromEntries(Object.entries(input).map(([name, value]) => [name, copyOf(value)]));
}

function hasCallFields(value: unknown): value is Record<string, unknown> {
  return (
    isObject(value) &&
    ("args" in value || "kwargs" in value) &&
    Object.keys(value).every((name) => CALL_FIELDS.includes(name))
  );
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** The cluster names the key, except in a capture and during an upgrade. */
export function jobKeyOf(task: Pick<Api["TaskDocument"], "id" | "job_key" | "enqueued_at">): string {
  return task.job_key ?? `${task.id}:${Date.parse(task.enqueued_at)}`;
}
