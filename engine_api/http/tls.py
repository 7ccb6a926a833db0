"""TLS connections that the client may half-close.

Docker's clients send `close_notify` at the end of their input, and keep reading the output. asyncio's TLS transport
closes both directions at that point. This one lets the protocol's `eof_received` decide, as a plain socket does."""

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any, cast

log = logging.getLogger(__name__)

RECORD_SIZE = 16 * 1024
LINGER = 30.0
"""Seconds that a closing connection waits for the client to close its half."""


class TlsConnection(asyncio.Transport, asyncio.Protocol):
    """The server's side of TLS: the protocol of a TCP transport, and the transport of the protocol above it.

    It passes on every complete record at once, so back pressure in both directions is that of the TCP transport."""

    _tcp: asyncio.Transport

    def __init__(self, context: ssl.SSLContext, serve: Callable[[], asyncio.Protocol]) -> None:
        """`serve` creates the protocol, once the handshake has succeeded."""
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        super().__init__({"ssl_object": self._tls, "sslcontext": context})
        self._serve = serve
        self._protocol = asyncio.Protocol()
        self._established = self._input_ended = False
        self._linger: asyncio.TimerHandle | None = None
        self.handshake_ended = asyncio.Event()
        """Set when the handshake has succeeded, or the connection is lost."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._tcp = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        if self._input_ended or self.is_closing():
            return
        self._incoming.write(data)
        try:
            plaintext, ended = self._decrypt()
        except ssl.SSLError as error:
            log.info("TLS with a Docker client failed: %s", error)
            self._flush()
            self.abort()
            return
        self._flush()
        if plaintext:
            self._protocol.data_received(plaintext)
        if ended:
            self.eof_received()

    def _decrypt(self) -> tuple[bytes, bool]:
        """Return the content of the complete records, and whether `close_notify` followed them."""
        records: list[bytes] = []
        try:
            if not self._established:
                self._tls.do_handshake()
                self._established, self._protocol = True, self._serve()
                self._protocol.connection_made(self)
                self.handshake_ended.set()
            while record := self._tls.read(RECORD_SIZE):
                records.append(record)
        except ssl.SSLWantReadError:
            return b"".join(records), False
        return b"".join(records), True

    def _flush(self) -> None:
        self._tcp.write(self._outgoing.read())

    def eof_received(self) -> bool:
        if not self._input_ended:
            self._input_ended = True
            if self.is_closing() or not self._protocol.eof_received():
                self.close()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        if self._linger is not None:
            self._linger.cancel()
        self.handshake_ended.set()
        self._protocol.connection_lost(exc)

    def pause_writing(self) -> None:
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        self._protocol.resume_writing()

    def write(self, data: bytes | bytearray | memoryview[Any]) -> None:
        if data and not self.is_closing():
            self._tls.write(data)
            self._flush()

    def close(self) -> None:
        """Send `close_notify`, and discard input until it ends. Closing a socket that still receives input would reset
        the connection, and lose the end of the output."""
        if not self.is_closing():
            self._linger = asyncio.get_running_loop().call_later(LINGER, self._tcp.close)
            with suppress(ssl.SSLError):
                self._tls.unwrap()
            self._flush()
            with suppress(OSError):
                self._tcp.write_eof()
            self._tcp.resume_reading()
        if self._input_ended:
            self._tcp.close()

    def abort(self) -> None:
        self._tcp.abort()

    def is_closing(self) -> bool:
        return self._linger is not None or self._tcp.is_closing()

    def can_write_eof(self) -> bool:
        return False

    def pause_reading(self) -> None:
        self._tcp.pause_reading()

    def resume_reading(self) -> None:
        self._tcp.resume_reading()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._tcp.set_write_buffer_limits(high, low)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return super().get_extra_info(name, self._tcp.get_extra_info(name, default))

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = cast("asyncio.Protocol", protocol)


async def accept_tls(
    serve: Callable[[], asyncio.Protocol], accepted: socket.socket, context: ssl.SSLContext, seconds: float
) -> asyncio.Transport:
    """Serve a socket over TLS. The returned transport is closed unless the handshake succeeded within `seconds`."""
    loop = asyncio.get_running_loop()
    _, connection = await loop.connect_accepted_socket(lambda: TlsConnection(context, serve), accepted)
    deadline = loop.call_later(seconds, connection.abort)
    await connection.handshake_ended.wait()
    deadline.cancel()
    return connection
