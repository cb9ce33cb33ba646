import { test } from "node:test";
import { work } from "./tasks.js";

test("jobs run", () => work());
