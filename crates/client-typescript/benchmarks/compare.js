// Runs empty jobs with Ferry on three nodes, and with BullMQ on one Redis without persistence. They take turns, and
// each run has new servers.

import assert from "node:assert";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { parseArgs } from "node:util";
import { binary, freePorts, temporaryFolder, until } from "../tests/processes.js";

const options = { rounds: { type: "string", default: "5" }, jobs: { type: "string", default: "100000" } };
const { rounds, jobs } = parseArgs({ options }).values;
assert(jobs % 10_000 === 0, "--jobs must be a multiple of 10000");

async function measure(library) {
  const port = await freePorts();
  const urls = [0, 1, 2].map((offset) => `http://127.0.0.1:${port + offset}`);
  const isFerry = library === "ferry";
  const server = isFerry
    ? spawn(binary, ["dev", "--http-port", port, "--data-dir", temporaryFolder()], { stdio: "ignore" })
    : spawn("redis-server", ["--bind", "127.0.0.1", "--port", port, "--save", "", "--appendonly", "no"], {
        stdio: "ignore",
      });
  const isReady = (url) =>
    fetch(`${url}/readyz`).then(
      ({ ok }) => ok,
      () => false,
    );
  try {
    if (isFerry) for (const url of urls) await until(`${url} is ready`, () => isReady(url));
    else await until("Redis is ready", () => spawnSync("redis-cli", ["-p", port, "ping"]).status === 0);
    const args = [`${import.meta.dirname}/measure.js`, library, isFerry ? urls.join() : port, jobs];
    return JSON.parse(execFileSync(process.execPath, args, { timeout: 600_000 }));
  } finally {
    server.kill("SIGINT");
    await once(server, "exit");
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
