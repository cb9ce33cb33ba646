/**
 * Random values that a copy of this process does not repeat. The generators of `node:crypto` keep their state in
 * the process, so all processes that are restored from one snapshot would continue alike.
 */

import { randomBytes } from "node:crypto";
import { closeSync, openSync, readSync } from "node:fs";

// Deno would ask its user for permission to read the device.
const HAS_DEVICE = process.platform !== "win32" && !process.versions.deno;

/** Returns random bytes from the kernel, or from Node.js if the process may not read the device. */
export function freshBytes(count: number): Buffer {
  return (HAS_DEVICE && readDevice(count)) || randomBytes(count);
}

/** Returns a UUID of version 4. */
export function freshUuid(): string {
  const bytes = freshBytes(16);
  bytes[6] = (bytes.readUInt8(6) & 0x0f) | 0x40;
  bytes[8] = (bytes.readUInt8(8) & 0x3f) | 0x80;
  return bytes.toString("hex").replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}

function readDevice(count: number): Buffer | undefined {
  const bytes = Buffer.allocUnsafe(count);
  try {
    // A descriptor that stayed open would not survive a startup snapshot.
    const device = openSync("/dev/urandom", "r");
    try {
      return readSync(device, bytes, 0, count, null) === count ? bytes : undefined;
    } finally {
      closeSync(device);
    }
  } catch {
    return undefined;
  }
}
