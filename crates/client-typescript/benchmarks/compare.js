// Runs empty jobs with Ferry on three nodes, and with BullMQ on one Redis without persistence. They take turns, and
// each run has new servers.

import assert from "node:assert";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { parseArgs } from "node:util";
import { freePort, startCluster, until } from "../tests/processes.js";

const options = { rounds: { type: "string", default: "5" }, jobs: { type: "string", default: "100000" } };
const { rounds, jobs } = parseArgs({ options }).values;
assert(jobs % 10_000 === 0, "--jobs must be a multiple of 10000");

async function startRedis() {
  const port = await freePort();
  const settings = ["--bind", "127.0.0.1", "--port", port, "--save", "", "--appendonly", "no"];
  const redis = spawn("redis-server", settings, { stdio: "ignore" });
  await until("Redis is ready", () => spawnSync("redis-cli", ["-p", port, "ping"]).status === 0);
  return { port, stop: () => redis.kill("SIGINT") && once(redis, "exit") };
}

async function measure(library) {
  const server = await (library === "ferry" ? startCluster() : startRedis());
  try {
    const args = [`${import.meta.dirname}/measure.js`, library, server.urls?.join() ?? server.port, jobs];
    return JSON.parse(execFileSync(process.execPath, args, { timeout: 600_000 }));
  } finally {
    await server.stop();
  }
}

const runs = [];
for (let round = 1; round <= rounds; round++) {
  runs.push({ ferry: await measure("ferry"), bullmq: await measure("bullmq") });
  console.error(`round ${round} of ${rounds} is done`);
}

const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1];
console.log(`| Node.js ${process.versions.node} | Ferry | BullMQ | ratio | its range |\n|---|---:|---:|---:|---:|`);
for (const name of Object.keys(runs[0].ferry)) {
  const rates = ["ferry", "bullmq"].map((library) =>
    Math.round(median(runs.map((run) => run[library][name]))).toLocaleString("en"),
  );
  const ratios = runs.map(({ ferry, bullmq }) => ferry[name] / bullmq[name]);
  const range = `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`;
  console.log(`| ${name} | ${rates.join(" | ")} | ${median(ratios).toFixed(2)} | ${range} |`);
}
