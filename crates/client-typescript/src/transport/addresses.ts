/**
 * The addresses of the nodes' names.
 *
 * Node.js asks the system for them in the thread pool of libuv, which jobs can fill. So a worker keeps the last
 * addresses, and a connection uses them if its own lookup is late or fails.
 */

import dns, { type LookupAddress } from "node:dns";
import { isIP, type LookupFunction } from "node:net";
import { clearInterval, setInterval } from "node:timers";
import { urlToHttpOptions } from "node:url";
import { within } from "../time.js";
import { untraced } from "./untraced.js";

// A small part of the shortest session.
const PATIENCE_MS = 200;
const REFRESH_MS = 30_000;
// As `net.connect` has them.
const HINTS = process.platform === "win32" ? 0 : dns.ADDRCONFIG;

export interface Found {
  name: string;
  addresses: LookupAddress[];
}

interface Lookup {
  found: Promise<LookupAddress[]>;
  isInTime: Promise<boolean>;
}

const kept = new Map<string, LookupAddress[]>();
// One for each name, so that they do not pile up in a full pool.
const lookups = new Map<string, Lookup>();

/** Keeps the addresses of a name for this thread. Each later lookup replaces them. */
export function keep({ name, addresses }: Found): void {
  kept.set(name, addresses);
}

/**
 * Keeps the addresses of all nodes until the signal is aborted, also of those without a connection. Returns once the
 * first lookups have ended or are late.
 */
export async function keepFresh(urls: string[], signal: AbortSignal, onFound: (found: Found) => void): Promise<void> {
  if (signal.aborted) return;
  const hosts = urls.filter((url) => URL.canParse(url)).map((url) => urlToHttpOptions(new URL(url)).hostname ?? "");
  const names = hosts.filter((host) => host && !isIP(host));
  const refresh = async (name: string): Promise<void> => {
    const found = { name, addresses: await lookUp(name).found };
    keep(found);
    onFound(found);
  };
  const refreshAll = (): Promise<unknown> => untraced(() => Promise.allSettled(names.map(refresh)));
  const timer = setInterval(refreshAll, REFRESH_MS).unref();
  signal.addEventListener("abort", () => clearInterval(timer));
  await within(PATIENCE_MS, refreshAll());
}

/** Begins each connection with the next address of a name, because a frozen node accepts connections. */
export function lookupInTurns(): LookupFunction {
  let turn = 0;
  return (name, options, done) =>
    void addressesOf(name).then(
      (found) => {
        if (!options.all) return done(null, found[0]?.address ?? "", found[0]?.family);
        const sorted = [...found].sort((one, other) => (one.address < other.address ? -1 : 1));
        done(null, [...sorted.splice(turn++ % sorted.length), ...sorted]);
      },
      (error) => done(error, []),
    );
}

async function addressesOf(name: string): Promise<LookupAddress[]> {
  const { found, isInTime } = lookUp(name);
  await isInTime;
  return kept.get(name) ?? found;
}

/** Starts a lookup, or joins the one that is running. */
function lookUp(name: string): Lookup {
  const running = lookups.get(name);
  if (running) return running;
  const found = new Promise<LookupAddress[]>((resolve, reject) =>
    dns.lookup(name, { all: true, hints: HINTS }, (error, addresses) => {
      if (error) return reject(error);
      if (kept.has(name)) keep({ name, addresses });
      resolve(addresses);
    }),
  ).finally(() => lookups.delete(name));
  const lookup = { found, isInTime: within(PATIENCE_MS, Promise.allSettled([found])) };
  lookups.set(name, lookup);
  return lookup;
}
