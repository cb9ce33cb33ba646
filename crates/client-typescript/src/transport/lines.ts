/** The lines of a response, for a reader that sets its own pace. */

import { addAbortSignal, PassThrough } from "node:stream";
import type { Message } from "./connection.js";
import { AttemptFailed } from "./request.js";

// Nodes write at least every 20 seconds.
const SILENCE_MS = 30_000;

/** Returns the lines once the first has arrived. They end with the exchange, even if that fails. */
export function openLines(
  { signal, ...message }: Message,
  exchange: (message: Message) => Promise<unknown>,
): Promise<AsyncIterable<string>> {
  return new Promise((resolve, reject) => {
    const stop = new AbortController();
    const lines = new PassThrough({ objectMode: true }).on("error", () => {}).on("close", () => stop.abort());
    if (signal) addAbortSignal(signal, lines);
    const onLine = (line: string): void => {
      resolve(lines);
      lines.write(line);
    };
    void exchange({ ...message, onLine, reader: lines, streamSilenceMs: SILENCE_MS, signal: stop.signal })
      .then(() => reject(new AttemptFailed("the stream has ended", false)), reject)
      .finally(() => lines.end());
  });
}
