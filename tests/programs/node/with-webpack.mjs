import { writeFileSync } from "node:fs";
import webpack from "webpack";

writeFileSync("entry.js", 'require("./tasks.js").work();');
webpack({ target: "node", entry: "./entry.js" }, (error, stats) => {
  if (error || stats.hasErrors()) throw error ?? new Error(stats.toString());
});
