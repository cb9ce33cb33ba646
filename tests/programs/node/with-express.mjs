import express from "express";
import { handler, visit } from "./tasks.js";

express()
  .post("/jobs", handler)
  .post("/enqueue", async (_, response) => response.send(await visit()))
  .listen(process.env.PORT, "127.0.0.1");
