"""The durable job: has each part of a document summarized, and then waits for a person."""

import re
from dataclasses import dataclass
from datetime import timedelta

from ferry_queue import App, Context, NonRetryableError

PARTS_MAX = 50
DAY = timedelta(days=1)

app = App(queue="documents")
app.declare_queue("documents", result_retention=DAY)


@dataclass
class Document:
    """The input of the job."""

    customer: str
    text: str


@dataclass
class Outcome:
    """The result of the job. Only an approved document has a summary."""

    decision: str
    summary: str = ""


@app.task
def review(task: Context, document: Document) -> Outcome:
    """Starts from the top after each wait. Steps that have finished return their saved results."""
    parts = [part.strip() for part in re.split(r"\n\s*\n", document.text) if part.strip()]
    if not 1 <= len(parts) <= PARTS_MAX:
        raise NonRetryableError(f"a document must have 1 to {PARTS_MAX} paragraphs")

    # The Node.js worker runs this function. Its queue has a rate for each key.
    summarize = app.named("summarize").options(queue="parts", key=document.customer)

    def process(branch: Context, index: int) -> str:
        summary: str = branch.call("summarize", summarize.step(parts[index]))
        # Inside a step, the output is not emitted again after each wait.
        branch.run("show", branch.emit, {"index": index, "count": len(parts), "summary": summary})
        return summary

    summaries = task.map("parts", range(len(parts)), process)

    answer = task.wait("approved", "rejected", name="decision", timeout=DAY)
    if answer is None:
        return Outcome("unanswered")
    if answer.name == "rejected":
        return Outcome("rejected")
    return Outcome("approved", " ".join(summaries))
