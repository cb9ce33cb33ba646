// Requests like those of `ferry push`, signed by the library of Standard Webhooks.

import { randomBytes } from "node:crypto";
import { createRequire } from "node:module";

const { Webhook } = createRequire(`${process.env.FERRY_NODE_TOOLS}/`)("standardwebhooks");

export const newSecret = (bytes = 24) => `whsec_${randomBytes(bytes).toString("base64")}`;
export const secret = newSecret();

export function documentOf(fields) {
  return JSON.stringify({ id: "t1", queue: "q", type: "echo", attempt: 1, lease: { id: "l1", token: 1 }, ...fields });
}

/** `task` has fields of the document, or is the whole body. */
export function pushed(task, { url = "http://127.0.0.1/", secrets = [secret], minutes = 0, headers, ...more } = {}) {
  const body = typeof task === "string" ? task : documentOf(task);
  const at = new Date(Date.now() + minutes * 60_000);
  const signed = {
    "content-type": "application/json",
    "webhook-id": "t1",
    "webhook-timestamp": Math.floor(at / 1000),
    "webhook-signature": secrets.map((each) => new Webhook(each).sign("t1", at, body)).join(" "),
  };
  return new Request(url, { method: "POST", body, headers: { ...signed, ...headers }, ...more });
}
