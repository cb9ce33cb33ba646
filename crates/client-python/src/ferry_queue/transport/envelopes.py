"""Seals, stores and opens single values. docs/internals/envelopes.md has the format."""

from __future__ import annotations

import base64
import hashlib
import hmac
import inspect
import logging
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Protocol

from ferry_queue.errors import ValueDamaged, ValueUnavailable
from ferry_queue.options import Duration
from ferry_queue.transport.credentials import read_text

KEYS_FILE = "FERRY_SEALING_KEYS_FILE"
PLAIN = "plain"
NONCE_BYTES = 12
# Larger values go to the store, if there is one.
INLINE_BYTES_MAX = 64 << 10
# Seconds after which a worker offers the store a value of finished work again.
STORE_PAUSE = 2.0

log = logging.getLogger("ferry_queue.client")


class ValueStore(Protocol):
    """Keeps large values for an application. Any thread may call it."""

    @property
    def keeps(self) -> Duration | None:
        """The time after which the store drops a value, or None if it never does."""

    def put(self, name: str, data: bytes, /) -> object:
        """Stores bytes. The same name always has the same bytes."""

    def get(self, name: str, /) -> bytes | None:
        """Returns None only if the store certainly lacks the name. Raises in an outage."""


class Key:
    """The keys that one line of the list stands for."""

    def __init__(self, secret: bytes) -> None:
        try:
            from cryptography.hazmat.primitives.ciphers.aead import AESGCMSIV
            from cryptography.hazmat.primitives.hashes import SHA256
            from cryptography.hazmat.primitives.kdf.hkdf import HKDF
        except ImportError as error:
            raise ImportError("sealing needs `pip install ferry-queue[sealing]`") from error
        derived = HKDF(SHA256(), 68, None, b"ferry sealing 1").derive(secret)
        self._cipher, self._naming = AESGCMSIV(derived[:32]), derived[32:64]
        self.id = derived[64:].hex()
        self._header = f"siv1.{self.id}".encode()

    def seal(self, nonce: bytes, content: bytes) -> bytes:
        """Returns the nonce, the ciphertext and the tag."""
        return nonce + self._cipher.encrypt(nonce, content, self._header)

    def open(self, data: bytes) -> bytes:
        """Reverses `seal`."""
        try:
            return self._cipher.decrypt(data[:NONCE_BYTES], data[NONCE_BYTES:], self._header)
        except Exception:
            raise ValueDamaged(f"a value that the key {self.id} has sealed is damaged") from None

    def blind(self, name: str) -> str:
        """Returns a digest from which nobody without the key can guess the name."""
        return hmac.digest(self._naming, name.encode(), "sha256")[:6].hex()


class Envelopes:
    """The keys and the store of an application."""

    def __init__(self, lines: str | Iterable[str] | None, store: ValueStore | None) -> None:
        """Without `lines`, it reads the file that the environment names."""
        source = "`sealing_keys`"
        if lines is None and (file := os.environ.get(KEYS_FILE)):
            # The variable may hold a key by mistake.
            if not Path(file).exists():
                raise ValueError(f"{KEYS_FILE} must name a file, which is missing")
            source, lines = file, read_text(file)
        words = (lines if isinstance(lines, str) else " ".join(map(str, lines or ()))).split()
        if lines is not None and not words:
            raise ValueError(f"{source} contains no sealing key")
        if store is not None and not is_store(store):
            raise TypeError(
                "a store needs the methods put and get, which must not be async, "
                "and keeps: a duration, or None for no limit"
            )
        keys = [key_of(it, source, at) for at, it in enumerate(words, 1)]
        self.keys = {key.id: key for key in keys if key}
        # The key that seals.
        self.key = keys[0] if keys else None
        # True if all producers seal, so that queues can refuse plain values.
        self.is_strict = bool(keys) and all(keys)
        self.store = store

    def seal(self, content: bytes, nonce: bytes, may_store: bool = False) -> str | None:
        """Returns the text of an envelope, or None if the value needs none. Storing blocks."""
        key = self.key
        data = key.seal(nonce, content) if key else content
        if may_store and self.store is not None and len(content) > INLINE_BYTES_MAX:
            name = hashlib.sha256(data).hexdigest()
            try:
                self.store.put(name, data)
            except Exception as error:
                log.warning("the store has not taken a value: %r", error)
                raise ValueUnavailable(f"the store has not taken a value: {error!r}") from error
            return f"ref1.{key.id if key else PLAIN}.{name}.{len(content)}"
        if key is None:
            return None
        return f"siv1.{key.id}.{base64.urlsafe_b64encode(data).rstrip(b'=').decode()}"

    def open(self, text: str) -> bytes:
        """Returns the content of an envelope. It blocks if the store has that."""
        form, _, rest = text.partition(".")
        key_id, _, data = rest.partition(".")
        if form == "raw1":
            return rest.encode()
        if form not in ("siv1", "ref1"):
            raise ValueUnavailable(f"a value has the form {form[:8]!r}: upgrade this library")
        if form == "ref1" and key_id == PLAIN:
            return self._fetch(data.partition(".")[0])
        if (key := self.keys.get(key_id)) is None:
            raise ValueUnavailable(f"a value needs the key {key_id[:8]}: add it to {KEYS_FILE}")
        return key.open(self._fetch(data.partition(".")[0]) if form == "ref1" else unpacked(data))

    def _fetch(self, name: str) -> bytes:
        if len(name) != 64 or name.strip("0123456789abcdef"):
            raise ValueDamaged("the name of a stored value is damaged")
        if self.store is None:
            raise ValueUnavailable("a value is in a store: give the application its `store`")
        try:
            data = self.store.get(name)
        except Exception as error:
            raise ValueUnavailable(f"the store has not returned {name}: {error!r}") from error
        if data is None or hashlib.sha256(data).hexdigest() != name:
            state = "missing from" if data is None else "damaged in"
            raise ValueDamaged(f"the value {name} is {state} the store")
        return data


def is_store(store: object) -> bool:
    """Nobody would await a coroutine, so its value would be lost."""
    methods = [getattr(store, it, None) for it in ("put", "get")]
    return hasattr(store, "keeps") and all(
        callable(it) and not inspect.iscoroutinefunction(it) for it in methods
    )


def key_of(word: str, source: str, number: int) -> Key | None:
    """Returns None for `plain`. Its error does not show the key."""
    if word == PLAIN:
        return None
    if len(secret := unpacked(word.rstrip("="))) != 32:
        raise ValueError(
            f"key {number} of {source} is not 32 bytes in base64: "
            "create one with `openssl rand -base64 32`"
        )
    return Key(secret)


def unpacked(text: str) -> bytes:
    """Decodes base64 without padding. Returns nothing for other texts."""
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), b"-_", validate=True)
    except ValueError:
        return b""
