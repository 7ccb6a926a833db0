"""Decrypts the values of one SOPS file with its data key, and verifies the file's MAC."""

import base64
import hashlib
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import NamedTuple

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

KeyPath = tuple[str, ...]
"""The mapping keys that lead to a value. Positions in lists do not count."""
_ENCRYPTED = re.compile(
    r"ENC\[AES256_GCM,data:([^,]+),iv:([^,]+),tag:([^,]+),type:(str|bytes|int|float|bool|time|comment)\]"
)
_SYNTAX = {"int": r"-?\d+", "float": r"-?[\d.]+|[-+]Inf|NaN", "bool": "True|False", "time": r"[\dTZ:.+-]+"}


class Value(NamedTuple):
    text: str
    """The text that the MAC covers. Surrogates stand for bytes that are not UTF-8."""
    type: str = "str"

    @property
    def literal(self) -> str:
        return self.text.lower() if self.type == "bool" else self.text


class Decryptor:
    """Takes a file's values in order. Its methods raise ValueError if the file was altered."""

    def __init__(self, data_key: bytes, metadata: Mapping[str, str]) -> None:
        self._cipher = AESGCM(data_key)
        self._metadata = metadata
        self._only_encrypted = metadata.get("mac_only_encrypted", "").lower() == "true"
        self._mac = hashlib.sha512(hashlib.sha256(b"sops").digest() if self._only_encrypted else b"")

    def value(self, path: KeyPath, value: Value) -> Value:
        encrypted = bool(value.text) and self._is_encrypted(path, value.text)
        if encrypted:
            value = self._decrypt(value.text, ":".join(path) + ":")
            if not re.fullmatch(_SYNTAX.get(value.type, "(?s).*"), value.text):
                raise ValueError("wrong type")  # the MAC does not cover types
        if value.type != "comment" and (encrypted or not self._only_encrypted):
            self._mac.update(value.text.encode(errors="surrogateescape"))
        return value

    def comment(self, paths: Iterable[KeyPath], text: str) -> str:
        """Decrypt a comment that belongs to one of `paths`. As in SOPS, any other comment stays as it is."""
        for path in paths:
            with suppress(ValueError):
                comment = self._decrypt(text, ":".join(path) + ":").text
                return comment.replace("\n", " ")  # the MAC omits comments, so they must not add entries
        return text

    def verify(self) -> None:
        expected = self._decrypt(self._metadata["mac"], self._metadata["lastmodified"])
        if expected.text != self._mac.hexdigest().upper():
            raise ValueError("wrong MAC")

    def _is_encrypted(self, path: KeyPath, text: str) -> bool:
        if suffix := self._metadata.get("unencrypted_suffix"):
            return not any(key.endswith(suffix) for key in path)
        if suffix := self._metadata.get("encrypted_suffix"):
            return any(key.endswith(suffix) for key in path)
        # A file's regular expressions could run for hours, and would prove nothing: the MAC does not cover them.
        return _ENCRYPTED.fullmatch(text) is not None

    def _decrypt(self, text: str, context: str) -> Value:
        if match := _ENCRYPTED.fullmatch(text):
            data, nonce, tag = (base64.b64decode(part, validate=True) for part in match.group(1, 2, 3))
            with suppress(InvalidTag):
                plain = self._cipher.decrypt(nonce, data + tag, context.encode(errors="surrogateescape"))
                return Value(plain.decode(errors="surrogateescape"), match[4].replace("bytes", "str"))
        raise ValueError("not a value of this file")
