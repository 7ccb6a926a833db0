"""Lets another process take over reading an upload directly from the client's connection.

When a handler starts, the HTTP server has already read part of the body, and does not expose where in the chunked
encoding it stopped. The raw bytes of each upload are therefore recorded as they arrive. The other process gets the
recorded bytes first, and reads the rest from the socket."""

import asyncio
from collections.abc import Generator
from contextlib import contextmanager

from aiohttp import hdrs, web

MAX_RECORDED = 4 << 20
"""The maximum number of bytes of an upload that are recorded. This is ample, because the HTTP server buffers much less
before it pauses and waits for a handler to read the body."""
_UPLOAD = b"PUT "
_LENT = web.RequestKey("lent", bool)


class Recorder(asyncio.Protocol):
    """Wraps the HTTP server's protocol on a connection without TLS, and keeps a copy of the raw bytes of an incoming
    upload. Another process can then take over reading the upload (see `lend_socket`)."""

    def __init__(self, server: asyncio.Protocol) -> None:
        self._server = server
        self.upload: bytearray | None = bytearray()
        """The bytes received since the last response, or None if they are not the start of an upload."""
        self.connection_made, self.connection_lost = server.connection_made, server.connection_lost
        self.pause_writing, self.resume_writing = server.pause_writing, server.resume_writing
        self.eof_received = server.eof_received

    def data_received(self, data: bytes) -> None:
        if self.upload is not None:
            self.upload += data
            if len(self.upload) > MAX_RECORDED or not _UPLOAD.startswith(self.upload[: len(_UPLOAD)]):
                self.upload = None
        self._server.data_received(data)


def _recorder(request: web.Request) -> Recorder | None:
    protocol = request.transport.get_protocol() if request.transport is not None else None
    return protocol if isinstance(protocol, Recorder) else None


async def reset_recording(request: web.Request, response: web.StreamResponse) -> None:
    """Discard the copy of the request's raw bytes that `Recorder` has kept. Called just before the response is sent,
    because any further bytes on the connection belong to the next request.

    If another process has read the request body directly from the socket (see `lend_socket`), the response also closes
    the connection."""
    if _LENT in request:
        response.headers[hdrs.CONNECTION] = "close"
    if (recorder := _recorder(request)) is not None:
        recorder.upload = bytearray() if request.content.is_eof() else None


@contextmanager
def lend_socket(request: web.Request) -> Generator[tuple[bytes, int] | None]:
    """Let another process read a chunked upload directly from the client's socket. Yields the raw body received so far
    and the descriptor from which to read the rest, or None if the body must be read normally."""
    recorder, transport = _recorder(request), request.transport
    upload = recorder.upload if recorder is not None else None
    head, _, body = bytes(upload or b"").partition(b"\r\n\r\n")
    if (
        not isinstance(transport, asyncio.Transport)
        or not head.startswith(_UPLOAD + request.raw_path.encode(errors="surrogateescape") + b" ")
        or request.headers.get(hdrs.TRANSFER_ENCODING) != "chunked"
        or hdrs.CONTENT_ENCODING in request.headers
        or request.content.is_eof()
    ):
        yield None
        return
    request[_LENT] = True
    request.protocol.close()  # closes after the response; until then it discards incoming data
    transport.pause_reading()
    try:
        yield body, transport.get_extra_info("socket").fileno()
    finally:
        transport.resume_reading()
