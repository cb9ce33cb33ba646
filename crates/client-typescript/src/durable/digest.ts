/** The digests by which children and branches are found again. All libraries compute them alike. */

import { createHash } from "node:crypto";
import { decode, encode } from "../transport/json.js";

export function digestOf(json: string, prefix = ""): string {
  return createHash("sha256")
    .update(prefix)
    .update(sorted(decode(json)))
    .digest("hex")
    .slice(0, 12);
}

function sorted(value: unknown): string {
  if (typeof value !== "object" || value === null) return encode(value, Infinity);
  if (Array.isArray(value)) return `[${value.map(sorted)}]`;
  const fields = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
  return `{${fields.map(([name, item]) => `${JSON.stringify(name)}:${sorted(item)}`)}}`;
}
