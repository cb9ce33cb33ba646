// Runs a node that needs API keys behind a proxy with TLS, and takes everything away from each open page.
//
//   node access.ts CHROMIUM "" FERRY FOLDER

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { request } from "node:http";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { createInterface } from "node:readline";
import { browser } from "./person.ts";

const [, , ferry, folder] = process.argv.slice(2);
const sha256 = (secret: string) => createHash("sha256").update(secret).digest("hex");

async function start() {
  const options = ["dev", "--nodes", "1", "--http-port", "0", "--print-urls", "--data-dir", `${folder}/access`];
  const env = { ...process.env, FERRY_OPERATOR_KEY_SHA256: sha256("operator"), FERRY_API_KEY: "operator" };
  const child = spawn(ferry, options, { env, stdio: ["ignore", "pipe", "ignore"] });
  process.on("exit", () => child.kill());
  const [line] = await once(createInterface(child.stdout), "line");
  return { child, url: JSON.parse(line).urls[0] as string };
}

let node = await start();
async function api(method: string, path: string, body?: unknown) {
  const headers = { "content-type": "application/json", authorization: "Bearer operator" };
  const response = await fetch(node.url + path, { method, headers, body: JSON.stringify(body) });
  assert(response.ok, `${method} ${path}: ${await response.clone().text()}`);
  return response.status === 204 ? undefined : response.json();
}

const certificate = "req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout - -out -";
const pem = execFileSync("openssl", certificate.split(" "), { stdio: ["ignore", "pipe", "ignore"] });
let isLost = false;
const proxy = createServer({ key: pem, cert: pem }, (from, to) => {
  const fail = () => (to.headersSent ? to.destroy() : to.writeHead(502).end("Bad Gateway"));
  if (isLost) return fail();
  const options = { method: from.method, headers: { ...from.headers, "x-forwarded-proto": "https" } };
  const passed = request(node.url + from.url, options, (it) => it.pipe(to.writeHead(it.statusCode ?? 502, it.headers)));
  to.on("close", () => passed.destroy());
  from.pipe(passed).on("error", fail);
});
await once(proxy.listen(0, "127.0.0.1"), "listening");
const site = `https://localhost:${(proxy.address() as AddressInfo).port}`;

const context = await browser.newContext({ ignoreHTTPSErrors: true });
const page = await context.newPage();
page.setDefaultTimeout(120_000);
const allow = (permissions: object) => api("PUT", "/v1/api-keys/user", { secret_sha256: [sha256("user")], ...permissions });
const session = async () => (await context.cookies()).filter((it) => it.name === "ferry_session")[0];
/** Saves the wait for the next update. */
const hurry = () => page.evaluate(() => document.dispatchEvent(new Event("changed"))).catch(() => {});

async function logIn(path: string): Promise<void> {
  await page.getByLabel("API key").fill("user");
  await page.keyboard.press("Enter");
  await page.waitForURL(site + path);
}

// All names begin alike, so that a page which still shows one is easy to find.
await allow({ admin: true });
const task = { payload: "hidden", type: "hidden", key: "hidden" };
const workflow = await api("POST", "/v1/workflows", { tasks: [{ ref: "hidden", queue: "hidden", ...task }] });
await api("POST", "/v1/queues/hidden/tasks", { ...task, key: "hidden too" });
await api("PUT", "/v1/workers/hidden", { queues: ["hidden"], slots: 2, session_ms: 600_000 });
const [dead] = (await api("POST", "/v1/queues/hidden/dequeue", { max: 2, worker: "hidden", lease_ms: 3_600_000 })).tasks;
await api("POST", `/v1/leases/${dead.lease.id}/nack`, { dead: true, error: "hidden" });
await api("PUT", "/v1/schedules/hidden", { cron: "0 0 1 1 *", queue: "hidden", task });
await api("PUT", "/v1/limits/hidden", { match: { type: "hidden" }, max_concurrency: 9 });
const lists = ["", "queues", "types", "tasks", "failures", "workers", "schedules", "workflows", "limits", "cluster", "start"];
const [workers, schedules, limits, queues] = ["workers", "schedules", "limits", "queues"].map((it) => `/${it}/hidden`);
const ofQueue = [queues, `${queues}/keys`, "/types/hidden?type=hidden", `/tasks/${dead.id}`, `/workflows/${workflow.id}`];

await page.goto(site);
await page.getByLabel("API key").fill("wrong");
await page.keyboard.press("Enter");
await page.getByText("This API key is not valid.").waitFor();
for (const path of [...lists.map((it) => `/${it}`), workers, schedules, limits, ...ofQueue]) {
  assert.equal((await page.goto(site + path))?.url(), `${site}/login?next=${encodeURIComponent(path)}`);
  await logIn(path);
  const { secure, httpOnly, value } = await session();
  assert(secure && httpOnly);

  for (isLost of [true, false]) {
    await hurry();
    await page.locator("#offline").waitFor({ state: isLost ? "visible" : "hidden" });
  }

  await allow({ produce: ["other"] });
  await hurry();
  const refusal = page.getByRole("heading", { name: /^Not (permitted|found)$/ });
  await refusal.or(page.locator("main", { hasNotText: /hidden|Everything works/ })).first().waitFor();
  await allow({ admin: true });

  await api("POST", "/v1/logout", { session: value });
  await hurry();
  await page.waitForURL(`${site}/login?next=${encodeURIComponent(path)}`);
}

await page.goto(site);
await logIn("/");
for (const item of [workers, schedules, limits, queues]) {
  const tabs = await Promise.all((item === queues ? ofQueue : [item]).map(async (path) => ({ path, tab: await context.newPage() })));
  for (const { path, tab } of tabs) assert.equal((await tab.goto(site + path))?.status(), 200, path);
  await api("DELETE", `/v1${item}${item === queues ? "?force=true" : ""}`);
  for (const { tab } of tabs) {
    await tab.getByRole("heading", { name: "Not found" }).waitFor({ timeout: 120_000 });
    await tab.close();
  }
}

// A copy of the cookie is useless after a logout, even for a restarted node. Other sessions go on.
const other = await session();
await page.goto(`${site}/login`);
await logIn("/");
const copy = await session();
await page.getByRole("button", { name: "Log out" }).click();
await page.waitForURL(`${site}/login`);
node.child.kill();
await once(node.child, "exit");
node = await start();
for (const [cookie, path] of [[copy, "/login"], [other, "/queues"]] as const) {
  await context.addCookies([cookie]);
  await page.goto(`${site}/queues`);
  assert.equal(new URL(page.url()).pathname, path);
}
await browser.close();
process.exit();
