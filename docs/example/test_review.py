"""Tests the Python job without a cluster. A stand-in replaces the Node.js worker."""

from collections.abc import Iterator

import pytest
from review import Document, Outcome, app, review

from ferry_queue import NonRetryableError
from ferry_queue.testing import Captured, capture

DOCUMENT = Document("acme", "one\r\n\r\ntwo\n \n\nthree")


def shout(part: str) -> str:
    """Stands in for `summarize`."""
    return part.upper()


@pytest.fixture
def jobs() -> Iterator[Captured]:
    """Keeps the jobs of a test in memory."""
    with capture(app, stand_ins={"summarize": shout}) as captured:
        yield captured


@pytest.mark.parametrize("outcome", [Outcome("approved", "ONE TWO THREE"), Outcome("rejected")])
def test_a_person_decides(jobs: Captured, outcome: Outcome) -> None:
    """The job waits for the decision, and emits each part once."""
    job = review.enqueue(DOCUMENT)
    jobs.run(timeouts=False)
    assert not job.status().finished
    job.signal(outcome.decision)
    jobs.run()
    assert job.result() == outcome
    shown = [update.chunk.value["summary"] for update in job.watch() if update.chunk]
    assert sorted(shown) == ["ONE", "THREE", "TWO"]


def test_nobody_decides(jobs: Captured) -> None:
    """The day passes at once."""
    job = review.enqueue(DOCUMENT)
    jobs.run()
    assert job.result() == Outcome("unanswered")


def test_too_many_parts(jobs: Captured) -> None:
    """A retry would not help."""
    review.enqueue(Document("acme", "part\n\n" * 51))
    with pytest.raises(NonRetryableError, match="1 to 50 paragraphs"):
        jobs.run()
