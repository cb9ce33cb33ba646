// Handles messages with sqs-consumer, and prints their bodies. Those that begin with "bad" always fail.
// After 900 others, it waits for its standard input to end.
//
//   node failing_consumer.ts QUEUE_URL

import { once } from "node:events";
import { SQS } from "@aws-sdk/client-sqs";
import { Consumer } from "sqs-consumer";

const queueUrl = process.argv[2];
const sqs = new SQS({ endpoint: new URL(queueUrl).origin, region: "us-east-1", credentials: { accessKeyId: "any", secretAccessKey: "any" } });
const mayGoOn = once(process.stdin.resume(), "end");

let handled = 0;
const consumer = Consumer.create({
  sqs,
  queueUrl,
  batchSize: 10,
  waitTimeSeconds: 1,
  terminateVisibilityTimeout: true,
  suppressFifoWarning: true,
  async handleMessage(message) {
    if (message.Body?.startsWith("bad")) throw new Error("this message always fails");
    console.log(message.Body);
    if (++handled > 900) await mayGoOn;
    return message;
  },
});
consumer.on("error", (error) => console.error(error));
consumer.start();
