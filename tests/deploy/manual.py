"""Reads the commands of the manual, so that tests run the ones that users copy."""

import re

from image import REPOSITORY


def commands(page: str, heading: str) -> str:
    """Returns the first `sh` block below a heading of a page in docs/operate."""
    text = (REPOSITORY / "docs/operate" / page).read_text()
    found = re.search(rf"^#+ {heading}\n.*?^```sh\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    assert found, f"{page} has no commands below {heading}"
    return found[1]
