"""The ways in which an archive comes to `inside`. The standard library alone is imported."""

from __future__ import annotations

import io
import os
import re
import socket
import tarfile
from collections.abc import Generator
from contextlib import contextmanager
from typing import Any

PIECE = 1 << 18
"""Bytes that are read and written at a time: so many stay in the processor's cache."""
_FOR_EVER = 1_000_000.0
_LONGEST_LINE = 4096
_CHUNK = re.compile(rb"([0-9a-fA-F]+)[ \t]*(;.*)?")


@contextmanager
def handed_over(connection: socket.socket) -> Generator[Any]:
    """The archive that the Engine API sends after one byte. With that byte may come its client's own connection: then
    the archive is in HTTP's chunks, and goes on there."""
    _, clients, _, _ = socket.recv_fds(connection, 1, 1)
    with connection.makefile("rb") as sent:
        if not clients:
            yield sent
            return
        with socket.socket(fileno=clients[0]) as client:
            client.settimeout(_FOR_EVER)  # it must not block: the Engine API has it, too
            chunks = _Chunks(_Resumed(sent.read(), client))
            yield chunks
            while chunks.read(PIECE):  # what follows the archive's end: a client that cannot send it fails
                pass


class _Resumed(io.RawIOBase):
    """What comes over a connection, of which another has read the beginning."""

    def __init__(self, begun: bytes, connection: socket.socket) -> None:
        self._begun = io.BytesIO(begun)
        self._connection = connection

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any, /) -> int:  # Any: whatever has room for bytes
        size = self._begun.readinto(buffer) or self._connection.recv_into(buffer)
        if not size:
            raise tarfile.ReadError("the client has gone away")
        return size


class _Chunks(io.RawIOBase):
    """What is in a body of chunks (RFC 9112, 7.1)."""

    def __init__(self, body: io.RawIOBase) -> None:
        self._body = io.BufferedReader(body, 2 * PIECE)
        self._left: int | None = 0
        """Bytes of the present chunk; None after the last."""

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any, /) -> int:
        if self._left == 0:
            self._left = self._next_size()
        if self._left is None:
            return 0
        size = self._body.readinto(memoryview(buffer)[: self._left])
        self._left -= size
        return size

    def _next_size(self) -> int | None:
        found = _CHUNK.fullmatch(self._line() or self._line())  # an empty one ends the chunk before
        if found is None:
            raise tarfile.ReadError("the request's body is not in chunks")
        if size := int(found[1], 16):
            return size
        while self._line():  # trailers
            pass
        return None

    def _line(self) -> bytes:
        return self._body.readline(_LONGEST_LINE).rstrip()


class ForwardOnlyReader(io.BufferedReader):
    """A stream as a file in which one can go forward. Of a file tarfile hands on what it reads; of a stream it copies
    each piece twice."""

    def __init__(self, source: Any) -> None:  # Any: whatever has `readinto`
        super().__init__(source)
        self._place = 0

    def plain(self) -> bool:
        """Whether a tar archive comes that is not compressed: by the magic of POSIX's and GNU's headers."""
        return self.peek(tarfile.BLOCKSIZE)[257:262] == b"ustar"

    def read(self, size: int | None = -1, /) -> bytes:
        data = super().read(size)
        self._place += len(data)
        return data

    def tell(self) -> int:
        return self._place

    def seek(self, place: int, whence: int = os.SEEK_SET, /) -> int:
        if whence != os.SEEK_SET or place < self._place:
            raise tarfile.StreamError("seeking backwards is not allowed")
        while place > self._place and self.read(min(place - self._place, PIECE)):
            pass
        return self._place
