// The recipe of the manual.

import Fastify from "fastify";
import { Ferry } from "ferry-queue";

const ferry = new Ferry();
const handler = ferry.serve([ferry.task({ name: "echo", run: (input) => input })], { secret: process.env.SECRET });
const app = Fastify();
app.post("/jobs", { onRequest: (request, reply) => handler(request.raw, reply.hijack().raw) }, () => {});
await app.listen({ host: "127.0.0.1", port: Number(process.env.PORT) });
