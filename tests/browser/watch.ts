// Finds a slow type and the failed step of a grandchild in Chromium, and follows the output of a task.
//
//   node watch.ts CHROMIUM URL
//
// FERRY_BACKLOG adds this number of waiting tasks.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { api } from "./api.ts";
import { browser, confirmed, open, page, press, row } from "./person.ts";

const MARKUP = '<img src=x onerror="alert(1)">';
const SLOW = `resize ${MARKUP}`;
const types = [SLOW, ...Array.from({ length: 49 }, (_, number) => `type-${number}`)];

type Task = { id: string; type: string; lease: { id: string } };

const enqueue = (queue: string, tasks: object[]) => api("POST", `/v1/queues/${queue}/tasks`, { tasks });
const take = async (queue: string, max = 1) =>
  (await api("POST", `/v1/queues/${queue}/dequeue`, { max, lease_ms: 600_000 })).tasks;
const settle = (task: Task, action: string, body: object) => api("POST", `/v1/leases/${task.lease.id}/${action}`, body);
const ack = (tasks: Task[]) =>
  api("POST", "/v1/leases/settle", { settle: tasks.map((it) => ({ action: "ack", lease: it.lease.id })) });
const link = (name: string, within = page.locator("main")) => within.getByRole("link", { name }).first().click();

for (let count = 0; count < Number(process.env.FERRY_BACKLOG ?? 0); count += 1000)
  await enqueue("backlog", Array.from({ length: 1000 }, (_, at) => ({ payload: 1, type: types[at % 50] })));

/** Works until a condition holds. With `isSlow`, the first type takes much longer. */
async function work(isSlow: boolean, isDone: () => Promise<boolean>): Promise<void> {
  for (const deadline = Date.now() + 180_000; !(await isDone()); assert(Date.now() < deadline, "nothing changes")) {
    await enqueue("media", [...types, ...Array(9).fill(SLOW)].map((type) => ({ payload: 1, type })));
    const tasks = await take("media", 100);
    await ack(tasks.filter((it: Task) => !isSlow || it.type !== SLOW));
    await page.waitForTimeout(1000);
    if (isSlow) await ack(tasks.filter((it: Task) => it.type === SLOW));
  }
}

const history = () => api("GET", "/v1/queues/media/type-history?type=type-0");
const deploy = (version: string) => api("PUT", `/v1/workers/${version}`, { queues: ["media"], slots: 1, labels: { version } });
await api("PUT", "/v1/queues/media", {});
await deploy("before");
await work(false, async () => (await history()).succeeded.filter(Boolean).length >= 2);
await deploy("after");
await work(true, async () => (await api("GET", "/v1/types?queue=media")).types.some((it: { slower?: object }) => it.slower));

await open("/");
await link(SLOW, page.locator("#changed"));
assert.equal(await page.locator("h1").innerText(), SLOW);
await page.getByText("It has become slow").waitFor();
assert((await page.locator(".chart .deploy").count()) > 0, "no chart marks the deploy");

await enqueue("orders", [{ payload: 1, type: "order" }]);
const family = await take("orders");
for (const type of ["shipment", "label"]) {
  await settle(family.at(-1), "children", { name: type, queue: "orders", tasks: [{ payload: 1, type }] });
  await settle(family.at(-1), "release", { wake: { outcomes: 1 } });
  family.push(...(await take("orders")));
}
const [order, , label] = family;
await settle(label, "extend", { records: [{ name: "address", value: `${"long ".repeat(200)}end` }] });

await open(`/tasks/${label.id}`);
const report = { output: [MARKUP, { n: 1 }], output_offset: 0, steps: [{ name: "print" }] };
await settle(label, "extend", { report });
await page.locator("#output", { hasText: `${MARKUP}{"n":1}` }).waitFor();
await row("print").getByText("running").waitFor();
assert.equal(await page.locator("main img").count(), 0);
await settle(label, "nack", { error: "no paper", delay_ms: 600_000, report: { steps: [{ name: "print", error: "no paper" }] } });
await row("print").getByText("failed").waitFor();
await link("address");
await page.getByText("long end").waitFor();

await open("/");
await link("orders");
await page.locator(".figures li", { hasText: "scheduled" }).getByRole("link").click();
await link(`order ${order.id}`);
assert.match(await page.locator("#children tr", { hasText: label.id }).innerText(), /retrying.*print.*failed.*no paper/s);

await api("POST", `/v1/tasks/${label.id}/run-now`, {});
await settle((await take("orders"))[0], "nack", { dead: true, report: { steps: [{ name: "print", error: "no paper" }] } });
await open(`/tasks/${label.id}`);
const main = "Run again from “print”";
assert.equal(await page.locator(".head .primary").first().innerText(), main);

const secret = "reader-secret";
await api("PUT", "/v1/api-keys/reader", { secret_sha256: [createHash("sha256").update(secret).digest("hex")], read: ["*"] });
await open("/login");
await page.locator("input[type=password]").fill(secret);
await page.keyboard.press("Enter");
await page.waitForURL((url) => url.pathname !== "/login");
for (const path of [`/tasks/${label.id}`, `/tasks/${order.id}`, "/queues/orders", "/failures", "/workers", "/limits", "/cluster"]) {
  await open(path);
  assert.deepEqual(await page.locator("main form[method=post] button").allTextContents(), [], path);
}
await page.context().clearCookies();
await open(`/tasks/${label.id}`);
await press(main);
await confirmed("is tried again");

await api("DELETE", "/v1/api-keys/reader");
for (const worker of ["before", "after"]) await api("DELETE", `/v1/workers/${worker}`).catch(() => {});
for (const queue of ["media", "orders"]) await api("DELETE", `/v1/queues/${queue}?force=true`);
await browser.close();
