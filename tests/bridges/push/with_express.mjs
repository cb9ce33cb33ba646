// The `Application` of `targets.py` in Express.

import { appendFileSync } from "node:fs";
import { createRequire } from "node:module";

const require = createRequire(`${process.env.FERRY_NODE_TOOLS}/`);
const express = require("express");
const { Webhook } = require("standardwebhooks");

const { LOG, PORT, SECRET } = process.env;
const webhook = new Webhook(SECRET);

express()
  .post("/", express.raw({ type: "*/*" }), (request, response) => {
    const task = webhook.verify(request.body, request.headers);
    if (LOG) appendFileSync(LOG, `${JSON.stringify(task.payload)}\n`);
    response.sendStatus(204);
  })
  .listen(PORT, "127.0.0.1");
