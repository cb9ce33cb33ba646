"""Makes the text of users safe to log."""

from __future__ import annotations

import re

# Characters that control a terminal, end a line or reverse text, but for tabs and line feeds.
CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")


def escape_record(text: str) -> str:
    """Escapes control characters, and indents further lines so that none looks like a record."""
    text = CONTROL.sub(lambda found: ascii(found[0])[1:-1], text)
    is_indented = text.count("\n") == text.count("\n  ")
    return text if is_indented else text.replace("\n", "\n  ")
