// Finds tasks in Chromium, reads why they have failed, and retries them.
//
//   node tasks.ts CHROMIUM URL

import assert from "node:assert/strict";
import { api } from "./api.ts";
import { browser, confirmed, open, page, press, row } from "./person.ts";

const TRACEBACK = 'Traceback (most recent call last):\n  File "shop.py", line 3, in charge\nTimeoutError: bank timeout';

async function failNext(queue: string, error: string, max = 1): Promise<void> {
  const { tasks } = await api("POST", `/v1/queues/${queue}/dequeue`, { max, worker: "till-1" });
  await api("POST", "/v1/leases/settle", { settle: tasks.map(({ lease }: { lease: { id: string } }) => ({ action: "nack", lease: lease.id, error })) });
}

async function search(text: string): Promise<void> {
  await page.locator("#search").fill(text);
  await page.keyboard.press("Enter");
  await page.waitForURL((url) => url.searchParams.get("text") === text);
}

const tab = (name: string) => page.locator(".tabs").getByRole("link", { name });

await api("PUT", "/v1/queues/shop", { max_attempts: 1 });
const charge = (order: number) => ({ type: "charge", payload: { order }, labels: { tenant: "acme" } });
const { tasks } = await api("POST", "/v1/queues/shop/tasks", { tasks: Array.from({ length: 63 }, (_, order) => charge(order)) });
await failNext("shop", "card declined");
await failNext("shop", TRACEBACK, 60);

// The newest tasks come first, and each state has a tab with its count.
await open("/tasks");
assert.equal(await page.locator("tbody tr").first().getAttribute("id"), tasks.at(-1).id);
await search("queue:shop");
assert.deepEqual(await Promise.all(["all", "ready", "dead"].map((name) => tab(name).locator("b").innerText())), ["63", "2", "61"]);
await tab("dead").click();
await page.waitForURL("**state=dead");
assert.match(await row(tasks[60].id).innerText(), /charge.*\{"order":60\}.*TimeoutError: bank timeout.*dead\s+1\s+[\d.]+ m?s/s);

// The field suggests terms, and explains mistakes.
await page.locator("#search").fill("queue:shop type:ch");
await page.locator('#terms option[value="queue:shop type:charge"]').waitFor({ state: "attached" });
await search("older:soon");
assert.match(await page.locator("#mistake").innerText(), /^“older:” must/);
await search("queue:nowhere");
assert.match(await page.locator("#mistake").innerText(), /nowhere/);

await search("type:charge error:timeout");
assert.deepEqual(await Promise.all(["all", "ready", "dead"].map((name) => tab(name).locator("b").innerText())), ["60", "0", "60"]);

// All tasks that match are changed, also those of the next page, and no others.
await search("queue:shop type:charge label:tenant=acme error:timeout newer:1h");
await page.getByLabel("Select all tasks of this page").check();
await page.getByLabel("Select all that match").check();
await press("Retry", { within: page.locator("#matching") });
await press("Retry 60 tasks");
await confirmed("Retried tasks: 60");
assert.equal((await api("GET", "/v1/queues/shop")).counts.dead, 1);

// The overview leads to the latest traceback. Each attempt is a row.
await failNext("shop", TRACEBACK);
await open("/");
await page.getByRole("link", { name: "TimeoutError: bank timeout" }).click();
assert.equal(await page.locator("main pre").first().innerText(), TRACEBACK);
const attempts = await page.locator("#attempts tr", { hasText: "till-1" }).allInnerTexts();
assert.equal(attempts.length, 2);
for (const attempt of attempts) assert.match(attempt, /failed\s+TimeoutError: bank timeout\s+till-1\s+[\d.]+ m?s/);

// Two more clicks retry all dead tasks with that error, and no others.
await failNext("shop", TRACEBACK.replace("line 3", "line 9"), 4);
await page.reload();
await press("Retry 5 dead");
await press("Retry 5 tasks");
await confirmed("Retried tasks: 5");
assert.equal((await api("GET", "/v1/queues/shop")).counts.dead, 1);

// A group of failures leads to its tasks, and deletes the dead ones.
await failNext("shop", TRACEBACK, 2);
await open("/failures");
await row("bank timeout").getByRole("link", { name: "67" }).click();
await tab("dead 2").waitFor();
await open("/failures");
await press("Delete", { within: row("bank timeout") });
await page.getByRole("button", { name: "Delete 2 tasks" }).waitFor();
await failNext("shop", TRACEBACK, 3);
await press("Delete 2 tasks");
await confirmed("Deleted tasks: 2");
await press("Retry", { within: row("card declined") });
await press("Retry 1 task");
await confirmed("Retried tasks: 1");
assert.equal((await api("GET", "/v1/queues/shop")).counts.ready, 58);

// Of the three tasks that have died after the question, two are deleted one by one.
await open("/tasks?queue=shop&state=dead");
await page.locator("td input").first().check();
await press("Delete", { within: page.locator("#selected"), confirm: "Delete them" });
await confirmed("Changed tasks: 1");
await page.locator("tbody a").first().click();
await press("Delete");
await confirmed("is deleted.");
assert.equal((await api("GET", "/v1/queues/shop")).counts.dead, 1);

// A double click makes one copy.
await open(`/tasks/${tasks.at(-1).id}`);
await page.getByRole("button", { name: "Enqueue again" }).dblclick({ delay: 20 });
await confirmed("This is a copy");
assert.equal((await api("GET", "/v1/queues/shop")).counts.ready, 59);

// A schedule says when it fires, and how its runs have ended. A worker that waits for them is idle.
await api("PUT", "/v1/queues/shop-clock", { max_attempts: 1 });
const poll = api("POST", "/v1/queues/shop-clock/dequeue", { worker: "clock-1", wait_ms: 60_000 });
await open("/workers");
for (let tries = 0; !(await row("clock-1").count()) && tries < 100; tries++) await page.reload();
assert.match(await row("clock-1").innerText(), /idle.*shop-clock/s);
await api("PUT", "/v1/schedules/clock", { cron: "*/2 * * * * *", queue: "shop-clock", task: { type: "tick", payload: 1 } });
const [run] = (await poll).tasks;
await api("POST", `/v1/leases/${run.lease.id}/nack`, { error: "stopped" });
await open("/schedules");
assert.match(await row("clock").innerText(), /tick in shop-clock\s+Every 2 seconds/);
assert.equal(await row("clock").locator(".runs .dead").count(), 1);
await open("/schedules/clock");
assert.match(await row(run.id).innerText(), /dead/);
await open("/schedules");
await page.getByText("New schedule").click();
for (const [label, text] of [["Name", "clock"], ["Interval", "1h"], ["Queue", "shop"]]) await page.locator("#new").getByLabel(label).fill(text);
await press("Save");
assert.equal(await page.locator("#mistake").innerText(), "This name is taken.");
assert.equal((await api("GET", "/v1/schedules/clock")).queue, "shop-clock");
await api("DELETE", "/v1/schedules/clock");

// The search field also finds types and errors without a term.
for (const [text, query] of [["charge", "type=charge"], ["declined", "error=declined"]]) {
  await page.locator("#search").fill(text);
  await page.keyboard.press("Enter");
  await page.waitForURL(`**/tasks?${query}`);
}

// A workflow names its dead step, and continues from it.
const step = (ref: string, depends_on: string[]) => ({ ref, queue: "shop-steps", payload: 1, max_attempts: 1, depends_on });
const workflow = await api("POST", "/v1/workflows", { name: "order", wait_for_retry: true, tasks: [step("pay", []), step("ship", ["pay"])] });
await failNext("shop-steps", "no money");
await open("/workflows?state=succeeded");
assert.equal(await row(workflow.id).count(), 0);
await tab("stalled").click();
await page.getByRole("link", { name: `order ${workflow.id}` }).click();
assert.match(await page.locator("main .message.bad").innerText(), /^This step is dead: pay\..*no money/s);
await press("Retry and continue");
await confirmed("Retried steps: 1");
assert.equal((await api("GET", `/v1/tasks/${workflow.tasks[0].id}`)).state, "ready");

// Charts show an hour or a day, and the time under the pointer. Their plots are level, and clear of the labels.
await open("/queues/shop");
await page.getByRole("link", { name: "Last day" }).click();
await page.waitForURL("**?period=1d");
assert.equal(Number(await page.locator(".chart").first().getAttribute("data-length")) % 60_000, 0);
const [left, right, scale] = await Promise.all([[".plot", 0] as const, [".plot", 1] as const, [".scale", 0] as const].map(([name, index]) => page.locator(name).nth(index).boundingBox()));
assert(left && right && scale && left.y === right.y && scale.x + scale.width <= left.x);
await page.locator(".plot").first().hover();
await page.locator(".chart time", { hasText: /\d\d:\d\d/ }).waitFor();

for (const queue of ["shop", "shop-steps", "shop-clock"]) await api("DELETE", `/v1/queues/${queue}?force=true`);
await browser.close();
