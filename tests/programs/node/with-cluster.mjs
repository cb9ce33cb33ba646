import cluster from "node:cluster";
import { createServer } from "node:http";
import { handler, visit } from "./tasks.js";

if (cluster.isPrimary) {
  await visit();
  cluster.fork();
  cluster.fork();
} else {
  createServer(async (request, response) =>
    request.url === "/jobs" ? handler(request, response) : response.end(await visit()),
  ).listen(process.env.PORT, "127.0.0.1");
}
