// The worker of `test_busy_threads.py`.

import { open, openSync, writeFileSync } from "node:fs";
import { promisify } from "node:util";
import { Ferry } from "ferry-queue";

const ferry = new Ferry({ queue: process.env.QUEUE });

ferry.task({
  name: "hog",
  run(folder) {
    const calls = Array.from({ length: 64 }, () => promisify(open)(`${folder}/gate`));
    writeFileSync(`${folder}/hog`, "");
    return Promise.all(calls);
  },
});
ferry.task({
  name: "block",
  run(folder) {
    writeFileSync(`${folder}/block`, "");
    openSync(`${folder}/gate`);
  },
});
ferry.task({ name: "ping", run: (folder) => writeFileSync(`${folder}/ping`, "") });

await ferry.worker().run();
