const { work } = require("./tasks.js");

test("jobs run", () => work(), 30_000);
