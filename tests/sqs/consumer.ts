// Sends messages with the SDK for JavaScript, which verifies their MD5, and handles them with sqs-consumer.
//
//   node consumer.ts URL

import assert from "node:assert/strict";
import { QueueDoesNotExist, SQS } from "@aws-sdk/client-sqs";
import { Consumer } from "sqs-consumer";

const sqs = new SQS({ endpoint: process.argv[2], region: "us-east-1", credentials: { accessKeyId: "any", secretAccessKey: "any" } });
await assert.rejects(sqs.getQueueUrl({ QueueName: "javascript" }), QueueDoesNotExist);
const { QueueUrl } = await sqs.createQueue({ QueueName: "javascript" });
assert(QueueUrl);

const MessageAttributes = { bytes: { DataType: "Binary", BinaryValue: new Uint8Array([0, 255]) } };
const bodies = Array.from({ length: 10 }, (_, number) => `Zoë 🚀 ${number}`);
await sqs.sendMessageBatch({ QueueUrl, Entries: bodies.map((MessageBody, index) => ({ Id: `${index}`, MessageBody, MessageAttributes })) });

// Each message fails once, and becomes visible again at once.
const handled: string[] = [];
const consumer = Consumer.create({
  sqs,
  queueUrl: QueueUrl,
  batchSize: 4,
  waitTimeSeconds: 1,
  terminateVisibilityTimeout: true,
  messageAttributeNames: ["All"],
  messageSystemAttributeNames: ["ApproximateReceiveCount"],
  async handleMessage(message) {
    if (message.Attributes?.ApproximateReceiveCount === "1") throw new Error("the first attempt fails");
    assert.deepEqual([...(message.MessageAttributes?.bytes.BinaryValue ?? [])], [0, 255]);
    handled.push(message.Body ?? "");
    return message;
  },
});
await new Promise((resolve, reject) => {
  consumer.on("error", reject);
  consumer.on("empty", () => resolve(undefined));
  consumer.start();
});
consumer.stop({ abort: true });

assert.deepEqual(handled.sort(), bodies);
const { Attributes } = await sqs.getQueueAttributes({ QueueUrl, AttributeNames: ["All"] });
assert.deepEqual([Attributes?.ApproximateNumberOfMessages, Attributes?.ApproximateNumberOfMessagesNotVisible], ["0", "0"]);
process.exit();
