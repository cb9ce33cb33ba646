import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { test } from "node:test";
import { Cluster, temporaryFolder } from "../support.js";

const NAMESPACE = ["--map-root-user", "--pid", "--kill-child"];
const skip = spawnSync("unshare", [...NAMESPACE, "true"]).status !== 0 && "this user cannot create namespaces";

test("copies with the same process id share no key, row id or worker name", { skip }, async (context) => {
  const cluster = await Cluster.start(context);
  const addon = `${temporaryFolder()}/fork.node`;
  const env = { ...process.env, FERRY_SERVER: cluster.urls[0], UV_USE_IO_URING: "0" };
  const options = { cwd: import.meta.dirname, env, encoding: "utf8", timeout: 60_000, killSignal: "SIGKILL" };
  execFileSync("cc", ["-shared", "-fPIC", "-o", addon, "fork.c"], options);
  const node = [process.execPath, "--single-threaded", "copied.js", addon];
  const output = execFileSync("unshare", [...NAMESPACE, ...node], options);
  assert.equal(new Set(output.trim().split(" ")).size, 14, output);
});
