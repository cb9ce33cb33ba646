// A route of Next.js.

import { visit } from "../../tasks.js";

export const POST = async () => new Response(await visit());
