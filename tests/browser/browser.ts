// Opens hostile web pages in Chromium. They must neither read nor change anything on a node.
//
//   node browser.ts CHROMIUM URL

import assert from "node:assert/strict";
import { chromium } from "playwright-core";

const [executablePath, node] = process.argv.slice(2);

/** Runs in a web page. Returns everything that the page could read. */
async function attack(node: string): Promise<string[]> {
  const SQS = "/?Action=CreateQueue&QueueName=evil";
  const found: string[] = [];
  const body = JSON.stringify({ payload: "evil" });
  const reads = ["/v1/queues", "/v1/tasks", "/v1/cluster", "/openapi.json", "/metrics"];
  const writes = ["tasks", "dequeue", "pause", "purge"].map((it) => `/v1/queues/mail/${it}`);

  const request = async (path: string, options: RequestInit) => {
    const signal = AbortSignal.timeout(2_000);
    const response = await fetch(node + path, { signal, ...options }).catch(() => undefined);
    found.push((await response?.text().catch(() => "")) ?? "");
  };
  for (const mode of ["cors", "no-cors"] as const) {
    for (const path of reads) await request(path, { mode });
    for (const path of writes) {
      await request(path, { mode, method: "POST" });
      for (const type of ["text/plain", "application/x-www-form-urlencoded", "application/json"]) {
        await request(path, { mode, method: "POST", body, headers: { "content-type": type } });
      }
    }
  }
  await request(SQS, { mode: "no-cors" });
  await request("/", { mode: "no-cors", method: "POST", body: new URLSearchParams(SQS.slice(2)) });
  await request("/v1/queues/evil", { method: "PUT", body: "{}" });
  await request("/v1/queues/mail?force=true", { method: "DELETE" });

  const submit = (path: string, method: string, enctype: string) =>
    new Promise<void>((done) => {
      const [frame, form] = [document.createElement("iframe"), document.createElement("form")];
      const field = document.createElement("input");
      // With text/plain, the body is JSON.
      [field.name, field.value] = ['{"payload":"', '"}'];
      frame.name = form.target = `${method} ${path} ${enctype}`;
      Object.assign(form, { action: node + path, method, enctype }).append(field);
      document.body.append(frame, form);
      frame.onload = () => {
        found.push(frame.contentDocument?.body.textContent ?? "");
        done();
      };
      form.submit();
    });
  for (const path of reads) await submit(path, "GET", "");
  for (const path of writes) {
    for (const type of ["text/plain", "application/x-www-form-urlencoded", "multipart/form-data"]) {
      await submit(path, "POST", type);
    }
  }

  const load = (source: Partial<Record<"onload" | "onopen" | "onerror", unknown>>) =>
    new Promise<void>((done) => {
      const succeed = () => {
        found.push(`${source} was loaded`);
        done();
      };
      Object.assign(source, { onload: succeed, onopen: succeed, onerror: () => done() });
      if (source instanceof Element) document.body.append(source);
    });
  for (const path of reads) {
    await load(Object.assign(new Image(), { src: node + path }));
    await load(Object.assign(document.createElement("script"), { src: node + path }));
    const style = { rel: "stylesheet", href: node + path };
    await load(Object.assign(document.createElement("link"), style));
  }
  await load(new EventSource(`${node}/v1/events`));
  await load(new WebSocket(`${node.replace("http", "ws")}/v1/events`));
  for (const path of writes) navigator.sendBeacon(node + path, body);
  return found;
}

/** Attacks `target` from a page of `origin`. Returns what the page could read, and all statuses. */
async function visit(origin: string, target: string): Promise<[string[], Set<number>]> {
  const page = await browser.newPage();
  // The first response comes from the attacker, as in DNS rebinding.
  const document = { contentType: "text/html", body: "<body></body>" };
  await page.route(`${origin}/`, (route) => route.fulfill(document), { times: 1 });
  await page.goto(`${origin}/`);
  const statuses = new Set<number>();
  page.on("response", (response) => statuses.add(response.status()));
  const found = await page.evaluate(attack, target);
  const opened = page.waitForResponse(`${target}/v1/queues`);
  await page.evaluate((url) => location.assign(url), `${target}/v1/queues`);
  await opened;
  await page.close();
  return [found.filter((text) => text && !/"code":"forbidden"|<Code>AccessDenied/.test(text)), statuses];
}

async function digest(): Promise<unknown> {
  const response = await fetch(`${node}/v1/cluster/digest`);
  assert.equal(response.status, 200);
  return response.json();
}

const browser = await chromium.launch({
  executablePath,
  chromiumSandbox: process.getuid?.() !== 0,
  args: [
    "--disable-quic",
    "--host-resolver-rules=MAP evil.example 127.0.0.1",
    // Recent versions block many of the requests, but other browsers send them.
    "--disable-features=LocalNetworkAccessChecks",
  ],
});
const rebound = `http://evil.example:${new URL(node).port}`;
const before = await digest();
for (const [origin, target] of [
  ["http://127.0.0.1:1", node],
  ["http://evil.example", node],
  [rebound, rebound],
]) {
  const [found, statuses] = await visit(origin, target);
  assert.deepEqual(found, [], origin);
  assert.deepEqual(statuses, new Set([403]), origin);
  assert.deepEqual(await digest(), before, origin);
}

// An attack from a page of the node itself succeeds, which proves that the attacks work.
const [found] = await visit(node, node);
assert(found.some((text) => text.includes('"openapi"')));
assert.notDeepEqual(await digest(), before);
await browser.close();
