"""Verifies the requests of `ferry push`, which are signed as Standard Webhooks defines."""

from __future__ import annotations

import base64
import contextlib
import hmac
import re
import time
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from ferry_queue.transport.documents import decode

BODY_BYTES_MAX = 4 << 20
SECRET_PREFIX = "whsec_"
SECRET_BYTES_MIN = 24
# In seconds.
CLOCK_DIFFERENCE_MAX = 300
TASK_FIELDS = {"id", "queue", "attempt", "lease"}

# One secret or several. A text may have one in each line, like the file of `ferry push`.
Secrets = str | Iterable[str]


class Response(NamedTuple):
    """The answer to a request. With an action, its body settles the lease."""

    status: int
    body: bytes
    action: str | None = None

    @property
    def headers(self) -> list[tuple[str, str]]:
        """The headers, with names in lower case."""
        kind = "application/json" if self.action else "text/plain; charset=utf-8"
        headers = [("content-type", kind), ("content-length", str(len(self.body)))]
        if self.action:
            headers.append(("ferry-action", self.action))
        if self.status == 405:
            headers.append(("allow", "POST"))
        return headers


class Refusal(Exception):
    """Ends a request without an outcome."""

    def __init__(self, status: int, reason: str) -> None:
        super().__init__(reason)
        self.response = Response(status, f"{reason}\n".encode())


class Verifier:
    """Accepts the requests that one of its secrets has signed."""

    def __init__(self, secrets: Secrets | None) -> None:
        """Raises ValueError unless there is a secret, and all are valid."""
        texts = [secrets] if isinstance(secrets, str) else secrets or ()
        self._keys = [key_of(line) for text in texts for line in str(text).split()]
        if not self._keys:
            raise ValueError("the secret is missing: create one with `ferry push --new-secret`")

    def task_of(self, method: str, header: Callable[[str], str], body: bytes) -> dict[str, Any]:
        """Returns the leased task of a request, or raises Refusal. A missing header is empty."""
        if method != "POST":
            raise Refusal(405, "this URL takes only the POST requests of `ferry push`")
        if len(body) > BODY_BYTES_MAX:
            raise Refusal(413, f"the body has more than {BODY_BYTES_MAX >> 20} MiB")
        if not body and header("content-length") not in ("", "0"):
            raise Refusal(400, "the body was already read: let no middleware parse this route")
        self._verify(header, body)
        with contextlib.suppress(ValueError, LookupError, TypeError, RecursionError):
            task = decode(body)
            if isinstance(task, dict) and task.keys() >= TASK_FIELDS and task["lease"]["id"]:
                return task
        raise Refusal(400, "the body is not a leased task: run `ferry push` without --raw")

    def _verify(self, header: Callable[[str], str], body: bytes) -> None:
        name, sent_at, signatures = (
            header(f"webhook-{part}").encode(errors="replace")
            for part in ("id", "timestamp", "signature")
        )
        if not (name and signatures and re.fullmatch(rb"\d{1,15}", sent_at)):
            raise Refusal(401, "the request is not signed: give `ferry push` a --secret-file")
        content = b".".join((name, sent_at, body))
        valid = [b"v1," + base64.b64encode(hmac.digest(it, content, "sha256")) for it in self._keys]
        if not any(hmac.compare_digest(it, own) for it in signatures.split() for own in valid):
            raise Refusal(
                401, "the signature is wrong: the secrets differ, or the body was changed"
            )
        if abs(time.time() - int(sent_at)) > CLOCK_DIFFERENCE_MAX:
            minutes = CLOCK_DIFFERENCE_MAX // 60
            raise Refusal(
                401, f"the timestamp is more than {minutes} minutes off: check the clocks"
            )


def key_of(secret: str) -> bytes:
    """Returns the bytes of a secret. Its ValueError does not show the secret."""
    with contextlib.suppress(ValueError):
        digits = secret.removeprefix(SECRET_PREFIX)
        key = base64.b64decode(digits + "=" * (-len(digits) % 4), validate=True)
        if digits != secret and len(key) >= SECRET_BYTES_MIN:
            return key
    raise ValueError(
        f"a secret is a str with {SECRET_PREFIX} and at least {SECRET_BYTES_MIN} bytes in base64: "
        "create one with `ferry push --new-secret`"
    )
