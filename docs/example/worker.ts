import { ferry, summarize } from "./tasks.ts";

await ferry.worker([summarize], { slots: 8 }).run();
