"""Writes and reads the images and volumes in a backup file. They are stored as archives after the cluster state. If the
backup has a passphrase, they are encrypted too.

Images are in Docker's archive format, and volumes are tar archives. The file consists of:

- the state, as `manager.store.backup` writes it;
- a 16-byte salt and an 8-byte nonce;
- chunks, each with a four-byte length prefix, a type letter (v: start of the named volume; d: data; e: end of the
  archive; z: end of all archives) and the data. With a passphrase each is encrypted with AES-256-GCM, using the nonce
  followed by the chunk's number;
- the length of the state in eight bytes, and "PYSWARM IMAGES 1\\n".
"""

import secrets
import struct
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from manager.store.backup import FOOTER, passphrase_key, state_length
from pyswarm.errors import Invalid

_SALT, _NONCE = 16, 8
_VOLUME, _DATA, _END, _LAST = b"v", b"d", b"e", b"z"


@dataclass(frozen=True, slots=True)
class Archive:
    pieces: Iterator[bytes]
    volume: str = ""
    """The volume's name, or "" for images."""


class _Seal:
    """Encrypts and decrypts the chunks of a backup, if it has a passphrase. Each chunk's nonce includes its sequence
    number, so decryption fails if chunks were dropped or reordered."""

    def __init__(self, passphrase: str, salt: bytes, nonce: bytes) -> None:
        self._cipher = AESGCM(passphrase_key(passphrase, salt)) if passphrase else None
        self._nonce = nonce
        self._number = 0

    def _next(self) -> bytes:
        self._number += 1
        return self._nonce + struct.pack(">I", self._number)

    def close(self, chunk: bytes) -> bytes:
        return self._cipher.encrypt(self._next(), chunk, FOOTER) if self._cipher is not None else chunk

    def open(self, chunk: bytes) -> bytes:
        return self._cipher.decrypt(self._next(), chunk, FOOTER) if self._cipher is not None else chunk


class Writer:
    """Appends image and volume archives to a backup file, after the cluster state."""

    def __init__(self, file: IO[bytes], seal: _Seal) -> None:
        self._file = file
        self._seal = seal

    def begin_volume(self, name: str) -> None:
        """Start the archive of this volume."""
        self._put(_VOLUME + name.encode())

    def write(self, data: bytes) -> None:
        """Append bytes to the current archive."""
        self._put(_DATA + data)

    def end(self) -> None:
        """End the current archive."""
        self._put(_END)

    def finish(self) -> None:
        self._put(_LAST)

    def _put(self, chunk: bytes) -> None:
        sealed = self._seal.close(chunk)
        self._file.write(struct.pack(">I", len(sealed)) + sealed)


@contextmanager
def adding(path: Path, passphrase: str) -> Generator[Writer]:
    """Yield a writer that appends image and volume archives to a backup that has none yet. If the block fails, the
    file is no longer a valid backup."""
    length = path.stat().st_size
    salt, nonce = secrets.token_bytes(_SALT), secrets.token_bytes(_NONCE)
    with path.open("ab") as file:
        file.write(salt + nonce)
        writer = Writer(file, _Seal(passphrase, salt, nonce))
        yield writer
        writer.finish()
        file.write(struct.pack(">Q", length) + FOOTER)


def archives(path: Path, passphrase: str) -> Iterator[Archive]:
    """Yield the archives in a backup. Each must be read completely before the next. Raises Invalid if the file is
    damaged or has a different passphrase."""
    length = state_length(path)
    if length is None:
        return
    with path.open("rb") as file:
        file.seek(length)
        seal = _Seal(passphrase, file.read(_SALT), file.read(_NONCE))
        while (chunk := _read(file, seal))[:1] != _LAST:
            volume = chunk[1:].decode() if chunk[:1] == _VOLUME else ""
            yield Archive(_archive(file, seal, _read(file, seal) if volume else chunk), volume)


def _archive(file: IO[bytes], seal: _Seal, chunk: bytes) -> Iterator[bytes]:
    while chunk[:1] == _DATA:
        yield chunk[1:]
        chunk = _read(file, seal)


def _read(file: IO[bytes], seal: _Seal) -> bytes:
    head = file.read(4)
    size = struct.unpack(">I", head)[0] if len(head) == 4 else 0
    sealed = file.read(size)
    try:
        chunk = seal.open(sealed)
    except InvalidTag, ValueError:
        chunk = b""
    if len(sealed) != size or chunk[:1] not in (_VOLUME, _DATA, _END, _LAST):
        raise Invalid("the backup's images are damaged, or the passphrase is wrong")
    return chunk
