// Takes the screenshots in the documentation. With a second folder, also takes every page in three looks.
//
//   node screenshots.ts CHROMIUM URL DOCS_FOLDER [FOLDER]

import { chromium } from "playwright-core";

const [executablePath, node, docs, folder] = process.argv.slice(2);

const newest = async (query: string) => {
  const response = await fetch(`${node}/v1/tasks?${query}&order=newest&limit=1`);
  return (await response.json()).tasks[0];
};
const dead = await newest("queue=mail&state=dead");
const pages: Record<string, string> = {
  overview: "/",
  task: `/tasks/${dead.id}`,
  "task-succeeded": `/tasks/${(await newest("type=print_label&state=succeeded")).id}`,
  "task-blocked": `/tasks/${(await newest("type=print_label&state=blocked&min_age_ms=30000")).id}`,
  "task-leased": `/tasks/${(await newest("queue=reports")).id}`,
  "tasks-dead": "/tasks?text=error:Error&state=dead",
  queue: "/queues/images",
  worker: "/workers/media-1",
  schedule: "/schedules/mail.sync_inventory",
  workflow: `/workflows/${(await newest("queue=payments&state=dead")).workflow}`,
};
for (const name of ["queues", "tasks", "failures", "workers", "schedules", "workflows", "limits", "cluster"]) pages[name] = `/${name}`;

const browser = await chromium.launch({ executablePath, chromiumSandbox: process.getuid?.() !== 0 });
const page = await browser.newPage({ viewport: { width: 1200, height: 860 } });
for (const name of ["overview", "task"]) {
  await page.goto(node + pages[name], { waitUntil: "networkidle" });
  await page.screenshot({ path: `${docs}/${name}.png` });
}
const looks = [["light", 1280], ["dark", 1280], ["narrow", 390]] as const;
for (const [look, width] of folder ? looks : []) {
  await page.setViewportSize({ width, height: 600 });
  await page.emulateMedia({ colorScheme: look === "dark" ? "dark" : "light" });
  for (const [name, path] of Object.entries(pages)) {
    await page.goto(node + path);
    await page.screenshot({ path: `${folder}/${name}-${look}.png`, fullPage: true });
  }
}
await browser.close();
