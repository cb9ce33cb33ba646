/** Runs a function for each item, in branches whose steps have names of their own. */

import { inspect } from "node:util";
import { RunFailed } from "../errors.js";
import { checkInteger } from "../tasks/checks.js";
import type { MapOptions } from "../tasks/context.js";
import { checkNames } from "../tasks/options.js";
import { blinded } from "../transport/codec.js";
import { encode } from "../transport/json.js";
import { digestOf } from "./digest.js";
import type { Pass } from "./pass.js";
import { current, type Fork, invalidName, isName, Scope } from "./scope.js";
import { Watched } from "./step.js";

// A longer key is replaced by its digest, so that the names of steps have room.
const KEY_BYTES_MAX = 64;

export function map<Item>(
  pass: Pass,
  outer: Scope,
  name: string,
  items: Iterable<Item>,
  work: (item: Item, scope: Scope) => unknown,
  options: MapOptions<Item> = {},
): Promise<unknown[]> {
  checkNames(options, ["key", "limit"]);
  const { key = (item: Item): unknown => item, limit = Infinity } = options;
  checkInteger("limit", limit, 1, Infinity);
  if (!isName(name)) throw new TypeError(invalidName(name));
  const all = [...items];
  const keys = distinct(all.map((item) => textOf(name, key(item)))).map((it) => blinded(pass.attempt.task, it));
  const prefix = `${numbered(outer.prefix + name, outer.usesOf("map", outer.prefix + name).count++)}/`;
  const fork: Fork = { outer, prefix, hasEnded: false, isAwaited: () => promise.isAwaited };
  outer.maps.push(prefix);
  const branches = all.map((item, at) => {
    const scope = new Scope(fork, keys[at]);
    return { scope, work: () => work(item, scope) };
  });
  const promise: Watched<unknown[]> = new Watched((resolve) => resolve(join(pass, fork, branches, limit)));
  promise.onAwait = pass.scheduler.notice;
  promise.markHandled();
  return promise;
}

/** Runs all branches to their ends, and then throws the error of the first that has failed. */
async function join(
  pass: Pass,
  fork: Fork,
  branches: { scope: Scope; work: () => unknown }[],
  limit: number,
): Promise<unknown[]> {
  const results: unknown[] = [];
  const failed: unknown[] = [];
  const left = branches.entries();
  const serve = async (): Promise<void> => {
    for (const [at, { scope, work }] of left) {
      pass.scopes.add(scope);
      try {
        results[at] = await current.run({ ...current.getStore(), scope }, work);
      } catch (error) {
        failed[at] = error;
        pass.branchErrors.add(error);
      }
      if (!(at in failed) || !(failed[at] instanceof RunFailed || pass.isRetryable(failed[at])))
        pass.ledger.endBranch(scope);
      pass.scopes.delete(scope);
      pass.scheduler.notice();
    }
  };
  await Promise.all(branches.slice(0, limit).map(serve));
  fork.hasEnded = true;
  fork.outer.pass(`map ${fork.prefix}`, pass.scheduler.turn);
  const errors = Object.values(failed);
  if (errors.length === 0) return results;
  for (const error of errors) pass.branchErrors.delete(error);
  throw errors[0];
}

function textOf(name: string, key: unknown): string {
  if (typeof key === "string" || typeof key === "bigint" || Number.isInteger(key)) {
    const text = String(key).replace(/[%/]/g, encodeURIComponent);
    if (isName(`/${text}`) && Buffer.byteLength(text) <= KEY_BYTES_MAX) return text;
  }
  try {
    // The item stays in this process, so its JSON only has to identify it.
    return digestOf(encode(key, Infinity, []));
  } catch (cause) {
    throw new TypeError(`an item of map ${inspect(name)} has no JSON form; add the option key`, { cause });
  }
}

function distinct(keys: string[]): string[] {
  const counts = new Map<string, number>();
  return keys.map((key) => {
    let count = counts.get(key) ?? 0;
    // An item may look like the repeat of another.
    while (counts.has(numbered(key, count))) count += 1;
    counts.set(numbered(key, count), 1).set(key, count + 1);
    return numbered(key, count);
  });
}

function numbered(text: string, repeat: number): string {
  return repeat > 0 ? `${text}#${repeat}` : text;
}
