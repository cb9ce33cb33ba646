const { HttpInstrumentation } = require("@opentelemetry/instrumentation-http");
const { NodeTracerProvider } = require("@opentelemetry/sdk-trace-node");

new NodeTracerProvider().register();
new HttpInstrumentation().enable();
// The instrumentation patches a module when it is required.
require("node:https");
require("./tasks.js").work();
