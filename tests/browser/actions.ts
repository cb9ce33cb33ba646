// Uses the dashboard like a person, in Chromium: every button of every page, while other clients
// enqueue and complete tasks. Then kills the leader while a page is open on another node.
//
//   node actions.ts CHROMIUM URL FERRY DATA
//
// FERRY is the executable that runs the cluster, and DATA its folder.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { api } from "./api.ts";
import { browser, confirmed, open, page, press, row } from "./person.ts";

const [, node, ferry, data] = process.argv.slice(2);

async function enqueue(queue: string, task: object): Promise<string> {
  return (await api("POST", `/v1/queues/${queue}/tasks`, task)).id;
}

async function state(task: string): Promise<string> {
  return (await api("GET", `/v1/tasks/${task}`)).state;
}

// The first task, from the page for new users.
await open("/start");
await enqueue("hello", { payload: "world" });
const { tasks: [hello] } = await api("POST", "/v1/queues/hello/dequeue", {});
await api("POST", `/v1/leases/${hello.lease.id}/ack`, {});
await page.locator("li", { hasText: "It has succeeded" }).locator(".ok").waitFor();

const load = ["bench", "mixed", "--server", node, "--rate", "300", "--concurrency", "4", "--seconds", "600"];
const others = spawn(ferry, load, { stdio: "ignore" });
process.on("exit", () => others.kill());

// A queue.
await api("PUT", "/v1/queues/mail", { max_attempts: 1 });
await open("/queues/mail");
await press("Pause");
await confirmed("The queue mail is paused.");
assert.equal((await api("GET", "/v1/queues/mail")).paused, true);
await press("Resume");
await confirmed("The queue mail has been resumed.");
await page.getByLabel("Attempts").fill("7");
await page.getByLabel("Lease", { exact: true }).fill("1.5m");
await press("Save");
await confirmed("The settings have been changed.");
const { settings } = await api("GET", "/v1/queues/mail");
assert.deepEqual([settings.max_attempts, settings.lease_ms], [7, 90_000]);

// Many tasks. The first step counts them and changes nothing.
for (let count = 0; count < 3; count++) await enqueue("mail", { payload: 1, max_attempts: 1, type: "bulk" });
const { tasks: leased } = await api("POST", "/v1/queues/mail/dequeue", { max: 3 });
for (const { lease } of leased) await api("POST", `/v1/leases/${lease.id}/nack`, { error: "no such mailbox" });
await open("/tasks?queue=mail&state=dead");
await page.getByLabel(`Select ${leased[0].id}`).check();
await page.getByLabel("Select all that match").check();
await press("Retry", { within: page.locator("#matching") });
assert.equal(await page.locator("h1").innerText(), "Retry 3 tasks?");
assert.equal((await api("GET", "/v1/queues/mail")).counts.dead, 3);
await press("Retry 3 tasks");
await confirmed("Retried tasks: 3");
assert.equal((await api("GET", "/v1/queues/mail")).counts.dead, 0);

// Selected tasks. One of them has ended in the meantime.
await open("/tasks?queue=mail&state=ready");
for (const { id } of leased.slice(0, 2)) await page.getByLabel(`Select ${id}`).check();
await api("DELETE", `/v1/tasks/${leased[0].id}`);
await press("Cancel", { within: page.locator("#selected"), confirm: "Cancel them" });
await confirmed("Changed tasks: 1. Not changed: 1.");
assert.deepEqual(await Promise.all(leased.map(({ id }: any) => state(id))), ["cancelled", "cancelled", "ready"]);

// A queue is emptied in two steps as well.
await open("/queues/mail");
await page.getByRole("button", { name: "Delete tasks" }).click();
await page.getByLabel("State").selectOption("ready");
await page.getByRole("button", { name: "Continue" }).click();
await press("Delete 1 task");
await confirmed("Deleted tasks: 1");

// A single task.
const later = await enqueue("mail", { payload: { to: "ada" }, delay_ms: 3_600_000 });
await open(`/tasks/${later}`);
await page.getByText("Change this task").click();
await page.getByRole("textbox", { name: "Payload" }).fill('{"to": "grace"}');
await page.getByLabel("Priority").fill("9");
await press("Save");
await confirmed(`${later} has been changed.`);
const changed = await api("GET", `/v1/tasks/${later}`);
assert.deepEqual([changed.payload, changed.priority, changed.state], [{ to: "grace" }, 9, "scheduled"]);
await press("Run now");
await confirmed(`${later} is ready.`);
await press("Cancel task");
await confirmed(`${later} is cancelled.`);
assert.equal(await state(later), "cancelled");
await press("Enqueue again");
await confirmed(`This is a copy of ${later}.`);
const copy = page.url().split("/").at(-1)!;
assert.deepEqual((await api("GET", `/v1/tasks/${copy}`)).payload, { to: "grace" });

// A worker, and a task that it does not finish.
await api("PUT", "/v1/workers/post-1", { queues: ["none"], slots: 1, session_ms: 600_000 });
await open("/workers");
await press("Drain", { within: row("post-1") });
await confirmed("post-1 gets no new tasks.");
await press("Resume", { within: row("post-1") });
await confirmed("post-1 gets tasks again.");
await api("DELETE", "/v1/workers/post-1");
await api("POST", "/v1/queues/mail/dequeue", { worker: "post-2", lease_ms: 600_000 });
await page.getByRole("link", { name: "post-2" }).click();
await row(copy).waitFor();
await press("Take back", { within: row(copy) });
await confirmed(`${copy} has returned to its queue.`);
await api("DELETE", `/v1/tasks/${copy}`);

// A schedule.
await open("/schedules");
const fields = page.locator("#new");
if (!(await fields.getByLabel("Name").isVisible())) await page.getByText("New schedule").click();
await fields.getByLabel("Name").fill("closing");
await fields.getByLabel("Cron").fill("0 3 * * *");
await fields.getByLabel("Queue").fill("report");
await fields.getByLabel("Payload").fill('{"day": 1}');
await press("Save", { within: fields });
await confirmed("The schedule has been saved.");
await press("Pause", { within: row("closing") });
await confirmed("closing is paused.");
await press("Resume", { within: row("closing") });
await confirmed("closing has been resumed.");
await page.getByRole("link", { name: "closing" }).click();
await page.locator("#settings").getByLabel("Time zone").fill("Europe/Berlin");
await press("Save");
await confirmed("The schedule has been saved.");
const schedule = await api("GET", "/v1/schedules/closing");
assert.deepEqual([schedule.timezone, schedule.task.payload, schedule.paused], ["Europe/Berlin", { day: 1 }, false]);
await press("Run now", { within: row("closing") });
await confirmed("The task of closing was enqueued.");
await open("/schedules/closing");
await press("Delete");
await confirmed("The schedule closing is deleted.");

// A limit.
await open("/limits");
await page.getByText("New limit").click();
await page.locator("#new").getByLabel("Name").fill("smtp");
await page.locator("#new").getByLabel("Queue").fill("mail");
await page.locator("#new").getByLabel("Rate, at most").fill("0.5");
await press("Save", { within: page.locator("#new") });
await confirmed("The limit has been saved.");
await page.getByRole("link", { name: "smtp" }).click();
await page.locator("#settings").getByLabel("Leased tasks, at most").fill("3");
await press("Save");
await confirmed("The limit has been saved.");
const limit = await api("GET", "/v1/limits/smtp");
assert.deepEqual([limit.match, limit.max_concurrency, limit.rate.per_second], [{ queue: "mail" }, 3, 0.5]);
await open("/limits/smtp");
await press("Delete");
await confirmed("The limit smtp is deleted.");

// A workflow.
const steps = [{ ref: "a", queue: "build", payload: 1 }, { ref: "b", queue: "build", payload: 2, depends_on: ["a"] }];
const workflow = await api("POST", "/v1/workflows", { tasks: steps });
await open(`/workflows/${workflow.id}`);
await press("Cancel workflow");
await confirmed(`${workflow.id} is cancelled.`);

// The search field finds ids, names and payloads.
await page.waitForLoadState();
for (const [text, path] of [[later, `/tasks/${later}`], ["mail", "/queues/mail"], ["grace", "/tasks?text=grace"]]) {
  await page.keyboard.press("/");
  await page.keyboard.type(text);
  await page.keyboard.press("Enter");
  await page.waitForURL(node + path);
}
await row(later).waitFor();

// An open page follows changes by itself, and keeps what the user is typing.
await open("/queues/mail");
await page.getByLabel("Attempts").fill("12");
const dead = page.locator(".figures li", { hasText: "dead" }).locator("b");
const failing = await enqueue("mail", { payload: 1, max_attempts: 1, priority: 9 });
const attempt = await api("POST", "/v1/queues/mail/dequeue", {});
assert.equal(attempt.tasks[0].id, failing);
await api("POST", `/v1/leases/${attempt.tasks[0].lease.id}/nack`, { error: "broken" });
await dead.filter({ hasText: "1" }).waitFor();
await page.getByRole("heading", { name: "Failures" }).waitFor();
assert.equal(await page.getByLabel("Attempts").inputValue(), "12");
assert.equal(await page.getByRole("heading", { name: "Settings" }).count(), 1);
await open(`/tasks/${failing}`);
await press("Retry");
await confirmed(`${failing} is tried again.`);

// A new leader, first by request and then because the old one is killed.
await open("/cluster");
const follower = page.locator("tr", { has: page.getByRole("button", { name: "Make leader" }) }).first();
const chosen = Number(await follower.locator("td").first().innerText());
await press("Make leader", { within: follower });
await confirmed(`Node ${chosen} is the leader.`);
const { leader, nodes } = await api("GET", "/v1/cluster");
assert.equal(leader, chosen);
const other = nodes.find((it: { id: number }) => it.id !== leader).http;
// The queue does not exist yet.
await page.goto(`${other}/queues/late`);
const ready = page.locator(".figures li", { hasText: "ready" }).locator("b").first();
execFileSync(ferry, ["dev", "--data-dir", data, "kill", String(leader)]);
for (let count = 1; count <= 20; count++) {
  const headers = { "content-type": "application/json" };
  const path = `${other}/v1/queues/late/tasks`;
  const response = await fetch(path, { method: "POST", headers, body: '{"payload": 1}' });
  assert.equal(response.status, 201);
}
await ready.filter({ hasText: /^20$/ }).waitFor();
await page.goto(`${other}/cluster`);
assert.match(await page.locator("main").innerText(), /Node \d\s+\d+ ms/, "the election is not shown");
assert.equal(others.exitCode, null, "the load has ended early");

// Without a majority, a page that needs the leader still opens, and warns.
const third = nodes.find((it: { id: number; http: string }) => it.id !== leader && it.http !== other).id;
execFileSync(ferry, ["dev", "--data-dir", data, "kill", String(third)]);
await page.goto(`${other}/workers`);
await page.locator("#outdated").waitFor();
assert.equal(await page.locator("h1").innerText(), "Workers");
await browser.close();
process.exit();
