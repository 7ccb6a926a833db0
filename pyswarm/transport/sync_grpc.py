"""Makes sequential calls to a manager's local socket without the gRPC library or an event loop.

Starting the library or an event loop takes longer than all the work of `pyswarm service ls`. This module implements the
subset of gRPC over HTTP/2 that one call at a time needs (RFC 9113, RFC 7541, gRPC's PROTOCOL-HTTP2.md), so managers of
every release understand it. A response outside that subset raises `NotUnderstood`, and the caller retries with the gRPC
library. See ADR 0182.
"""

import socket
import struct
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Iterable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from google.protobuf.message import DecodeError

from pyswarm import protocol
from pyswarm.api.methods import Duplex, Method, ServerStream, Unary
from pyswarm.errors import DEADLINE_EXCEEDED, Disconnected, Unreachable, of_status
from pyswarm.transport import error_metadata, wire

LARGEST_REQUEST = 48 * 1024
"""The maximum size of a request in bytes. A server accepts 64 KiB before flow control is needed."""
_LARGEST_RESPONSE = 32 * 1024 * 1024
"""The maximum size of one message in bytes, as in `rpc.MAX_MESSAGE`."""
_LARGEST_HEADERS = 64 * 1024
_FRAME = 16 * 1024
_DATA, _HEADERS, _RESET, _SETTINGS, _PING, _GOAWAY, _CONTINUATION = 0, 1, 3, 4, 6, 7, 9
_END_STREAM, _ACK, _END_HEADERS, _PADDED, _PRIORITY = 0x1, 0x1, 0x4, 0x8, 0x20
_NO_TABLE, _NO_PUSH, _WINDOW = (1, 0), (2, 0), (4, 2**31 - 1)
"""HTTP/2 settings that this client sends: no dynamic header table, so headers never refer to one; no server push; and a
window large enough for any response."""


class NotUnderstood(Exception):
    """The connection needs TLS, or a part of HTTP/2 that this client does not implement."""


class LocalStub:
    """A blocking substitute for `rpc.Stub`. Its methods are coroutines, but they never suspend and so need no event
    loop. It supports only calls that send all their requests before reading a response."""

    def __init__(self, path: Path | Callable[[], socket.socket], timeout: float) -> None:
        """`path` is the socket, or a function that opens a connection to it."""
        self._path = path
        self._timeout = timeout
        self._idle: list[_Connection] = []

    async def unary[RequestT, ResponseT](
        self, method: Unary[RequestT, ResponseT], request: RequestT, *, timeout: float | None = None
    ) -> ResponseT:
        answers = [*self._call(method, [request], timeout or self._timeout)]
        if len(answers) != 1:
            raise NotUnderstood(f"the manager sent {len(answers)} responses to one request")
        return answers[0]

    async def stream[RequestT, ResponseT](
        self, method: ServerStream[RequestT, ResponseT], request: RequestT
    ) -> AsyncGenerator[ResponseT]:
        for message in self._call(method, [request], None):
            yield message

    async def duplex[RequestT, ResponseT](
        self, method: Duplex[RequestT, ResponseT], requests: AsyncIterator[RequestT]
    ) -> AsyncGenerator[ResponseT]:
        for message in self._call(method, [request async for request in requests], None):
            yield message

    async def close(self, grace: float | None = None) -> None:
        while self._idle:
            self._idle.pop().close()

    def _connection(self, size: int) -> _Connection:
        """Return a connection that can send `size` bytes without flow control."""
        if self._idle and self._idle[-1].sent + size <= LARGEST_REQUEST:
            return self._idle.pop()
        if callable(self._path):
            return _Connection(self._path())
        opened = socket.socket(socket.AF_UNIX)
        try:
            opened.settimeout(self._timeout)
            opened.connect(str(self._path))
        except OSError:
            opened.close()
            raise
        return _Connection(opened)

    def _call[RequestT, ResponseT](
        self, method: Method[RequestT, ResponseT], requests: Iterable[RequestT], timeout: float | None
    ) -> Iterator[ResponseT]:
        packed = (wire.encode_request(request) for request in requests)
        data = b"".join(struct.pack(">BI", 0, len(each)) + each for each in packed)
        if len(data) > LARGEST_REQUEST:
            raise NotUnderstood(
                "the request is too large to send without HTTP/2 flow control, which this client does not "
                "implement"
            )
        try:
            connection = self._connection(len(data))
            try:
                for answer in connection.call(method.path, data, timeout):
                    yield wire.from_bytes(method.response, answer)
            finally:
                # Only a connection over SSH costs enough to be worth keeping.
                if connection.finished and callable(self._path):
                    self._idle.append(connection)
                else:
                    connection.close()
        except DecodeError as error:
            raise NotUnderstood(f"the manager's response is malformed: {error}") from None
        except TimeoutError:
            raise of_status(DEADLINE_EXCEEDED, "") from None
        except OSError as error:
            raise Unreachable(f"failed to connect to the manager: {error.strerror}") from None


def without_loop[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine without an event loop, and return its result. The coroutine must never suspend, so it may await
    only blocking calls such as those of `LocalStub`."""
    try:
        work.send(None)
    except StopIteration as done:
        return done.value
    raise AssertionError("a coroutine that runs without an event loop tried to wait for asynchronous I/O")


class _Connection:
    """An HTTP/2 connection that carries one call at a time."""

    def __init__(self, opened: socket.socket) -> None:
        self._socket = opened
        self._file = opened.makefile("rb")
        self._stream = -1
        self.sent = 0
        """Bytes of all requests so far."""
        self.finished = False
        """Whether the server has ended the last call."""

    def close(self) -> None:
        self._file.close()
        self._socket.close()

    def call(self, path: str, data: bytes, timeout: float | None) -> Iterator[bytes]:
        """Yield the server's messages. Raises the error that the call ends with, if any."""
        self._stream, self.sent, self.finished = self._stream + 2, self.sent + len(data), False
        self._socket.settimeout(timeout)
        self._socket.sendall((_preface() if self._stream == 1 else b"") + _request(self._stream, path, data))
        body, block, stream_ended = bytearray(), b"", False
        while len(head := self._file.read(9)) == 9:
            kind, flags = head[3], head[4]
            data = self._file.read(int.from_bytes(head[:3], "big"))
            if int.from_bytes(head[5:], "big") not in (0, self._stream):
                continue  # the rest of an earlier call
            if kind == _DATA:
                body += _unpadded(data, flags)
                yield from _take_messages(body)
            elif kind in (_HEADERS, _CONTINUATION):
                if kind == _HEADERS:
                    stream_ended = bool(flags & _END_STREAM)
                    data = _unpadded(data, flags)[5 if flags & _PRIORITY else 0 :]
                block += data
                if len(block) > _LARGEST_HEADERS:
                    raise NotUnderstood("the manager's response has too many HTTP/2 headers")
                if flags & _END_HEADERS:
                    if stream_ended:
                        self.finished = True
                        return _check(_fields(block))
                    block = b""
            elif kind in (_SETTINGS, _PING) and not flags & _ACK:
                self._socket.sendall(_frame(kind, _ACK, 0, data if kind == _PING else b""))
            elif kind in (_RESET, _GOAWAY):
                break
        raise Disconnected


def _frame(kind: int, flags: int, stream: int, data: bytes) -> bytes:
    return struct.pack(">I", len(data))[1:] + struct.pack(">BBI", kind, flags, stream) + data


def _preface() -> bytes:
    settings = b"".join(struct.pack(">HI", *each) for each in (_NO_TABLE, _NO_PUSH, _WINDOW))
    window = _frame(8, 0, 0, struct.pack(">I", 2**31 - 1 - 65535))  # WINDOW_UPDATE for the connection
    return b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + _frame(_SETTINGS, 0, 0, settings) + window


def _request(stream: int, path: str, data: bytes) -> bytes:
    # Indexes into HPACK's static table: POST, http, and the names :path, :authority and content-type.
    headers = b"\x83\x86" + b"\x04" + _text(path) + b"\x01" + _text("localhost")
    headers += b"\x0f\x10" + _text("application/grpc") + b"\x00" + _text("te") + _text("trailers")
    headers += b"\x00" + _text(protocol.METADATA_KEY) + _text(str(protocol.PROTOCOL))
    chunks = [data[start : start + _FRAME] for start in range(0, len(data), _FRAME)]
    return b"".join(
        (
            _frame(_HEADERS, _END_HEADERS, stream, headers),
            *(_frame(_DATA, 0, stream, chunk) for chunk in chunks[:-1]),
            _frame(_DATA, _END_STREAM, stream, chunks[-1]),
        )
    )


def _text(text: str) -> bytes:
    """Encode a string of fewer than 127 bytes as an HPACK string literal: a length byte followed by the text."""
    return bytes((len(text),)) + text.encode()


def _take_messages(body: bytearray) -> Iterator[bytes]:
    """Yield the complete messages of the data received so far, and remove them from it."""
    while len(body) >= 5:
        size = int.from_bytes(body[1:5], "big")
        if size > _LARGEST_RESPONSE:
            raise NotUnderstood(f"the response has a message of {size} bytes, which is too large")
        if len(body) < 5 + size:
            return
        if body[0]:
            raise NotUnderstood(
                "the response has a compressed gRPC message, which this client does not support"
            )
        yield bytes(body[5 : 5 + size])
        del body[: 5 + size]


def _unpadded(data: bytes, flags: int) -> bytes:
    if not flags & _PADDED:
        return data
    if not data or data[0] >= len(data):
        raise NotUnderstood("the manager's response has an HTTP/2 frame that is shorter than its padding")
    return data[1 : len(data) - data[0]]


def _check(trailers: dict[str, str]) -> None:
    status = trailers.get("grpc-status", "")
    if not status.isdecimal() or len(status) > 10:
        raise NotUnderstood(f"the response has no gRPC status: {trailers}")
    if int(status):
        raise error_metadata.decode(int(status), unquote(trailers.get("grpc-message", "")), trailers)


# ------------------------------------------------------------------------------ HPACK


def _fields(block: bytes) -> dict[str, str]:
    try:
        return dict(_literal_headers(block))
    except IndexError:
        raise NotUnderstood("the manager's response has truncated HTTP/2 headers") from None


def _literal_headers(block: bytes) -> Iterator[tuple[str, str]]:
    """Yield the (name, value) pairs of an HPACK header block whose names are sent as literal strings. Headers whose
    names refer to HPACK's static table are skipped, because this client needs none of them.
    """
    at = 0
    while at < len(block):
        first = block[at]
        if first & 0x80:  # name and value by reference
            number, at = _number(block, at, 7)
            if number > 61:
                raise NotUnderstood(
                    "cannot read the manager's response: its HTTP/2 headers use unsupported compression"
                )
            continue
        if first & 0xE0 == 0x20:  # a table size update
            _, at = _number(block, at, 5)
            continue
        number, at = _number(block, at, 6 if first & 0x40 else 4)
        name = ""
        if number == 0:
            name, at = _string(block, at)
        value, at = _string(block, at)
        if name:
            yield name, value


def _number(block: bytes, at: int, bits: int) -> tuple[int, int]:
    prefix_max = (1 << bits) - 1
    value = block[at] & prefix_max
    at += 1
    if value < prefix_max:
        return value, at
    for shift in range(0, 35, 7):
        value += (block[at] & 0x7F) << shift
        at += 1
        if not block[at - 1] & 0x80:
            return value, at
    raise NotUnderstood("the manager's response has HTTP/2 headers with a number that is too large")


def _string(block: bytes, at: int) -> tuple[str, int]:
    if block[at] & 0x80:
        raise NotUnderstood(
            "cannot read the manager's response: Huffman-coded HTTP/2 headers are not supported"
        )
    size, at = _number(block, at, 7)
    return block[at : at + size].decode("latin-1"), at + size
