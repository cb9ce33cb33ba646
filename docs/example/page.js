// Shows the job that the address names. Users' text only ever goes into `textContent`, so it stays text.

/** @import { JobUpdate } from "ferry-queue" */
/** @import { Document, Outcome } from "./tasks.ts" */

const DECISIONS = { approved: "Approved", rejected: "Rejected", unanswered: "Nobody has decided within a day" };

/** @param {string} id */
const element = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @param {JobUpdate<Outcome>} update */
function show({ chunk, step, status }) {
  if (chunk) {
    const { index, count, summary } = /** @type {{ index: number, count: number, summary: string }} */ (chunk.value);
    // Each part has its own place, because parts end in any order, and a crashed worker can repeat one.
    const parts = element("parts");
    while (parts.children.length < count) parts.append(document.createElement("li"));
    parts.children[index].textContent = summary;
    element("state").textContent = `Summarized ${parts.querySelectorAll("li:not(:empty)").length} of ${count} parts`;
  }
  if (step?.name === "decision") element("decision").hidden = step.state !== "waiting";
  if (status) element("title").textContent = `Job ${status.id} for ${/** @type {Document} */ (status.input).customer}`;
  if (status?.finished) {
    element("decision").hidden = true;
    element("state").textContent = status.result ? DECISIONS[status.result.decision] : (status.error ?? status.state);
    element("result").textContent = status.result?.summary ?? "";
  }
}

const job = new URLSearchParams(location.search).get("job");
if (job) {
  const path = `/jobs/${encodeURIComponent(job)}`;
  element("form").hidden = true;
  element("job").hidden = false;

  // After a reload, the stream begins with the output so far.
  const updates = new EventSource(`${path}/updates`);
  updates.onmessage = (event) => {
    /** @type {JobUpdate<Outcome>} */
    const update = JSON.parse(event.data);
    show(update);
    if (update.status?.finished) updates.close();
  };
  updates.onerror = () => {
    if (updates.readyState === EventSource.CLOSED) element("state").textContent = "This job cannot be loaded.";
  };

  for (const decision of ["approved", "rejected"]) {
    element(decision).onclick = async () => {
      const response = await fetch(`${path}/${decision}`, { method: "POST" }).catch(() => undefined);
      if (!response?.ok) element("state").textContent = (await response?.text()) ?? "The server does not answer.";
    };
  }
}
