"""Seals the values and prefixes the names of all requests, and reverses that in responses."""

from __future__ import annotations

import hashlib
import itertools
import json
import os
import re
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

from ferry_queue.errors import ValueDamaged, ValueUnavailable
from ferry_queue.options import milliseconds
from ferry_queue.transport.attempt import Request
from ferry_queue.transport.documents import (
    ENVELOPE,
    STORED,
    UNOPENED,
    check_opened,
    decode,
    encode,
    encode_strictly,
)
from ferry_queue.transport.envelopes import (
    INLINE_BYTES_MAX,
    NONCE_BYTES,
    Envelopes,
    ValueStore,
)

Document = dict[str, Any]

# The field that a task gets for the id of the key of its payload.
KEY = "$ferry:key"
LARGE_VALUES = ("payload", "result", "value")
VALUES = frozenset({*LARGE_VALUES, "progress", "payloads"})
TEXTS = frozenset({"error", "last_error", "message"})
NAMES = frozenset(
    ["queue", "queues", "worker", "locks", "schedule", "dead_letter_queue", "moved_from", "to"]
)
# Maps whose keys users choose.
OPAQUE = frozenset({"labels", "selector", "resources", "annotations", "types"})
NOTES = ("$ferry:order", "$ferry:again")
NAME_IN_PATH = re.compile(r"^/v1/(queues|schedules|workers|applications)/|[?&](queue|worker)=")
WORKER_IN_PATH = re.compile(r"(?<=^/v1/workers/)[^/?]+")
PLACE = re.compile(r'^ +(?:\| +)?File "(.+\.py)", line (\d+), in ', re.MULTILINE)
LINE = f"{ENVELOPE} "
# The sizes of texts whose envelopes the nodes keep whole.
ERROR_BYTES_MAX, STEP_ERROR_BYTES_MAX, LOG_BYTES_MAX = 2_900, 240, 6_000


class Codec:
    """The sealing keys, the store and the prefix of an application."""

    def __init__(
        self,
        keys: str | Iterable[str] | None = None,
        store: ValueStore | None = None,
        prefix: str | None = None,
    ) -> None:
        self.envelopes = Envelopes(keys, store)
        prefix = os.environ.get("FERRY_PREFIX", "") if prefix is None else prefix
        if not re.fullmatch(r"[A-Za-z0-9_-]{0,40}", prefix):
            raise ValueError(f"a prefix has up to 40 of the characters A-Z a-z 0-9 _ -: {prefix!r}")
        self.prefix = prefix and f"{prefix}."

    def may_block(self, request: Request) -> bool:
        """Returns True if `encode` may call the store."""
        return self.envelopes.store is not None and len(request.content) > INLINE_BYTES_MAX

    def encode(self, request: Request) -> None:
        """Changes a request once, so that its repetitions have the same bytes."""
        if request.scope is not None:
            return
        content, is_declaration = request.content, request.path.startswith("/v1/applications/")
        has_work = self.prefix or self.envelopes.key or self.may_block(request) or is_declaration
        if content and (has_work or ENVELOPE.encode() in content):
            # Only the caller of other requests can repeat them.
            is_own = request.path.startswith(("/v1/leases/", "/v1/dequeue"))
            seed = request.key if self.envelopes.key and not is_own else None
            body = json.loads(content)
            if is_declaration:
                self._declare(body)
            else:
                Encoding(self, seed).change(body)
            request.content = encode(body)
        if self.prefix:
            request.path = NAME_IN_PATH.sub(rf"\g<0>{self.prefix}", request.path)
            request.path = WORKER_IN_PATH.sub(lambda it: worker_name(it[0]), request.path)
        request.scope = self.prefix

    def decode(self, content: bytes, document: Any) -> Any:
        """Opens the document of a response in place. It neither blocks nor raises."""
        if self.prefix or ENVELOPE.encode() in content:
            self._decode(document, document)
        return document

    def complete(self, document: Document, fields: Iterable[str] = LARGE_VALUES) -> Document:
        """Fetches the stored values of a decoded document. Raises if it has an unopened value."""
        for field in fields:
            if field in document.get(STORED, ()):
                document[field] = decode(self.envelopes.open(document[field][ENVELOPE]))
                document[STORED] = [it for it in document[STORED] if it != field]
        check_opened(document)
        return document

    def blinder(self, task: Document) -> Callable[[str], str]:
        """Returns the function for the digests and the names of branches of a job."""
        return self.envelopes.keys[task[KEY]].blind

    def _declare(self, body: Document) -> None:
        for field in ("queues", "schedules"):
            body[field] = {self.prefix + name: it for name, it in body[field].items()}
            for name, settings in body[field].items():
                Encoding(self, name, may_store=False).change(settings)
                if "types" in settings and self.envelopes.is_strict:
                    settings["sealed"] = True
        if (store := self.envelopes.store) is not None and store.keeps is not None:
            body["values_kept_ms"] = milliseconds(store.keeps)

    def _decode(self, node: Any, owner: Document) -> None:
        """`owner` is the task or record that gets the reason why a value stays closed."""
        if type(node) is list:
            for item in node:
                self._decode(item, item)
        for field, value in tuple(node.items()) if type(node) is dict else ():
            try:
                if field in VALUES and is_envelope(value):
                    self._open(node, field, value[ENVELOPE])
                elif field in VALUES:
                    if field == "value" and node.get("kind") in ("failure", "sleep", "children"):
                        self._decode(value, owner)
                elif field in TEXTS and type(value) is str:
                    node[field] = self._opened_text(value)
                elif field == "log":
                    node[field] = [it for line in value for it in self._opened_lines(line)]
                elif field in NAMES:
                    node[field] = renamed(value, lambda it: it.removeprefix(self.prefix))
                elif type(value) in (dict, list) and field not in OPAQUE:
                    self._decode(value, value if field == "task" else owner)
            except (ValueUnavailable, ValueDamaged) as error:
                # The first line of an error says enough, unless a replay needs the message.
                if field in VALUES or field == "message":
                    owner[UNOPENED] = str(error), type(error) is ValueDamaged

    def _open(self, node: Document, field: str, text: str) -> None:
        form, _, rest = text.partition(".")
        if field == "payload" and (key := rest[:8]) in self.envelopes.keys and form != "raw1":
            node[KEY] = key
        if form == "ref1" and self.envelopes.store is not None and field in LARGE_VALUES:
            node.setdefault(STORED, []).append(field)
            return
        try:
            node[field] = json.loads(self.envelopes.open(text).decode())
        except ValueError:
            raise ValueDamaged("a value is not JSON that Python can read") from None

    def _opened_lines(self, line: str) -> list[str]:
        return self._opened_text(line).split("\n") if line.startswith(LINE) else [line]

    def _opened_text(self, text: str) -> str:
        # The error of a step has its type before the envelope.
        before, line, envelope = text.rpartition("\n")[2].rpartition(LINE)
        if not (line and envelope.startswith("siv1.")) or " " in envelope:
            return text
        return before + self.envelopes.open(envelope).decode(errors="ignore")


class Encoding:
    """Changes the body of one request. With a seed, equal bodies get equal bytes."""

    def __init__(self, codec: Codec, seed: str | None, may_store: bool = True) -> None:
        self._envelopes, self._prefix, self._may_store = codec.envelopes, codec.prefix, may_store
        self._nonces = nonces_for(seed)

    def change(self, node: Any, parent: str = "") -> None:
        """Changes a part of the body in place."""
        if type(node) is list:
            for item in node:
                self.change(item, parent)
        is_sealing = self._envelopes.key is not None and parent != "filter"
        for field, value in node.items() if type(node) is dict else ():
            if field in VALUES and not (field == "value" and is_note(node, parent)):
                node[field] = self._value(value, field in LARGE_VALUES)
            elif field == "output":
                node[field] = [self._value(it, False) for it in value]
            elif field == "payload_json":
                node[field] = encode(self._value(json.loads(value), True)).decode()
            elif field == "worker" and self._prefix:
                node[field] = worker_name(self._prefix + value)
            elif field in NAMES:
                node[field] = renamed(value, lambda it: self._prefix + it)
            elif is_sealing and field == "payload_base64":
                raise ValueError("bytes cannot be sealed: encode them as text")
            elif is_sealing and field == "log":
                node[field] = [self._line(encode_text("\n".join(value))[-LOG_BYTES_MAX:])]
            elif is_sealing and field in TEXTS and value:
                bytes_max = STEP_ERROR_BYTES_MAX if parent == "steps" else ERROR_BYTES_MAX
                text = encode_text(value)
                line = self._line(text if field == "message" else shortened(text, bytes_max))
                node[field] = line if field == "message" else f"{headline(value)}\n{line}"
            elif type(value) in (dict, list) and field not in OPAQUE:
                self.change(value, field)

    def _value(self, value: Any, may_store: bool) -> Any:
        content, envelopes = encode_strictly(value), self._envelopes
        text = envelopes.seal(content, next(self._nonces), may_store and self._may_store)
        if text is None and is_envelope(value):
            text = f"raw1.{content.decode()}"
        return value if text is None else {ENVELOPE: text}

    def _line(self, content: bytes) -> str:
        return f"{LINE}{self._envelopes.seal(content, next(self._nonces))}"


def nonces_for(seed: str | None) -> Iterator[bytes]:
    """Yields different nonces. The cipher stays safe if a seed is used again."""
    start = os.urandom(NONCE_BYTES) if seed is None else hashlib.sha256(seed.encode()).digest()
    for number in itertools.count(int.from_bytes(start[:NONCE_BYTES], "big")):
        yield (number % 256**NONCE_BYTES).to_bytes(NONCE_BYTES, "big")


def is_envelope(value: Any) -> bool:
    """Returns True for a value with the shape of an envelope."""
    return type(value) is dict and len(value) == 1 and type(value.get(ENVELOPE)) is str


def is_note(node: Document, parent: str) -> bool:
    """Returns True if the `value` of a record is the library's own."""
    if parent == "records":
        return node["kind"] != "result" or node["name"] in NOTES
    return "tasks" in node


def renamed(value: Any, rename: Callable[[str], str]) -> Any:
    """Changes a name, or a list of names."""
    if type(value) is list:
        return [renamed(it, rename) for it in value]
    return rename(value) if type(value) is str else value


def worker_name(name: str) -> str:
    """Shortens a name that its prefix has made too long."""
    return name if len(name) <= 80 else name[:72] + hashlib.sha256(name.encode()).hexdigest()[:8]


def encode_text(text: str) -> bytes:
    """Returns UTF-8, with escapes for lone surrogates."""
    return text.encode(errors="backslashreplace")


def shortened(text: bytes, bytes_max: int) -> bytes:
    """Cuts the middle of an error, because its end lets a producer rebuild the exception."""
    head = bytes_max // 10
    return (
        text
        if len(text) <= bytes_max
        else b"%s\n...\n%s" % (text[:head], text[head + 5 - bytes_max :])
    )


def headline(error: str) -> str:
    """Returns the class of an exception and its place in the code, which stay readable."""
    found = re.match(r'{"exception":"[^:"]*:([\w.<>]{1,50})', error.rpartition("\n")[2])
    # A message can look like a frame, with a name for which `Path.is_file` would raise.
    places = [it for it in PLACE.findall(error) if found and os.path.isfile(it[0])]  # noqa: PTH113
    place = f" at {Path(places[-1][0]).name:.40}:{places[-1][1]:.6}" if places else ""
    name = error if error == "time limit exceeded" else found[1] if found else "error"
    return f"{name}{place} (sealed)"
