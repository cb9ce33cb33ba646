// Checks that `src/transport/openapi.ts` has the schemas that the source names, as a node describes them.
// With FERRY_BLESS=1, writes the file.

import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { startCluster } from "./processes.js";

const node = await startCluster("--nodes=1");
const download = async () => (await fetch(`${node.urls[0]}/openapi.json`)).json();
const document = await download().finally(node.stop);

const source = join(import.meta.dirname, "../src");
const files = readdirSync(source, { recursive: true }).filter((file) => /(?<!openapi)\.ts$/.test(file));
const matches = (text, pattern) => Array.from(text.matchAll(pattern), (match) => match[1]);
const names = new Set(files.flatMap((file) => matches(readFileSync(join(source, file), "utf8"), /Api\["(\w+)"\]/g)));
// A release has exported it.
names.add("WorkerList");
for (const name of names) {
  for (const other of matches(JSON.stringify(document.components.schemas[name]), /schemas\/(\w+)"/g)) names.add(other);
}

const { default: generate, astToString } = createRequire(`${process.env.FERRY_NODE_TOOLS}/`)("openapi-typescript");
const schemas = Object.fromEntries([...names].sort().map((name) => [name, document.components.schemas[name]]));
const types = await generate({ ...document, paths: {}, components: { schemas } }, { defaultNonNullable: false });
const [, body] = /^ {4}schemas: \{\n(.*?)^ {4}\};/ms.exec(astToString(types));
const wanted = `// Generated from the OpenAPI document. Run scripts/test typescript with FERRY_BLESS=1.

/** The schemas of the HTTP API that this package uses, by name. */
export interface Api {
${body.replace(/^ {4}/gm, "").replaceAll('components["schemas"]', "Api")}}
`;

const file = join(source, "transport/openapi.ts");
if (process.env.FERRY_BLESS) writeFileSync(file, wanted);
assert(
  readFileSync(file, "utf8") === wanted,
  "the HTTP API has changed: run scripts/test typescript with FERRY_BLESS=1",
);
