"""Encryption at rest ("sealing") of secrets and stored objects, so that the store is useless without the managers' key.

It uses AES-256-GCM with a key that each manager keeps in its state directory (mode 0600). The first byte of sealed data
is the format and the next four identify the key, so a wrong key can be distinguished from corruption."""

import hashlib
import os
import secrets
from collections.abc import Sequence
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from manager.store import DamagedData
from pyswarm.errors import Fatal, Invalid
from pyswarm.host.nodeconfig import write_private

KEY_BYTES = 32
_FORMAT = b"\x01"
_NONCE_BYTES = 12
_ID_BYTES = 4
_HEADER = len(_FORMAT) + _ID_BYTES


def new_key() -> bytes:
    return secrets.token_bytes(KEY_BYTES)


class Sealer:
    """Encrypts and decrypts stored data. It holds a list of keys, so that keys can be rotated: the first key encrypts,
    and any of them can decrypt."""

    def __init__(self, *keys: bytes) -> None:
        if not keys or any(len(key) != KEY_BYTES for key in keys):
            raise Invalid(f"an encryption key must have {KEY_BYTES} bytes")
        self._ciphers = {_key_id(key): AESGCM(key) for key in keys}
        self._keys = keys

    @property
    def keys(self) -> Sequence[bytes]:
        """The keys, for backups and for sending to a joining manager over mutual TLS."""
        return self._keys

    def seal(self, data: bytes) -> bytes:
        """Encrypt data. Empty data stays empty, because its absence is not a secret."""
        if not data:
            return b""
        name, cipher = next(iter(self._ciphers.items()))
        nonce = secrets.token_bytes(_NONCE_BYTES)
        header = _FORMAT + name
        return header + nonce + cipher.encrypt(nonce, data, header)

    def open(self, sealed: bytes) -> bytes:
        """Decrypt data. Raises Fatal if the data is corrupt, or was encrypted with a key that this manager does not
        have."""
        if not sealed:
            return b""
        header, rest = sealed[:_HEADER], sealed[_HEADER:]
        if header[:1] != _FORMAT or len(rest) <= _NONCE_BYTES:
            raise DamagedData("encrypted data in the store is damaged: restore a backup")
        cipher = self._ciphers.get(header[1:])
        if cipher is None:
            raise Fatal(
                "data in the store was encrypted with another key than the one that this manager has: "
                "restore the manager's file `seal.key` from a backup, or let this manager leave and join "
                "again"
            )
        try:
            return cipher.decrypt(rest[:_NONCE_BYTES], rest[_NONCE_BYTES:], header)
        except InvalidTag:
            raise DamagedData("encrypted data in the store is damaged: restore a backup") from None

    def save(self, path: Path) -> None:
        """Write the keys atomically to a file that only its owner can read."""
        write_private(path, "".join(f"{key.hex()}\n" for key in self._keys).encode())

    @classmethod
    def load(cls, path: Path) -> Sealer:
        """Load the keys. Raises Fatal if the file is missing, corrupt or accessible to other users."""
        try:
            text = path.read_text()
            mode = path.stat().st_mode
        except OSError as error:
            raise Fatal(
                f"cannot read the encryption key {path} ({error.strerror}): restore it from a backup, or "
                "let this manager leave and join again"
            ) from None
        if mode & 0o077:
            raise Fatal(
                f"the encryption key {path} is accessible to other users: fix that with `chmod 600 {path}`"
            )
        try:
            return cls(*(bytes.fromhex(line) for line in text.split()))
        except ValueError, Invalid:
            raise Fatal(
                f"the encryption key {path} is damaged: restore it from a backup, or let this manager leave "
                "and join again"
            ) from None

    @classmethod
    def create(cls, path: Path) -> Sealer:
        """Create a new key in a new file. Raises FileExistsError instead of overwriting a key."""
        os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))
        sealer = cls(new_key())
        sealer.save(path)
        return sealer


def _key_id(key: bytes) -> bytes:
    return hashlib.sha256(b"pyswarm sealing key" + key).digest()[:_ID_BYTES]
