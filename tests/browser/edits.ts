// Checks in Chromium that forms change only what was edited, and show mistakes beside their fields.
//
//   node edits.ts CHROMIUM URL

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { api } from "./api.ts";
import { browser, confirmed, open, page, press, row } from "./person.ts";

const node = process.argv[3];
/** Parsing would change the numbers and the order, and a form would change the line breaks. */
const PAYLOAD = '{"z": 25000000000000000001,\r\n\t"price":1.10,\n"a": [1e400, "it\'s $HOME \\u00e9 </textarea>"]}';

/** Returns the JSON of an object whose payloads are `PAYLOAD`. */
const withPayload = (body: object) => JSON.stringify(body).replaceAll('"PAYLOAD"', () => PAYLOAD);

async function send(method: string, path: string, body: object): Promise<{ id: string }> {
  const response = await fetch(node + path, { method, headers: { "content-type": "application/json" }, body: withPayload(body) });
  assert(response.ok, await response.clone().text());
  return response.json();
}

/** Returns an item, and fails unless it has exactly this payload. */
async function stored(path: string, payload = PAYLOAD) {
  const text = await (await fetch(node + path)).text();
  assert(text.includes(`"payload":${payload}`), `${path}: ${text}`);
  return JSON.parse(text);
}

const shownTask = () => `/v1${new URL(page.url()).pathname}`;

// Copies have all options of the API.
const first = await api("POST", "/v1/queues/edits-first/tasks", { payload: 1 });
const options = {
  priority: 7, run_at: new Date(Date.now() + 3_600_000).toISOString(), max_attempts: 1, max_lost_leases: 2,
  lease_ms: 3_000, time_limit_ms: 4_000, ttl_ms: 5_000_000, type: " two\nlines ", key: "k", locks: ["disk"],
  retry: { initial_ms: 10, multiplier: 1.5, max_ms: 100, jitter: 0.2 }, labels: { payload: "a" },
  unique: { key: "u", until: 1 }, depends_on: [first.id], on_dependency_failure: "run",
  resources: { gpu: 1 }, selector: { zone: "a" }, on_failure: true, on_cancel: true, undo: true, unique_ends: "death",
  without: ["retry"], keeps_queue: true,
};
const fields = Object.keys((await api("GET", "/openapi.json")).components.schemas.NewTask.properties);
assert.deepEqual(fields.sort(), [...Object.keys(options), "payload", "payload_base64", "delay_ms", "declared"].sort());
const optionsOf = (task: Record<string, unknown>) => Object.fromEntries(Object.keys(options).map((name) => [name, task[name]]));

const { id } = await send("POST", "/v1/queues/edits/tasks", { payload: "PAYLOAD", ...options });
await open(`/tasks/${id}`);
assert.match(await page.locator("#payload pre").innerText(), /"z": 25000000000000000001,\s+"price": 1\.10,\s+"a": \[\s+1e400/);
await page.getByRole("link", { name: "Copy as curl" }).click();
await page.getByRole("link", { name: "Copied" }).and(page.locator("[data-keep]")).waitFor();
const command = await page.evaluate(() => navigator.clipboard.readText());
const curled = JSON.parse(execFileSync("sh", { input: command, encoding: "utf8", stdio: "pipe" }));
assert.deepEqual(optionsOf(await stored(`/v1/tasks/${curled.id}`)), options);
await press("Enqueue again");
await confirmed(`This is a copy of ${id}.`);
assert.deepEqual(optionsOf(await stored(shownTask())), options);

for (const task of [{ payload_base64: "AP8=" }, { payload: '"'.repeat(500_000) }]) {
  await open(`/tasks/${(await api("POST", "/v1/queues/edits-first/tasks", task)).id}`);
  await press("Enqueue again");
  await confirmed("This is a copy");
  const copy = await api("GET", shownTask());
  assert(copy.payload === task.payload && copy.payload_base64 === task.payload_base64);
  await api("DELETE", shownTask());
}

// A mistake stands beside its field. The other fields keep what was typed, and the payload its bytes.
await open(`/tasks/${id}`);
await page.getByText("Change this task").click();
await page.getByLabel("Priority").fill("2");
await page.getByLabel("Run in").fill("soon");
await press("Save");
assert.match(await page.locator(".field", { hasText: "Run in" }).getByRole("alert").innerText(), /^“Run in” must/);
assert.equal(await page.getByLabel("Run in").inputValue(), "soon");
await page.waitForURL(`${node}/tasks/${id}`);
await page.getByLabel("Run in").fill("");
await press("Save");
await confirmed(`${id} has been changed.`);
assert.deepEqual(optionsOf(await stored(`/v1/tasks/${id}`)), { ...options, priority: 2 });
await page.getByText("Change this task").click();
await page.getByLabel("Payload, as JSON").fill("[1.10,\n1e400]");
await press("Save");
await page.locator("#payload pre", { hasText: /^\[/ }).waitFor();
await stored(`/v1/tasks/${id}`, "[1.10,\n1e400]");

// The API finds this mistake. Meanwhile, somebody else changes a setting that the user has not edited.
await open("/queues/edits");
await page.getByLabel("Keep results for").fill("4000d");
await press("Save");
const mistake = page.locator(".field", { hasText: "Keep results for" }).getByRole("alert");
assert.match(await mistake.innerText(), /^“Keep results for” must be from 0s to .*, not 4000d/);
await api("PATCH", "/v1/queues/edits", { max_attempts: 3 });
await page.getByLabel("Keep results for").fill("2d");
await press("Save");
await confirmed("The settings have been changed.");
const { settings } = await api("GET", "/v1/queues/edits");
assert.deepEqual([settings.result_retention_ms, settings.max_attempts], [172_800_000, 3]);

// A schedule.
const task = { payload: "PAYLOAD", type: options.type, locks: ["disk"] };
await send("PUT", "/v1/schedules/edits", { cron: "0 3 1 1 *", queue: "edits", task, overlap: "skip", jitter_ms: 5 });
await open("/schedules/edits");
await press("Pause");
await confirmed("edits is paused.");
await page.getByLabel("Cron").fill("0 25 * * *");
await press("Save");
assert.match(await page.locator(".field", { hasText: "Cron" }).getByRole("alert").innerText(), /^“Cron” /);
await page.getByLabel("Cron").fill("0 4 1 1 *");
await press("Save");
await confirmed("The schedule has been saved.");
const { cron, paused, overlap, jitter_ms, task: kept } = await stored("/v1/schedules/edits");
assert.deepEqual([cron, paused, overlap, jitter_ms, kept.type, kept.locks], ["0 4 1 1 *", true, "skip", 5, task.type, task.locks]);
await open("/schedules/edits");
await press("Run now");
await confirmed("The task of edits was enqueued.");
const run = await stored(shownTask());
assert.equal(run.type, task.type);
await open("/schedules/edits");
await row(run.id).waitFor();
await press("Run now");
await page.getByText(`the task ${run.id} is ready, and its schedule skips overlaps`).waitFor();
await api("DELETE", "/v1/schedules/edits");

// A limit.
await api("PUT", "/v1/limits/edits", { match: { key: options.type }, rate: { per_second: 1 / 3_600, burst: 2 } });
await open("/limits/edits");
await page.getByLabel("Leased tasks, at most").fill("3");
await press("Save");
await confirmed("The limit has been saved.");
const limit = await api("GET", "/v1/limits/edits");
assert.deepEqual([limit.match.key, limit.rate, limit.max_concurrency], [options.type, { per_second: 1 / 3_600, burst: 2 }, 3]);
await api("DELETE", "/v1/limits/edits");

for (const queue of ["edits", "edits-first"]) await api("DELETE", `/v1/queues/${queue}?force=true`);
await browser.close();
