// Installs the packed package in an empty project, and runs the examples of the manual there.
//
// A block of TypeScript that begins with the name of a file is added to that file, and any other to `main.ts`. That
// runs while a worker serves `tasks.ts`.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import {
  appendFileSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { Cluster, startNode, temporaryFolder } from "./support.js";

const root = dirname(import.meta.dirname);
const project = temporaryFolder();
const npm = (cwd, ...args) => execFileSync("npm", [...args, "--silent"], { cwd, encoding: "utf8" }).trim();

writeFileSync(join(project, "package.json"), '{"type": "module"}');
npm(project, "install", "--offline", `./${npm(root, "pack", "--ignore-scripts", "--pack-destination", project)}`);
const installed = readdirSync(join(project, "node_modules")).filter((name) => !name.startsWith("."));
for (const name of ["zod", "valibot", "express", "@types"])
  symlinkSync(join(root, "node_modules", name), join(project, "node_modules", name));

/** Compiles the files of a folder strictly, including the declarations of the packages. */
function compile(folder, compiler = join(root, "node_modules/typescript"), ...flags) {
  const files = readdirSync(folder).filter((file) => /\.[cm]?ts$/.test(file));
  const options = [
    "--strict",
    "--exactOptionalPropertyTypes",
    "--module",
    "nodenext",
    "--target",
    "es2022",
    "--types",
    "node",
    ...flags,
  ];
  const { status, stdout, stderr } = spawnSync(process.execPath, [join(compiler, "bin/tsc"), ...options, ...files], {
    cwd: folder,
  });
  assert.equal(status, 0, `${stdout}${stderr}`);
}

function filesOf(page) {
  const folder = join(project, page.replace(/\W/g, "-"));
  mkdirSync(folder);
  for (const [, code, name] of readFileSync(join(root, page), "utf8").matchAll(
    /^```ts\n((?:\/\/ (\S+ts)\n)?.*?)^```$/gms,
  )) {
    appendFileSync(join(folder, name ?? "main.ts"), code);
  }
  return folder;
}

test("the package has no dependencies", () => assert.deepEqual(installed, ["ferry-queue"]));

test("the first example runs unchanged as TypeScript and as JavaScript", async (context) => {
  const env = { FERRY_SERVER: (await Cluster.start(context)).urls.join() };
  const cwd = filesOf("README.md");
  copyFileSync(join(cwd, "first.mts"), join(cwd, "plain.mjs"));
  compile(cwd);
  for (const file of ["plain.mjs", process.features.typescript ? "first.mts" : "first.mjs"]) {
    const child = startNode(context, [file], { cwd, env });
    await child.printed("sending to ada@example.org in attempt 1");
    child.kill("SIGINT");
    assert.equal(await child.ended, 0, child.output);
    assert.doesNotMatch(child.output, /WARN/);
  }
});

for (const page of readdirSync(join(root, "docs")).map((name) => `docs/${name}`)) {
  if (!readFileSync(join(root, page), "utf8").includes("```ts")) continue;
  test(`the examples of ${page} run`, async (context) => {
    const env = { FERRY_SERVER: (await Cluster.start(context)).urls.join() };
    const cwd = filesOf(page);
    if (!existsSync(join(cwd, "worker.ts")))
      writeFileSync(join(cwd, "worker.ts"), 'await (await import("./tasks.js")).ferry.worker().run();');
    compile(cwd);
    const worker = startNode(context, ["worker.js"], { cwd, env });
    await worker.printed("is ready");
    for (const file of readdirSync(cwd).filter((name) => /^main\.js$|\.test\.js$/.test(name))) {
      const child = startNode(context, [file], { cwd, env });
      assert.equal(await child.ended, 0, child.output);
    }
    worker.kill("SIGTERM");
    assert.equal(await worker.ended, 0, worker.output);
  });
}

test("the types are strict, in this and an older TypeScript, and for CommonJS", async (context) => {
  const cwd = join(project, "types");
  mkdirSync(cwd);
  copyFileSync(join(root, "tests/types.ts"), join(cwd, "types.ts"));
  const required =
    'import { Ferry } from "ferry-queue"; import { capture } from "ferry-queue/testing"; console.log(capture(new Ferry()).jobs);';
  writeFileSync(join(cwd, "required.cts"), required);
  compile(cwd, join(process.env.FERRY_NODE_TOOLS, "node_modules/typescript"), "--noEmit");
  compile(cwd);
  const child = startNode(context, ["required.cjs"], { cwd });
  assert.deepEqual([await child.ended, child.output], [0, "[]\n"]);
});
