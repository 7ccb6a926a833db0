"""A request's body as it comes over the connection, for a program that reads the rest of it by itself.

The HTTP server has read some of it when a handler begins, and does not tell where in a chunk it has stopped. So what
arrives of an upload is kept until then.
"""

from __future__ import annotations

import asyncio
from collections.abc import Generator
from contextlib import contextmanager

from aiohttp import hdrs, web

KEPT = 4 << 20
"""Bytes; the HTTP server stops reading at a fraction of it while nobody asks for the body."""
_UPLOAD = b"PUT "
_LENT = web.RequestKey("lent", bool)


class Recorder(asyncio.Protocol):
    """Stands in front of the HTTP server's protocol on a connection without TLS."""

    def __init__(self, server: asyncio.Protocol) -> None:
        self._server = server
        self.upload: bytearray | None = bytearray()
        """What has come since the last answer; None if that is no upload from its first byte on."""
        self.connection_made, self.connection_lost = server.connection_made, server.connection_lost
        self.pause_writing, self.resume_writing = server.pause_writing, server.resume_writing
        self.eof_received = server.eof_received

    def data_received(self, data: bytes) -> None:
        if self.upload is not None:
            self.upload += data
            if len(self.upload) > KEPT or not _UPLOAD.startswith(self.upload[: len(_UPLOAD)]):
                self.upload = None
        self._server.data_received(data)


def _recorder(request: web.Request) -> Recorder | None:
    protocol = request.transport.get_protocol() if request.transport is not None else None
    return protocol if isinstance(protocol, Recorder) else None


async def answering(request: web.Request, response: web.StreamResponse) -> None:
    """Before each answer: what comes after it is another request, or the connection ends."""
    if _LENT in request:
        response.headers[hdrs.CONNECTION] = "close"
    if (recorder := _recorder(request)) is not None:
        recorder.upload = bytearray() if request.content.is_eof() else None


@contextmanager
def lent(request: web.Request) -> Generator[tuple[bytes, int] | None]:
    """What has come of a body in chunks, and the descriptor from which the borrower reads the rest during the block.
    None for a body that has to be read the usual way."""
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
    request.protocol.close()  # once it has answered; until then it drops what comes
    transport.pause_reading()
    try:
        yield body, transport.get_extra_info("socket").fileno()
    finally:
        transport.resume_reading()
