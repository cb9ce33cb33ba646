import { serve } from "@hono/node-server";
import { Hono } from "hono";
import { handler, visit } from "./tasks.js";

const app = new Hono();
app.post("/jobs", (context) => handler(context.req.raw));
app.post("/enqueue", async (context) => context.text(await visit()));
serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(process.env.PORT) });
