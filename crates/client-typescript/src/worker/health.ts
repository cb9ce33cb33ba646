/** Answers the probes of a supervisor. It shares the event loop of the worker, so it hangs with it. */

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { inspect } from "node:util";

export interface Address {
  host: string;
  port: number;
}

export function addressOf(text: string): Address {
  const [, host, port] = /^\[?(.+?)\]?:(\d{1,5})$/.exec(text) ?? [];
  if (!host || Number(port) > 65_535) throw new TypeError(`health must be like "0.0.0.0:8080", not ${inspect(text)}`);
  return { host, port: Number(port) };
}

/** Serves `/livez` and `/readyz` until the signal is aborted. Returns the port. */
export async function serveHealth(address: Address, isReady: () => boolean, signal: AbortSignal): Promise<number> {
  const server = createServer(({ url = "" }, response) => {
    const status = { "/livez": 200, "/readyz": isReady() ? 200 : 503 }[url.replace(/\?.*/, "")];
    response.writeHead(status ?? 404, { connection: "close" }).end();
  });
  signal.addEventListener("abort", () => server.close().closeAllConnections());
  await once(server.listen(address), "listening");
  return (server.address() as AddressInfo).port;
}
