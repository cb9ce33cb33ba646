// Handles incidents in Chromium while tasks keep failing. No page may mislead, or act on more than it said.
//
//   node incident.ts CHROMIUM URL [FOLDER]

import assert from "node:assert/strict";
import { api } from "./api.ts";
import { browser, confirmed, open, page, press, row } from "./person.ts";

const [, , , node, folder] = process.argv;
const picture = async (name: string) => folder && page.screenshot({ path: `${folder}/${name}.png`, fullPage: true });
const counts = async (queue: string) => (await api("GET", `/v1/queues/${queue}`)).counts;
const many = (count: number, task: (n: number) => object) => ({ tasks: Array.from({ length: count }, (_, n) => task(n)) });

async function settle(queue: string, fields: object, max = 100): Promise<void> {
  const { tasks } = await api("POST", `/v1/queues/${queue}/dequeue`, { max });
  await api("POST", "/v1/leases/settle", { settle: tasks.map(({ lease }: { lease: { id: string } }) => ({ lease: lease.id, ...fields })) });
}

async function kill(queue: string, error: string, keys: string[]): Promise<void> {
  await api("POST", `/v1/queues/${queue}/tasks`, { tasks: keys.map((key) => ({ payload: { name: "Zoë" }, key, priority: 9 })) });
  for (const _ of keys) await settle(queue, { action: "nack", dead: true, error, report: { log: [error] } }, 1);
}

// Another failure overtakes the row under the pointer.
await kill("bills", "no tax rate", ["acme", "acme", "globex"]);
await kill("bills", "bank is down", ["initech"]);
await open("/failures?queue=bills");
const button = row("no tax rate").getByRole("button", { name: "Delete" });
await button.hover();
const place = await button.boundingBox();
await kill("bills", "bank is down", Array(6).fill("initech"));
await page.locator("#held").waitFor();
assert.deepEqual(await button.boundingBox(), place);
assert.match(await row("bank is down").innerText(), /\s7\s/, "a held table still shows current numbers");
await picture("incident-held");
await page.mouse.down();
await page.mouse.up();
await page.getByRole("heading", { name: "Delete 3 tasks?" }).waitFor();
assert.equal(await page.locator("tbody .error", { hasText: "no tax rate" }).count(), 3);
await picture("incident-confirm");

// One of the counted tasks is retried and another one dies. The number alone would not keep that one out.
const [first] = (await api("GET", "/v1/tasks?queue=bills&state=dead")).tasks;
await api("POST", `/v1/tasks/${first.id}/retry`, {});
await settle("bills", { action: "ack" });
await kill("bills", "no tax rate", ["acme"]);
await press("Delete 3 tasks");
await confirmed("Deleted tasks: 2. No longer as they were counted: 1.");
assert.equal((await counts("bills")).dead, 8);

// From a failure to its customer, a pause, and a repair.
await page.getByRole("button", { name: "Dead" }).click();
await page.getByRole("button", { name: "Dead" }).click();
assert.match(await page.locator("tbody tr").first().innerText(), /no tax rate/);
await row("bank is down").getByRole("link", { name: "By key" }).click();
await press("Pause", { within: row("initech") });
await confirmed("The key initech is paused.");
await picture("incident-keys");
await row("initech").getByRole("link", { name: "7" }).click();
await page.getByText("Repair all tasks of this search").click();
await page.locator("#repairs").getByLabel("Attempts").fill("9");
await picture("incident-repairs");
await press("Change them");
await page.getByText("Attempts: 9").waitFor();
await press("Change 7 tasks");
await confirmed("Changed tasks: 7");
await open("/queues/bills");
await page.locator("#paused", { hasText: "initech" }).getByRole("link").click();
await press("Resume", { within: row("initech") });
await confirmed("The key initech has been resumed.");

// Pasted JSON and a period find the succeeded task, which runs again as a copy.
await open(`/tasks?queue=bills&state=succeeded&payload=${encodeURIComponent('"name": "Zoë"')}`);
await row(first.id).waitFor();
await open("/tasks?queue=bills&state=succeeded");
await page.getByText("Choose a period", { exact: true }).click();
await page.getByLabel("In their state since").fill("2020-01-01T00:00");
await press("Show");
await page.getByText("Repair all tasks of this search").click();
await press("Copy them");
await press("Copy 1 task");
await confirmed("Copied tasks: 1");

// Dead letters return to their queue.
await api("PUT", "/v1/queues/parked", {});
await api("PUT", "/v1/queues/parcels", { dead_letter_queue: "parked" });
await kill("parcels", "no address", ["a", "b"]);
await open("/tasks?queue=parked");
await page.locator("tbody a").first().click();
await press("Enqueue again");
await confirmed("This is a copy");
assert.equal((await counts("parcels")).ready, 1);
await open("/");
await page.getByText("2 tasks wait in this dead-letter queue.").first().waitFor();
await open("/failures?queue=parcels");
await page.getByRole("link", { name: "Keys of its dead letters" }).click();
await page.getByRole("heading", { name: "Keys of parked" }).waitFor();
for (const [path, label] of [
  ["/queues/parked", "Move them back"],
  ["/tasks?state=ready&error=no+address", "Move them back"],
  ["/failures?queue=parcels", "Move back"],
]) {
  await open(path);
  await press(label);
  await page.getByRole("button", { name: "Move 2 tasks" }).waitFor();
}
await press("Move 2 tasks");
await confirmed("Moved tasks: 2");
assert.equal((await counts("parcels")).ready, 3);

// A change of more than a page covers all tasks.
for (let batch = 0; batch < 25; batch++) await api("POST", "/v1/queues/flood/tasks", many(1_000, (n) => ({ payload: n })));
await open("/queues/flood");
await page.getByRole("button", { name: "Delete tasks" }).click();
await page.getByLabel("State").selectOption("ready");
await page.getByRole("button", { name: "Continue" }).click();
await page.getByRole("button", { name: "Delete 25,000 tasks" }).waitFor();
await api("POST", "/v1/queues/flood/tasks", { payload: "late" });
await press("Delete 25,000 tasks");
await confirmed("Deleted tasks: 25,000");

// A search ends only when it has reached the oldest task.
for (let batch = 0; batch < 25; batch++) await api("POST", "/v1/queues/hay/tasks", many(1_000, (n) => ({ payload: batch + n ? n : "needle" })));
await open("/tasks?queue=hay&payload=needle");
while (await page.getByRole("heading", { name: "The search has not finished" }).count()) await page.goto(await page.locator("[rel=next]").evaluate((it: HTMLAnchorElement) => it.href));
assert.equal(await row("needle").count(), 1);

// A form enqueues, and an emptied setting gets its default.
await api("PATCH", "/v1/queues/flood", { fair: true, lease_ms: 5_000, retry: { initial_ms: 7 } });
await open("/queues/flood");
for (const label of ["Keys take turns", "First retry after"]) await page.getByLabel(label).fill("");
await press("Save");
await confirmed("The settings have been changed.");
const { settings } = await api("GET", "/v1/queues/flood");
assert.deepEqual([settings.fair, settings.retry.initial_ms, settings.lease_ms], [false, 1_000, 5_000]);
await page.getByText("Enqueue a task").click();
await page.getByLabel("Payload, as JSON").fill('{"n": 1}');
await page.locator("#enqueue").getByLabel("Type").fill("by hand");
await press("Enqueue");
await confirmed("The task has been enqueued.");
assert.equal((await counts("flood")).ready, 2);

// Open pages notice that their item is gone, or that the node is.
await api("DELETE", "/v1/queues/flood?force=true");
await page.getByRole("heading", { name: "Not found" }).waitFor();
await open("/no/such/page");
await page.getByRole("heading", { name: "Not found" }).waitFor();
await open("/queues/bills");
await page.route(`${node}/queues/bills`, (route) => route.abort());
await page.locator("#offline a").first().waitFor();
assert.equal((await page.locator("#offline").boundingBox())?.y, 0);
assert.equal(await page.locator('#offline a[href$="/queues/bills"]').count(), 2);
await picture("incident-lost");
await page.unrouteAll();
await page.locator("#offline").waitFor({ state: "hidden" });

// A banner and a table appear above the field in which the user types.
await api("PUT", "/v1/queues/calm", {});
await open("/queues/calm");
const field = page.getByLabel("Time to live");
await field.fill("3h");
await field.hover();
const top = async () => (await field.boundingBox())?.y ?? Number.NaN;
const before = await top();
await kill("calm", "a storm", ["a"]);
await api("POST", "/v1/queues/calm/keys/pause", { key: "a" });
await page.locator("#paused").waitFor();
assert(Math.abs((await top()) - before) < 2);
assert.equal(await field.inputValue(), "3h");
await api("POST", "/v1/queues/calm/keys/resume", { key: "a" });

// The dead task of a workflow is beyond the tasks that its page shows.
const steps = many(250, (n) => ({ ref: `s${n}`, queue: n === 240 ? "far" : "near", payload: n }));
const workflow = await api("POST", "/v1/workflows", steps);
await settle("far", { action: "nack", dead: true, error: "out of sight" });
await open(`/workflows/${workflow.id}`);
assert.match(await page.locator("main .message.bad").innerText(), /This step is dead: s240\..*out of sight/s);

// The retry of a grandchild also retries the job that has died of it.
const leases = [];
const { id: job } = await api("POST", "/v1/queues/family/tasks", { payload: 0 });
for (const depth of [1, 2, 3]) {
  const [{ lease }] = (await api("POST", "/v1/queues/family/dequeue", { lease_ms: 600_000 })).tasks;
  leases.unshift(lease.id);
  if (depth < 3) await api("POST", `/v1/leases/${lease.id}/children`, { name: "call", queue: "family", tasks: [{ payload: depth }] });
}
for (const lease of leases) await api("POST", `/v1/leases/${lease}/nack`, { dead: true, error: "broken" });
await open(`/tasks/${job}`);
await page.locator("#children a").last().click();
await page.locator("#ancestor", { hasText: job }).waitFor();
await press("Retry");
await confirmed("is tried again.");
assert.equal((await api("GET", `/v1/tasks/${job}`)).state, "ready");

// Of many waiting children, only a late one has a failing child.
await api("POST", "/v1/queues/wide/tasks", { payload: 0 });
const take = async (max: number) => (await api("POST", "/v1/queues/wide/dequeue", { max, lease_ms: 600_000 })).tasks;
const [root] = await take(1);
await api("POST", `/v1/leases/${root.lease.id}/children`, { name: "all", queue: "wide", ...many(40, (n) => ({ payload: n })) });
await api("POST", `/v1/leases/${(await take(40))[30].lease.id}/children`, { name: "one", queue: "wide", tasks: [{ payload: 1 }] });
await settle("wide", { action: "nack", delay_ms: 600_000, error: "deep down" });
await open(`/tasks/${root.id}`);
assert.match(await page.locator("#children tbody tr").nth(1).innerText(), /retrying.*deep down/s);

// A reload shows all of a long output again.
const lines = Array.from({ length: 1_500 }, (_, n) => `${n} ${"x".repeat(80)}\n`);
for (let first = 0; first < lines.length; first += 100)
  await api("POST", `/v1/leases/${root.lease.id}/extend`, { report: { output: lines.slice(first, first + 100), output_offset: first } });
const output = async () => page.locator("#output pre", { hasText: "1499 x" }).textContent();
assert.equal(await output(), lines.join(""));
await api("POST", `/v1/leases/${root.lease.id}/ack`, {});
await page.reload();
assert.equal(await output(), lines.join(""));

// A schedule shows its firings on its own clock.
await api("PUT", "/v1/schedules/tokyo", { cron: "30 9 * * *", timezone: "Asia/Tokyo", queue: "bills", task: { payload: 1 } });
await open("/schedules/tokyo");
assert.equal(await page.getByText("09:30:00 +09:00").count(), 5);

await api("DELETE", "/v1/schedules/tokyo");
for (const queue of ["bills", "calm", "hay", "parcels", "parked", "far", "near", "family", "wide"]) await api("DELETE", `/v1/queues/${queue}?force=true`);
await browser.close();
