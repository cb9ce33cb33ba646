/** Adapts the two kinds of handlers that web frameworks have. */

import type { IncomingMessage, ServerResponse } from "node:http";
import { types } from "node:util";
import type { Receiver } from "./receiver.js";

/** `ferry.serve` creates a handler. */
export interface Handler {
  /** For Express and `node:http`. */
  (request: { headers: object }, response: { writeHead(status: number): unknown }): Promise<void>;
  /** For Next.js, Hono, and others that use the classes of `fetch`. */
  (request: Request): Promise<Response>;
}

/** Some parsers keep the bytes that they have read. */
type NodeRequest = IncomingMessage & { body?: unknown; rawBody?: unknown };

/** @internal */
export function handlerOf(receiver: Receiver): Handler {
  // Next.js passes a second argument too.
  return ((request: Request | NodeRequest, response?: ServerResponse) =>
    response?.writeHead
      ? answerNode(receiver, request as NodeRequest, response)
      : answerFetch(receiver, request as Request)) as Handler;
}

async function answerFetch(receiver: Receiver, request: Request): Promise<Response> {
  if (typeof request?.headers?.get !== "function")
    throw new TypeError(
      "the handler needs a Request, such as context.req.raw of Hono, or the request and response of Node.js",
    );
  const { body, ...head } = await receiver.answer({
    method: request.method,
    header: (name) => request.headers.get(name),
    body: request.bodyUsed ? undefined : (request.body ?? []),
    onClose: (listener) => (request.signal.aborted ? listener() : request.signal.addEventListener("abort", listener)),
  });
  return new Response(body, head);
}

async function answerNode(receiver: Receiver, request: NodeRequest, response: ServerResponse): Promise<void> {
  const kept = request.readableDidRead ? [request.rawBody, request.body].find(types.isUint8Array) : undefined;
  const {
    status,
    headers,
    body = "",
  } = await receiver.answer({
    method: request.method,
    header: (name) => request.headers[name],
    body: request.readableDidRead ? kept && [kept] : request,
    onClose: (listener) => (response.destroyed ? listener() : response.on("close", listener)),
  });
  // A middleware for timeouts may have answered.
  if (response.headersSent) return;
  // The rest of this body stays unread.
  if (status === 413) headers.connection = "close";
  response.writeHead(status, { ...headers, "content-length": Buffer.byteLength(body) }).end(body);
}
