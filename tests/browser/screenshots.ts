// Takes the screenshots in the documentation.
//
//   node screenshots.ts CHROMIUM URL FOLDER

import { chromium } from "playwright-core";

const [executablePath, node, folder] = process.argv.slice(2);

const find = async (query: string): Promise<string> => {
  const response = await fetch(`${node}/v1/tasks?${query}&order=newest&limit=1`);
  return (await response.json()).tasks[0].id;
};
const browser = await chromium.launch({ executablePath, chromiumSandbox: process.getuid?.() !== 0 });
const page = await browser.newPage({ viewport: { width: 1200, height: 760 } });
for (const [name, path] of [
  ["overview", "/"],
  ["queue", "/queues/thumbnails"],
  ["task", `/tasks/${await find("queue=mail&state=dead")}`],
  ["cluster", "/cluster"],
]) {
  await page.goto(node + path, { waitUntil: "networkidle" });
  await page.screenshot({ path: `${folder}/${name}.png` });
}
await browser.close();
