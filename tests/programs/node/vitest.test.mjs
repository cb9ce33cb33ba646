import { test } from "vitest";
import { work } from "./tasks.js";

test("jobs run", () => work(), 30_000);
