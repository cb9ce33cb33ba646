"""The tasks, which both the web server and the worker import."""

from pydantic import BaseModel

from ferry_queue import App, NonRetryableError

app = App("texts")


class Text(BaseModel):
    """The body of a request, and the argument of the task."""

    content: str


class Statistics(BaseModel):
    """The result of the task."""

    words: int
    longest: str


@app.task
def analyze(text: Text) -> Statistics:
    """Counts the words of a text."""
    words = text.content.split()
    if not words:
        raise NonRetryableError("the text has no words")
    return Statistics(words=len(words), longest=max(words, key=len))
