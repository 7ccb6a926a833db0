"""The input streams from which `archive_helper` reads an archive. Imports only the standard library."""

import io
import os
import re
import socket
import tarfile
from collections.abc import Generator
from contextlib import contextmanager
from typing import Any

CHUNK_SIZE = 1 << 18
"""Bytes read and written at a time; small enough to stay in the CPU cache."""
_FOREVER = 1_000_000.0
_MAX_LINE = 4096
_CHUNK = re.compile(rb"([0-9a-fA-F]+)[ \t]*(;.*)?")


@contextmanager
def receive_archive(connection: socket.socket) -> Generator[Any]:
    """Yield a stream of the tar archive that a Docker client is uploading through the Engine API server.

    `connection` is a Unix socket to that server. The server first sends a single byte, and then the archive. To that
    byte it may attach the file descriptor of the client's HTTP connection. If it does, it sends only the start of the
    request body, in HTTP chunked encoding, and the rest is read directly from the client.
    """
    _, clients, _, _ = socket.recv_fds(connection, 1, 1)
    with connection.makefile("rb") as sent:
        if not clients:
            yield sent
            return
        with socket.socket(fileno=clients[0]) as client:
            client.settimeout(_FOREVER)  # Keep the socket non-blocking, because the Engine API shares it.
            chunks = _Chunks(_PrefixedReader(sent.read(), client))
            yield chunks
            while chunks.read(
                CHUNK_SIZE
            ):  # Read past the archive's end, or the client fails to send the rest.
                pass


class _PrefixedReader(io.RawIOBase):
    """Reads from a connection whose first bytes were already read by another process."""

    def __init__(self, prefix: bytes, connection: socket.socket) -> None:
        self._prefix = io.BytesIO(prefix)
        self._connection = connection

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any, /) -> int:  # Any: a writable buffer
        size = self._prefix.readinto(buffer) or self._connection.recv_into(buffer)
        if not size:
            raise tarfile.ReadError("the client has disconnected")
        return size


class _Chunks(io.RawIOBase):
    """Decodes an HTTP body in chunked transfer encoding (RFC 9112, 7.1)."""

    def __init__(self, body: io.RawIOBase) -> None:
        self._body = io.BufferedReader(body, 2 * CHUNK_SIZE)
        self._remaining: int | None = 0
        """Bytes left in the current chunk; None after the last chunk."""

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any, /) -> int:
        if self._remaining == 0:
            self._remaining = self._next_size()
        if self._remaining is None:
            return 0
        size = self._body.readinto(memoryview(buffer)[: self._remaining])
        self._remaining -= size
        return size

    def _next_size(self) -> int | None:
        found = _CHUNK.fullmatch(self._line() or self._line())  # an empty line ends the previous chunk
        if found is None:
            raise tarfile.ReadError("the request body is not valid chunked encoding")
        if size := int(found[1], 16):
            return size
        while self._line():  # trailers
            pass
        return None

    def _line(self) -> bytes:
        return self._body.readline(_MAX_LINE).rstrip()


class ForwardOnlyReader(io.BufferedReader):
    """Wraps a stream as a file that can only seek forward.

    This is faster than tarfile's stream mode, which copies each chunk twice.
    """

    def __init__(self, source: Any) -> None:  # Any: an object with `readinto`
        super().__init__(source)
        self._position = 0

    def is_uncompressed(self) -> bool:
        """Return whether the stream is an uncompressed tar archive, judging by the POSIX and GNU header magic."""
        return self.peek(tarfile.BLOCKSIZE)[257:262] == b"ustar"

    def read(self, size: int | None = -1, /) -> bytes:
        data = super().read(size)
        self._position += len(data)
        return data

    def tell(self) -> int:
        return self._position

    def seek(self, position: int, whence: int = os.SEEK_SET, /) -> int:
        if whence != os.SEEK_SET or position < self._position:
            raise tarfile.StreamError("seeking backwards is not allowed")
        while position > self._position and self.read(min(position - self._position, CHUNK_SIZE)):
            pass
        return self._position
