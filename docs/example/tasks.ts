// The declarations that the web server and the Node.js worker share.

import { setTimeout } from "node:timers/promises";
import { Ferry } from "ferry-queue";

export type Document = { customer: string; text: string };
export type Outcome = { decision: "approved" | "rejected" | "unanswered"; summary: string };

export const ferry = new Ferry({ queue: "parts" });

// Each customer is a key, and can start two parts per second on all workers together.
ferry.declareQueue("parts", { keyRate: 2, keyBurst: 1, fair: true });

/** Has no `run`, because review.py implements it. */
export const review = ferry.task<Document, Outcome>({ name: "review", queue: "documents" });

/** Stands for a slow service, such as a language model. Returns the first sentence. */
export const summarize = ferry.task({
  name: "summarize",
  async run(part: string): Promise<string> {
    await setTimeout(400);
    const [first] = new Intl.Segmenter("en", { granularity: "sentence" }).segment(part.replace(/\s+/g, " "));
    return first?.segment.trim() ?? "";
  },
});
