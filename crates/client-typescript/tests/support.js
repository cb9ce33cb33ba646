// Clusters, proxies and programs for the tests. They use the package as it is built, by its name.

import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import http from "node:http";
import { text } from "node:stream/consumers";
import { after } from "node:test";
import { Ferry } from "ferry-queue";
import { binary, freePort, startCluster, temporaryFolder, until } from "./processes.js";

export { binary, freePort, temporaryFolder, until };

/** Runs `ferry dev`. */
export class Cluster {
  /** Returns a cluster that runs until the end of the test or the file. */
  static async start(context = { after }) {
    const cluster = await new Cluster().start();
    context.after(() => cluster.stop());
    return cluster;
  }

  async start() {
    Object.assign(this, await startCluster());
    this.admin = new Ferry({ servers: this.urls });
    return this;
  }

  async untilReady() {
    const isReady = (url) =>
      fetch(`${url}/readyz`).then(
        ({ ok }) => ok,
        () => false,
      );
    for (const url of this.urls) await until(`${url} is ready`, () => isReady(url));
  }

  /** Returns an application with a new queue. */
  app(options) {
    return new Ferry({ queue: `q-${randomUUID()}`, servers: this.urls, ...options });
  }

  task(job) {
    return this.admin.request("GET", `/v1/tasks/${job.id}`);
  }

  async untilState(job, state) {
    await until(`${job.id} is ${state}`, async () => (await this.task(job)).state === state);
    return this.task(job);
  }

  /** Enqueues a payload that is JSON already, as another program would. */
  async enqueueJson(ferry, type, payload) {
    const body = `{"type":${JSON.stringify(type)},"max_attempts":1,"payload":${payload}}`;
    const headers = { "content-type": "application/json" };
    const response = await fetch(`${this.urls[0]}/v1/queues/${ferry.queue}/tasks`, { method: "POST", headers, body });
    return ferry.job((await response.json()).id);
  }

  async leader() {
    const { leader, nodes } = await this.admin.request("GET", "/v1/cluster");
    return nodes.find((node) => node.id === leader);
  }

  async restart(node) {
    await until(
      "the node starts",
      () => spawnSync(binary, ["dev", "start", String(node.id), ...this.data]).status === 0,
    );
    await this.untilReady();
  }
}

/** Runs a worker until the end of the test. Its `log` has the lines that it has written. */
export function serve(context, ferry, options) {
  const log = [];
  const write = (line) => log.push(line);
  const worker = ferry.worker(undefined, {
    signals: false,
    logger: { info: write, warn: write, error: write },
    ...options,
  });
  const ended = worker.run();
  context.after(() => worker.stop({ grace: 0 }));
  return Object.assign(worker, {
    log,
    ended,
    logged: (pattern) => until(`the log has ${pattern}`, () => pattern.test(log.join("\n"))),
  });
}

/** Runs Node.js until the end of the test. */
export function startNode(context, args, options) {
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined, ...options.env };
  const child = spawn(process.execPath, args, { cwd: import.meta.dirname, ...options, env });
  child.output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk) => (child.output += chunk));
  child.ended = once(child, "close").then(([code, signal]) => code ?? signal);
  child.printed = (line) =>
    until(`the program prints ${line}`, () => child.output.includes(line)).catch((error) =>
      assert.fail(`${error.message}\n${child.output}`),
    );
  context.after(() => child.kill("SIGKILL"));
  return child;
}

/** Runs a module that begins with `ferry`, an application for the same queue. */
export function startProgram(context, cluster, ferry, source, env) {
  const start = `import { Ferry } from "ferry-queue"; const ferry = new Ferry({ queue: "${ferry.queue}" });`;
  return startNode(context, ["--input-type=module", "--eval", start + source], {
    env: { FERRY_SERVER: cluster.urls.join(), ...env },
  });
}

/**
 * Runs a server in front of a node. `handle` gets each request and a function that passes it on. It returns the status
 * and the text of the response, or nothing to close the connection. Streams are refused unless it returns one.
 */
export async function startProxy(context, target, handle) {
  const requests = [];
  const server = http.createServer(async (incoming, response) => {
    const request = {
      method: incoming.method,
      path: incoming.url,
      headers: incoming.headers,
      body: await text(incoming),
    };
    const forward = async () => {
      if (request.path.endsWith("/assignments")) return { status: 502, text: "" };
      const answer = await fetch(target + request.path, { ...request, body: request.body || undefined });
      return { status: answer.status, text: await answer.text(), node: answer.headers.get("ferry-node") };
    };
    requests.push(request);
    const answer = await Promise.resolve(handle(request, forward)).catch(() => undefined);
    if (answer) response.writeHead(answer.status, answer.node ? { "ferry-node": answer.node } : {}).end(answer.text);
    else response.destroy();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${server.address().port}`, requests };
}

/** Returns a promise with a function `open` that fulfils it. */
export function gate() {
  let open;
  return Object.assign(new Promise((resolve) => (open = resolve)), { open });
}

export function aborted(signal) {
  return signal.aborted ? Promise.resolve() : once(signal, "abort");
}
