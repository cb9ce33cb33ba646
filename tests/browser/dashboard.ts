// Opens all pages of the dashboard in Chromium. All names and payloads contain markup and scripts,
// which must not have any effect.
//
//   node dashboard.ts CHROMIUM URL [FOLDER]
//
// FOLDER receives a screenshot of each page.

import assert from "node:assert/strict";
import axe from "axe-core";
import { chromium, type Page } from "playwright-core";
import { api } from "./api.ts";

const [executablePath, node, folder] = process.argv.slice(2);
const HOSTILE = `<script>alert(1)</script><img src=x onerror=alert(2)>"'>{{ 7 * 7 }}`;

/** Creates tasks in all states, a workflow, a schedule and a limit. Returns the pages to visit. */
async function prepare(): Promise<string[]> {
  const task = { payload: { text: HOSTILE }, type: HOSTILE, key: HOSTILE, labels: { name: HOSTILE } };
  await api("PUT", "/v1/queues/images", { max_attempts: 1 });
  const tasks = Array.from({ length: 8 }, () => ({ ...task, key: undefined }));
  await api("POST", "/v1/queues/images/tasks", { tasks });
  const dequeue = { max: 4, worker: "resize-1", lease_ms: 600_000 };
  const { tasks: leased } = await api("POST", "/v1/queues/images/dequeue", dequeue);
  const [failed, succeeded, reporting] = leased;
  await api("POST", `/v1/leases/${failed.lease.id}/nack`, { error: HOSTILE });
  await api("POST", `/v1/leases/${succeeded.lease.id}/ack`, { result: HOSTILE });
  const report = { progress: { done: HOSTILE }, log: [HOSTILE], output: [HOSTILE], output_offset: 0, steps: [{ name: `${HOSTILE}2`, error: HOSTILE }] };
  await api("POST", `/v1/leases/${reporting.lease.id}/extend`, { report });
  const value = { signals: [HOSTILE], ms: 60_000, type: HOSTILE, message: HOSTILE };
  const records = ["result", "failure", "sleep", "wait"].map((kind, occurrence) => ({ kind, name: HOSTILE, occurrence, value }));
  await api("POST", `/v1/leases/${reporting.lease.id}/extend`, { records });
  await api("POST", `/v1/leases/${reporting.lease.id}/children`, { name: HOSTILE, queue: "build", tasks: [{ payload: 1 }] });
  await api("POST", `/v1/tasks/${reporting.id}/signals`, { name: HOSTILE, value });
  const held = { ...task, locks: [HOSTILE] };
  await api("POST", "/v1/queues/letters/tasks", { tasks: [held, held, { ...task, delay_ms: 3_600_000 }] });
  await api("POST", "/v1/queues/letters/dequeue", { worker: "post-1", lease_ms: 600_000 });
  const step = (ref: string, depends_on: string[]) => ({ ref, queue: "build", payload: 1, depends_on });
  const steps = [step("fetch", []), step("compile", ["fetch"]), step("test", ["compile"]), step("lint", ["fetch"])];
  const workflow = await api("POST", "/v1/workflows", { tasks: [...steps, step("ship", ["test", "lint"])] });
  await api("PUT", "/v1/schedules/nightly", { cron: "0 3 * * *", queue: "report", task });
  await api("PUT", "/v1/limits/thumbnails", { match: { type: HOSTILE }, max_concurrency: 8 });
  return [
    "/", "/queues", "/queues/images", "/queues/letters", "/tasks", "/tasks?state=dead", "/tasks?state=leased",
    `/tasks/${failed.id}`, `/tasks/${succeeded.id}`, `/tasks/${reporting.id}`, "/failures", "/workers",
    "/workers/resize-1", "/schedules", "/workflows", `/workflows/${workflow.id}`, "/limits", "/cluster",
    "/queues/letters/keys", "/start", "/login", "/tasks/t999999", "/schedules/nightly", "/limits/thumbnails", "/?step=1m",
    "/types?period=30d", `/types/images?type=${encodeURIComponent(HOSTILE)}`, `/tasks/${reporting.id}/step?number=0`,
    `/tasks?text=${encodeURIComponent(HOSTILE)}`, `/tasks?text=older:${encodeURIComponent(HOSTILE)}`,
  ];
}

/** Fails if the page has run a script, broken its policy or violates a rule of accessibility. */
async function check(page: Page, path: string): Promise<void> {
  await page.evaluate(axe.source);
  const tags = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa"];
  const run = (tags: string[]) => (globalThis as any).axe.run({ runOnly: { type: "tag", values: tags } });
  const { violations } = (await page.evaluate(run, tags)) as axe.AxeResults;
  const found = violations.map((it) => `${it.id}: ${it.nodes.map((node) => node.html.slice(0, 200)).join(" ")}`);
  assert.deepEqual(found, [], path);
  assert.equal(await page.locator("main script, main img[src=x]").count(), 0, path);
}

const browser = await chromium.launch({ executablePath, chromiumSandbox: process.getuid?.() !== 0 });
const pages = await prepare();
const looks = [
  { name: "light", colorScheme: "light", viewport: { width: 1280, height: 860 } },
  { name: "dark", colorScheme: "dark", viewport: { width: 1280, height: 860 } },
  { name: "narrow", colorScheme: "light", viewport: { width: 390, height: 844 } },
] as const;
for (const { name, ...options } of looks) {
  const page = await browser.newPage(options);
  const errors: string[] = [];
  page.on("dialog", (dialog) => errors.push(`dialog: ${dialog.message()}`));
  page.on("pageerror", (error) => errors.push(String(error)));
  page.on("console", (message) => {
    // Pages about missing items have the status 404.
    if (message.type() === "error" && !message.text().includes("404")) errors.push(message.text());
  });
  for (const path of pages) {
    const response = await page.goto(node + path);
    const bytes = (await response!.body()).length;
    assert(bytes < 100_000, `${path} has ${bytes} bytes`);
    if (folder) {
      const file = path.replaceAll(/[^a-z0-9]+/g, "-").replace(/^-|-$/g, "").slice(0, 40) || "overview";
      await page.screenshot({ path: `${folder}/${file}-${name}.png`, fullPage: true });
    }
    await check(page, path);
    assert.deepEqual(errors, [], path);
    const width = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
    assert(width <= 0, `${path} is ${width} pixels too wide`);
    const scrolls = (tables: Element[]) => tables.some((table) => table.scrollWidth > table.clientWidth);
    assert(!(await page.locator(".table").evaluateAll(scrolls)), `a table of ${path} is too wide (${name})`);
  }
  await page.close();
}

await browser.close();
