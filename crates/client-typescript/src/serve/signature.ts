/** Verifies requests as Standard Webhooks defines it. */

import { createHmac, createSecretKey, type KeyObject, timingSafeEqual } from "node:crypto";

const PREFIX = "whsec_";
const SECRET = /^whsec_[A-Za-z\d+/]{32,}={0,2}$/;
const TOLERANCE_MINUTES = 5;

/** A request that runs no task. */
export class Refusal {
  constructor(
    readonly status: number,
    readonly reason: string,
  ) {}
}

/** Returns the keys in one or several texts, each with a secret per line. */
export function keysOf(secret: unknown): KeyObject[] {
  const lines = [secret].flat().flatMap((text) => String(text).trim().split(/\s+/));
  if (lines.length === 0 || !lines.every((line) => SECRET.test(line)))
    throw new TypeError(`serve needs a secret from ferry push --new-secret: ${PREFIX} and at least 24 bytes in base64`);
  return lines.map((line) => createSecretKey(line.slice(PREFIX.length), "base64"));
}

/** Returns the body if it is signed with one of the keys, or throws a `Refusal`. */
export async function verified(
  keys: readonly KeyObject[],
  header: (name: string) => unknown,
  read: () => Promise<Buffer>,
): Promise<Buffer> {
  const [id, timestamp, signatures] = ["webhook-id", "webhook-timestamp", "webhook-signature"].map(header);
  if (!id || !timestamp || !signatures)
    throw new Refusal(401, "the request has no signature: give ferry push a --secret-file");
  if (!(Math.abs(Date.now() / 1000 - Number(timestamp)) <= TOLERANCE_MINUTES * 60))
    throw new Refusal(
      401,
      `the time of the signature is off by more than ${TOLERANCE_MINUTES} minutes: check the clocks`,
    );
  const body = await read();
  const given = String(signatures)
    .split(" ")
    .map((each) => Buffer.from(each));
  for (const key of keys) {
    const wanted = Buffer.from(
      `v1,${createHmac("sha256", key).update(`${id}.${timestamp}.`).update(body).digest("base64")}`,
    );
    if (given.some((each) => each.length === wanted.length && timingSafeEqual(each, wanted))) return body;
  }
  throw new Refusal(401, "the signature does not match: ferry push and serve need the same secret");
}
