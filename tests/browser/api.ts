// Sends requests to the HTTP API of the node in the second argument of the program.

import assert from "node:assert/strict";

export async function api(method: string, path: string, body?: unknown): Promise<any> {
  const headers = { "content-type": "application/json" };
  const response = await fetch(process.argv[3] + path, { method, headers, body: JSON.stringify(body) });
  assert(response.ok, `${method} ${path}: ${await response.clone().text()}`);
  return response.status === 204 ? undefined : response.json();
}
