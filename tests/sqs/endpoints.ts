// Sends two messages to a queue URL of another server. AWS_ENDPOINT_URL names Ferry.
//
//   node endpoints.ts QUEUE_URL

import { SQS } from "@aws-sdk/client-sqs";

const QueueUrl = process.argv[2];
const options = { region: "us-east-1", credentials: { accessKeyId: "any", secretAccessKey: "any" } };
const endpoint = process.env.AWS_ENDPOINT_URL;

await new SQS(options).sendMessage({ QueueUrl, MessageBody: "variable" });
await new SQS({ ...options, endpoint }).sendMessage({ QueueUrl, MessageBody: "option" });
