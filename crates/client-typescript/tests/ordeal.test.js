import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Cluster, startProgram, temporaryFolder, until } from "./support.js";

const JOBS = process.env.FERRY_TEST_ONCE ? 2_500 : 10_000;
const SEED = process.env.FERRY_SEED ?? "1";

// Each attempt appends its fate to a file before it ends.
const WORKER = `
  import { createHash } from "node:crypto";
  import { appendFileSync } from "node:fs";
  import { setTimeout } from "node:timers/promises";
  import { NonRetryableError } from "ferry-queue";
  ferry.task({ name: "gamble", retry: { attempts: 3, delay: 10 }, async run(n, { attempt }) {
    const [luck, time] = createHash("sha256").update(["${SEED}", n, attempt].join()).digest();
    await setTimeout(time % 20);
    const fate = luck < 5 ? "fatal" : luck < 80 ? "error" : "fine";
    appendFileSync(process.env.FATES, [n, attempt, fate].join() + "\\n");
    if (fate === "fine") return [n, attempt];
    throw new (fate === "fatal" ? NonRetryableError : Error)([fate, n, attempt].join());
  } });
  await ferry.worker(undefined, { slots: 32, session: "2s", logger: { info() {}, warn() {}, error() {} } }).run();`;

test(`${JOBS} jobs survive random errors, killed workers and a killed leader (seed ${SEED})`, async (context) => {
  const cluster = await Cluster.start(context);
  const ferry = cluster.app();
  const task = ferry.task({ name: "gamble", retry: { attempts: 3, delay: 10 } });
  const FATES = join(temporaryFolder(), "fates");
  writeFileSync(FATES, "");
  const startWorker = () => startProgram(context, cluster, ferry, WORKER, { FATES });
  const workers = [startWorker(), startWorker()];
  const untilEnded = (count) =>
    until(
      `${count} jobs have ended`,
      () => ferry.counts().then(({ succeeded, dead }) => succeeded + dead >= count),
      120,
    );

  const jobs = await Promise.all(Array.from({ length: JOBS / 2 }, (_, n) => task.enqueue(n)));
  for (let round = 1; round <= 6; round++) {
    await untilEnded((round * JOBS * 12) / 100);
    workers.shift().kill("SIGKILL");
    workers.push(startWorker());
    if (round !== 3) continue;
    const leader = await cluster.leader();
    const more = Array.from({ length: JOBS / 2 }, (_, n) => task.enqueue(JOBS / 2 + n));
    await more[0];
    process.kill(leader.pid, "SIGKILL");
    jobs.push(...(await Promise.all(more)));
  }
  await untilEnded(JOBS);

  const fates = jobs.map(() => new Map());
  for (const line of readFileSync(FATES, "utf8").trim().split("\n")) {
    const [n, attempt, fate] = line.split(",");
    assert(!fates[n].has(Number(attempt)), `${line} ran twice`);
    fates[n].set(Number(attempt), fate);
  }
  const seen = { succeeded: 0, dead: 0, lost: 0 };
  for (let next = ""; next !== undefined;) {
    const page = await ferry.request(
      "GET",
      `/v1/tasks?queue=${ferry.queue}&limit=1000${next && `&page_token=${next}`}`,
    );
    next = page.next_page_token;
    for (const { id, payload: n, state, attempt, last_error, lost_leases = 0 } of page.tasks) {
      assert.equal(id, jobs[n].id);
      const fate = fates[n].get(attempt);
      assert.equal(state, fate === "fine" ? "succeeded" : "dead");
      if (state === "dead") assert(last_error.split("\n")[0].endsWith(`Error: ${fate},${n},${attempt}`), last_error);
      if (fate === "error") assert.equal(attempt - lost_leases, 3);
      // Only the death of a worker can repeat an attempt that has ended the job.
      assert([...fates[n].values()].filter((each) => each !== "error").length <= 1 + lost_leases);
      seen[state] += 1;
      seen.lost += lost_leases;
    }
  }
  context.diagnostic(JSON.stringify(seen));
  assert.equal(seen.succeeded + seen.dead, JOBS);
  // Each of the six killed workers holds its slots, and up to 200 jobs that it has fetched ahead.
  assert(seen.dead > 0 && seen.lost > 0 && seen.lost <= 6 * (32 + 200), JSON.stringify(seen));
});
