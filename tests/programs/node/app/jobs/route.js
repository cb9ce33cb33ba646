// A route of Next.js.

import { handler } from "../../tasks.js";

export const POST = handler;
