"""Builds gRPC stubs and servers from the list of methods in `pyswarm.api.methods`. Also sets up mutual TLS (mTLS), and
maps errors to and from gRPC status codes.

An error is sent as a gRPC status: the error's class selects the status code, and its text becomes the status details.
The class name is sent as trailing metadata, so that the caller gets the same class that was raised.
"""

import asyncio
import concurrent.futures
import contextlib
import logging
import re
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Generator,
    Mapping,
    Sequence,
)
from copy import copy
from dataclasses import dataclass, field, replace
from functools import cache, partial
from typing import Any, Protocol, cast
from urllib.parse import quote, unquote

import grpc
import grpc.aio
from google.protobuf.message import DecodeError

from pyswarm import protocol
from pyswarm.api.methods import SESSION, AnyMethod, Duplex, Role, ServerStream, Unary, of_service
from pyswarm.errors import (
    Conflict,
    Disconnected,
    Fatal,
    Invalid,
    Locked,
    NotFound,
    PermissionDenied,
    PyswarmError,
    Removed,
    Unavailable,
    Unreachable,
    Untrusted,
)
from pyswarm.plumbing.message import Message
from pyswarm.transport import error_metadata, request_budget, wire
from pyswarm.transport.congestion import BULK_SOCKETS
from pyswarm.transport.error_metadata import CLASS_KEY
from pyswarm.transport.server_status import NOT_SENT, ServerStatus
from pyswarm.transport.started_work import StartedWork
lazy from pyswarm.status.phrases import split
lazy from pyswarm.transport import local_socket
lazy from pyswarm.transport.pki import peer_identity

log = logging.getLogger(__name__)

CODES: Sequence[tuple[type[PyswarmError], grpc.StatusCode]] = (
    (Invalid, grpc.StatusCode.INVALID_ARGUMENT),
    (NotFound, grpc.StatusCode.NOT_FOUND),
    (Locked, grpc.StatusCode.FAILED_PRECONDITION),
    (Conflict, grpc.StatusCode.FAILED_PRECONDITION),
    (Unavailable, grpc.StatusCode.UNAVAILABLE),
    (Removed, grpc.StatusCode.PERMISSION_DENIED),
    (PermissionDenied, grpc.StatusCode.PERMISSION_DENIED),
    (Fatal, grpc.StatusCode.INTERNAL),
)
FORWARDED_KEY = "pyswarm-forwarded"
"""Metadata that marks a call as forwarded by another manager."""
FOR_KEY = "pyswarm-for"
"""The metadata key for a call made on behalf of another caller. Its value is `role node cluster` from the original
caller's certificate, or `session TOKEN` for a user signed in to the web UI."""
BY_KEY = "pyswarm-by"
"""The metadata key for the original caller's name, percent-encoded, in a call made on their behalf."""
UNTIL_KEY = "pyswarm-until"
"""Metadata with the original caller's `Peer.limited_until`."""
FROM_KEY = "pyswarm-from"
"""The metadata key for the original caller's IP address."""
UNTRUSTED = "CERTIFICATE_VERIFY_FAILED"
"""The text that appears in gRPC's error when it does not trust the server's certificate."""
NOT_CONNECTED = "failed to connect"
"""The start of gRPC's message when no connection could be made. gRPC has no separate status code for this."""
MAX_MESSAGE = 32 * 1024 * 1024
"""The maximum size of a gRPC message in bytes. A deploy of a thousand services takes about 1 MiB."""
MAX_METADATA = 64 * 1024
"""The maximum size of a call's metadata in bytes. An error's text is sent in the metadata, percent-encoded."""
MAX_TEXT = 4_000
"""Maximum characters in an error's text. Each takes at most twelve bytes on the wire."""
CLEANUP_GRACE = 1.0
"""Seconds that the generator of a streaming call's requests gets to clean up after the call has ended, before it is
cancelled.
"""

FIXED_WINDOW: Sequence[tuple[str, Any]] = (
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 4 * 1024 * 1024),  # 100 Mbit/s at a round trip of 300 ms
)
"""gRPC options for a fixed flow control window per stream. Without them, gRPC probes the bandwidth to size the window,
which adds a ping and its reply to every small message on an otherwise idle connection.
"""

OPTIONS: Sequence[tuple[str, Any]] = (
    *FIXED_WINDOW,
    ("grpc.max_receive_message_length", MAX_MESSAGE),
    ("grpc.max_send_message_length", MAX_MESSAGE),
    ("grpc.max_metadata_size", MAX_METADATA),
    ("grpc.absolute_max_metadata_size", 2 * MAX_METADATA),
    ("grpc.initial_reconnect_backoff_ms", 100),
    # Despite its name, this is the minimum time allowed for a connection attempt, not the pause between two. A TLS
    # handshake takes longer than 100 ms across an ocean, or when a thousand agents connect to a new leader at once.
    ("grpc.min_reconnect_backoff_ms", 4_000),
    ("grpc.max_reconnect_backoff_ms", 1000),
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 10_000),  # also TCP_USER_TIMEOUT, so it must allow for retransmissions
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.enable_http_proxy", 0),
    ("grpc.use_local_subchannel_pool", 1),  # each channel has its own connection
)
SERVER_OPTIONS: Sequence[tuple[str, Any]] = (
    *OPTIONS,
    ("grpc.so_reuseport", 0),
    # Refuse compressed requests, which no client of ours sends: gzip expands a message up to a thousandfold.
    ("grpc.compression_enabled_algorithms_bitset", 1 << grpc.Compression.NoCompression),
    ("grpc.per_message_decompression", 0),
    ("grpc.http2.min_ping_interval_without_data_ms", 5_000),
    ("grpc.max_concurrent_streams", 10_000),
    # A client that connects and sends nothing holds a descriptor this long. TLS across an ocean takes one second.
    ("grpc.server_handshake_timeout_ms", 10_000),
    # Calls queued while the process is planning. Above 1,000, gRPC would cancel some at random, for example when a
    # thousand agents report at once.
    ("grpc.server.max_pending_requests", 100_000),
    ("grpc.server.max_pending_requests_hard_limit", 100_000),
)

_JOIN_LIMITS: Mapping[str, int] = {
    "grpc.max_receive_message_length": 64 * 1024,
    "grpc.http2.lookahead_bytes": 64 * 1024,
    "grpc.max_concurrent_streams": 16,
    "grpc.max_metadata_size": 8 * 1024,
    "grpc.absolute_max_metadata_size": 8 * 1024,
    "grpc.max_connection_idle_ms": 30_000,
    "grpc.max_connection_age_ms": 60_000,
    "grpc.max_connection_age_grace_ms": 30_000,
}
"""Tighter limits for callers without a certificate. A join request is about a kilobyte and is answered within
seconds."""
JOIN_OPTIONS: Sequence[tuple[str, Any]] = (
    *(option for option in SERVER_OPTIONS if option[0] not in _JOIN_LIMITS),
    *_JOIN_LIMITS.items(),
)
"""Options of the join listener, which accepts unauthenticated callers."""


@dataclass(frozen=True, slots=True)
class Peer:
    """The caller of a gRPC method. Its role decides which methods it may call. For a node, `node_id` is the id in its
    certificate.
    """

    role: Role
    node_id: str = ""
    cluster_id: str = ""
    forwarded: bool = False
    """Whether another manager forwarded this call. It is not forwarded again."""
    serial: str = ""
    """Serial number of the connection's certificate, in hexadecimal."""
    by: str = ""
    """An administrator's name, recorded in events."""
    session: str = ""
    """The session token of a user signed in to the web UI, used instead of a certificate's id."""
    author_id: str = ""
    """The identity of the user for whom a manager does work that she has set up. It needs no credential of hers."""
    address: str = field(default="", compare=False)
    """The IP address that the connection came from."""
    limited_until: int = field(default=0, compare=False)
    """The Unix time at which the caller's context expires, if it has less than the default lifetime; otherwise 0."""
    protocol: int | None = field(default=protocol.PROTOCOL, compare=False)
    """The protocol number that the caller has stated. A forwarded call states the original caller's."""
    is_deploying: bool = False
    """Whether the leader has found that the deployer role allows this call. No caller can state it."""


def author_peer(name: str, author_id: str) -> Peer:
    """Return the caller for work that a record's author has set up. Only an administrator has no `author_id`."""
    return Peer("user", author_id=author_id) if author_id else Peer("admin", by=name)


def identify_local(context: grpc.aio.ServicerContext[Any, Any]) -> Peer:
    """Identify a caller on the local socket.

    Any user whom the socket admits is an administrator. The manager's own helper processes, such as the web UI, connect
    to a private socket instead, and may name in the call's metadata the caller on whose behalf they act.
    """
    if name := local_socket.account(context.peer()):
        return Peer("admin", by=name)
    metadata = _metadata(context)
    return _original(metadata) if FOR_KEY in metadata else Peer("admin")


def _metadata(context: grpc.aio.ServicerContext[Any, Any]) -> Mapping[str, str]:
    found = cast("Any", context.invocation_metadata()) or ()
    return {str(key): str(value) for key, value in found}


def identify_tls(context: grpc.aio.ServicerContext[Any, Any]) -> Peer:
    """Identify a caller by its client certificate, which the cluster's CA issued. In the certificate's subject, CN is
    the node id, OU is the role and O is the cluster id."""
    identity = peer_identity(cast("Any", context.auth_context()))
    if identity is None:
        return Peer("anyone", address=source_address(context.peer()))
    role: Role = "admin" if identity.role == "client" else identity.role
    by = identity.node_id if identity.role == "client" else ""
    is_limited = identity.role in ("client", "user") and identity.is_short_lived
    direct_peer = Peer(
        role,
        identity.node_id,
        identity.cluster_id,
        serial=identity.serial,
        by=by,
        limited_until=int(identity.not_after) if is_limited else 0,
        address=source_address(context.peer()),
    )
    metadata = _metadata(context)
    if FORWARDED_KEY not in metadata:
        return direct_peer
    if role == "manager" and FOR_KEY in metadata:
        address = metadata.get(FROM_KEY, "")
        return replace(_original(metadata), forwarded=True, serial=identity.serial, address=address)
    return replace(direct_peer, forwarded=True)


def source_address(grpc_peer: str) -> str:
    """Return the IP address in gRPC's name for a caller, such as `ipv6:%5B::1%5D:4000`, or "" if it has none."""
    scheme, _, endpoint = unquote(grpc_peer).partition(":")
    host = endpoint.rpartition(":")[0].strip("[]").partition("%")[0]
    return host if scheme in ("ipv4", "ipv6") else ""


def _original(metadata: Mapping[str, str]) -> Peer:
    """Read from gRPC metadata who originally made a forwarded call. This metadata can be trusted only if a manager sent
    it."""
    role, node_id, cluster_id = (*metadata[FOR_KEY].split(" "), "", "")[:3]
    if role == "session":
        return Peer("user", session=node_id)
    if role == "author":
        return Peer("user", author_id=node_id)
    if role not in ("anyone", "worker", "manager", "admin", "user"):
        raise PermissionDenied(f"a call cannot be forwarded on behalf of a caller with the role {role!r}")
    by, until = unquote(metadata.get(BY_KEY, "")), int(metadata.get(UNTIL_KEY, "0"))
    return Peer(role, unquote(node_id), cluster_id, by=by, limited_until=until)


def on_behalf_of(peer: Peer) -> tuple[str, str]:
    """Return the metadata with which a manager forwards a call from `peer`."""
    if peer.session:
        return FOR_KEY, f"session {peer.session}"
    if peer.author_id:
        return FOR_KEY, f"author {peer.author_id}"
    return FOR_KEY, f"{peer.role} {quote(peer.node_id)} {peer.cluster_id}".rstrip()


def _caller_metadata(peer: Peer) -> tuple[tuple[str, str], ...]:
    """Return all metadata that a manager forwards about the caller."""
    by = ((BY_KEY, quote(peer.by)),) if peer.by else ()
    source = ((FROM_KEY, peer.address),) if peer.address else ()
    until = ((UNTIL_KEY, str(peer.limited_until)),) if peer.limited_until else ()
    return (on_behalf_of(peer), *by, *source, *until, *_stating(peer.protocol))


def _stating(number: int | None) -> tuple[tuple[str, str], ...]:
    return () if number is None else ((protocol.METADATA_KEY, str(number)),)


Identify = Callable[[grpc.aio.ServicerContext[Any, Any]], Peer]


class Servicer(Protocol):
    """Answers the calls to one gRPC service. `pyswarm.transport.handlers.Handlers` does so with a handler for each
    method; other servicers check or route calls before they pass them on."""

    def unary[RequestT, ResponseT](
        self, method: Unary[RequestT, ResponseT], request: RequestT, peer: Peer
    ) -> Awaitable[ResponseT]: ...

    def stream[RequestT, ResponseT](
        self, method: ServerStream[RequestT, ResponseT], request: RequestT, peer: Peer
    ) -> AsyncGenerator[ResponseT]: ...

    def duplex[RequestT, ResponseT](
        self, method: Duplex[RequestT, ResponseT], requests: AsyncIterator[RequestT], peer: Peer
    ) -> AsyncGenerator[ResponseT]: ...


async def _abort(context: grpc.aio.ServicerContext[Any, Any], error: Exception, method: AnyMethod) -> None:
    code, name = grpc.StatusCode.INTERNAL, "PyswarmError"
    for cls, status in CODES:
        if isinstance(error, cls):
            code, name = status, cls.__name__
            break
    else:
        log.error("the RPC %s failed unexpectedly", method.path, exc_info=error)
    text, _ = split(str(error) if isinstance(error, PyswarmError) else f"{type(error).__name__}: {error}")
    await context.abort(code, _truncated(text), error_metadata.encode(error, name))


def _truncated(text: str) -> str:
    """Truncate an error's text to fit in the metadata."""
    if len(text) <= MAX_TEXT:
        return text
    return f"{text[:MAX_TEXT]} ... (and {len(text) - MAX_TEXT} characters more)"


def _admit(method: AnyMethod, context: grpc.aio.ServicerContext[Any, Any], identify: Identify) -> Peer:
    """Return the caller. Raises PermissionDenied if its role or its release may not call the method."""
    stated = _metadata(context).get(protocol.METADATA_KEY, "")
    number = int(stated) if stated.isdecimal() and len(stated) < 10 else None
    peer = replace(identify(context), protocol=number)
    if peer.role not in method.roles:
        raise PermissionDenied(f"{method.full_name} is not allowed for the role {peer.role!r}")
    # The dispatcher refuses a session itself, because it also records the reason on the node.
    if number is not None and method is not SESSION:
        protocol.check("this machine", protocol.release_of(number))
    return peer


def _unary(
    method: AnyMethod, call: Callable[..., Awaitable[Any]], identify: Identify
) -> grpc.RpcMethodHandler[Any, Any]:
    async def handle(request: Any, context: grpc.aio.ServicerContext[Any, Any]) -> Any:
        try:
            peer = _admit(method, context, identify)
            # Read only by 0.10.0, whose clients otherwise ask for the version in a call of its own.
            context.set_trailing_metadata(_stating(protocol.PROTOCOL))
            return await call(await decode_request(method.request, request), peer)
        except asyncio.CancelledError, grpc.aio.AbortError:
            raise
        except Exception as error:
            return await _abort(context, error, method)

    return grpc.unary_unary_rpc_method_handler(handle, _AS_BYTES, _encode)


def _stream(
    method: AnyMethod, call: Callable[..., AsyncIterator[Any]], identify: Identify
) -> grpc.RpcMethodHandler[Any, Any]:
    decode = _decoder(method.request, budgeted=True)

    async def handle(request: Any, context: grpc.aio.ServicerContext[Any, Any]) -> AsyncIterator[Any]:
        try:
            peer = _admit(method, context, identify)
            decoded = request if method.client_stream else await decode_request(method.request, request)
            async with contextlib.aclosing(cast("AsyncGenerator[Any]", call(decoded, peer))) as messages:
                async for message in messages:
                    yield message
        except asyncio.CancelledError, grpc.aio.AbortError:
            raise
        except Exception as error:
            await _abort(context, error, method)

    if method.client_stream:
        return grpc.stream_stream_rpc_method_handler(handle, decode, _encode)
    return grpc.unary_stream_rpc_method_handler(handle, _AS_BYTES, _encode)


_AS_BYTES = None
"""Passed to gRPC in place of a request deserializer, so that handlers get requests as raw bytes. A handler can then
check the caller's role before it parses anything. It can also report a malformed request as the caller's error, which
gRPC would log as a server error."""


_LARGE_REQUEST = 64 * 1024


async def decode_request[T](cls: type[T], data: bytes) -> T:
    """Decode a request. A large one can take seconds, so it waits for a thread and leaves the event loop running."""
    decode = _decoder(cls, budgeted=True)
    if len(data) < _LARGE_REQUEST:
        return decode(data)
    return await asyncio.get_running_loop().run_in_executor(_decoding_thread(), decode, data)


@cache
def _decoding_thread() -> concurrent.futures.Executor:
    return concurrent.futures.ThreadPoolExecutor(1, "decode")


def _encode(message: Message) -> bytes:
    data = wire.to_bytes(message)
    BULK_SOCKETS.note_message(len(data))
    return data


def _encode_request(request: object) -> bytes:
    """Call this before gRPC gets the request. It would hide a serializer's error, and send an empty request."""
    data = wire.encode_request(request)
    BULK_SOCKETS.note_message(len(data))
    return data


def _decoder[T](cls: type[T], *, budgeted: bool) -> Callable[[bytes], T]:
    def decode(data: bytes) -> T:
        try:
            if budgeted:
                request_budget.check(wire.descriptor_of(cls), data)
            return wire.from_bytes(cls, data)
        except DecodeError as error:
            raise Invalid(f"received a malformed {cls.__name__} message: {error}") from None

    return decode


def add_servicer(server: grpc.aio.Server, service: str, servicer: Servicer, identify: Identify) -> None:
    """Serve the gRPC `service` on `server`. A call reaches `servicer` only if `pyswarm.api.methods` permits its method
    for the caller's role."""

    def handler_of(method: AnyMethod) -> Callable[..., Any]:
        if isinstance(method, Unary):
            return partial(servicer.unary, method)
        if isinstance(method, ServerStream):
            return partial(servicer.stream, method)
        assert isinstance(method, Duplex)
        return partial(servicer.duplex, method)

    handlers = {
        method.name: (_stream if method.server_stream else _unary)(method, handler_of(method), identify)
        for method in of_service(service)
    }
    server.add_generic_rpc_handlers(
        (grpc.method_handlers_generic_handler(f"pyswarm.v1.{service}", handlers),)
    )


_CONNECT_FAILURE = re.compile(
    "Connection re(fused|set)|No route to host|Network is unreachable|No such file|Permission denied|handshake failed"
)
_REQUEST_TOO_LARGE = re.compile(
    r"(?:CLIENT: Sent|SERVER: Received) message larger than max \((\d{1,20}) vs\. (\d{1,20})\)"
)


def to_error(error: grpc.aio.AioRpcError) -> PyswarmError:
    """Convert a gRPC error back to the pyswarm exception that the server raised. An error from gRPC itself, such as a
    failed connection, becomes Unavailable or a plain PyswarmError."""
    metadata = {str(key): str(value) for key, value in cast("Any", error.trailing_metadata() or ())}
    text = error.details() or error.code().name
    name = metadata.get(CLASS_KEY, "")
    if not name and UNTRUSTED in text:
        return Untrusted("the manager's certificate is not signed by a trusted root CA")
    if not name and text.startswith(("DNS resolution failed", "errors resolving")):
        return Unreachable("the manager's host name cannot be resolved")
    if not name and text.startswith(NOT_CONNECTED):
        cause = _CONNECT_FAILURE.search(text)
        return Unreachable(f"failed to connect to the manager: {cause[0] if cause else 'no answer'}")
    if not name and text.startswith((NOT_SENT, "Stream removed", "Received RST_STREAM")):
        return Disconnected()  # gRPC gives these various status codes
    if not name and (sizes := _REQUEST_TOO_LARGE.search(text)):
        return Invalid(
            f"the request is too large: it has {int(sizes[1]):,} bytes, and the limit is {int(sizes[2]):,}"
        )
    return error_metadata.decode(cast("int", error.code().value[0]), text, metadata)


@contextlib.contextmanager
def _translate_errors() -> Generator[None]:
    """Convert gRPC errors in the `with` block to pyswarm exceptions.

    If the channel is closed during a call, gRPC raises CancelledError, which would silently end the calling asyncio
    task. Unavailable is raised instead.
    """
    try:
        yield
    except grpc.aio.AioRpcError as error:
        raise to_error(error) from None
    except asyncio.CancelledError:
        task = asyncio.current_task()
        if task is None or task.cancelling():
            raise
        raise Unavailable("the connection was closed before the answer came from the server") from None


class Stub:
    """Makes calls over a channel: `await stub.unary(methods.GET, request)`."""

    def __init__(
        self,
        channel: grpc.aio.Channel,
        timeout: float = 10.0,
        *,
        forwards: bool = False,
    ) -> None:
        """Create a stub that makes its calls over `channel`. `timeout` is the default for unary calls, in seconds.

        Set `forwards` if a manager uses the stub to forward calls to another manager.
        """
        self._channel = channel
        self._timeout = timeout
        self._metadata: tuple[tuple[str, str], ...] = ((FORWARDED_KEY, "1"),) if forwards else ()
        self._origin: Peer | None = None
        self._started_work: StartedWork | None = None
        self._calls: dict[str, Any] = {}

    def speaking_for(self, origin: Peer) -> Stub:
        """Return a stub on the same connection that calls on behalf of `origin`. A manager accepts such calls from its
        own helper processes.
        """
        other = copy(self)
        other._origin = origin
        return other

    def recording(self, started_work: StartedWork) -> Stub:
        """Return a stub on the same connection whose unary calls are recorded in `started_work`."""
        other = copy(self)
        other._started_work = started_work
        return other

    def _call_metadata(self, origin: Peer | None) -> tuple[tuple[str, str], ...]:
        caller = origin or self._origin
        return (*self._metadata, *(_caller_metadata(caller) if caller else _stating(protocol.PROTOCOL)))

    def _call(self, method: AnyMethod) -> Any:
        call = self._calls.get(method.path)
        if call is None:
            kind = ("stream_" if method.client_stream else "unary_") + (
                "stream" if method.server_stream else "unary"
            )
            make = getattr(self._channel, kind)
            call = make(method.path, response_deserializer=_decoder(method.response, budgeted=False))
            self._calls[method.path] = call
        return call

    async def unary[RequestT, ResponseT](
        self,
        method: Unary[RequestT, ResponseT],
        request: RequestT,
        *,
        timeout: float | None = None,
        wait: bool = False,
        origin: Peer | None = None,
    ) -> ResponseT:
        """Make a unary call. `timeout` is in seconds, `wait` waits for the connection to come up, and `origin` is the
        caller on whose behalf it is forwarded."""
        data, metadata = _encode_request(request), self._call_metadata(origin)

        async def call() -> ResponseT:
            with _translate_errors():
                return await self._call(method)(
                    data, timeout=timeout or self._timeout, wait_for_ready=wait, metadata=metadata
                )

        if self._started_work is None:
            return await call()
        return await self._started_work.record(method, request, call())

    async def close(self, grace: float | None = None) -> None:
        """Close the channel. Its calls end immediately, or after `grace` seconds."""
        await self._channel.close(grace)

    async def stream[RequestT, ResponseT](
        self, method: ServerStream[RequestT, ResponseT], request: RequestT, *, origin: Peer | None = None
    ) -> AsyncGenerator[ResponseT]:
        """Make a server-streaming call."""
        call = self._call(method)(_encode_request(request), metadata=self._call_metadata(origin))
        try:
            with _translate_errors():
                async for message in call:
                    yield message
        finally:
            call.cancel()

    async def duplex[RequestT, ResponseT](
        self,
        method: Duplex[RequestT, ResponseT],
        requests: AsyncIterator[RequestT],
        *,
        origin: Peer | None = None,
    ) -> AsyncGenerator[ResponseT]:
        """Make a bidirectional streaming call: send `requests` and yield the responses. Reading from `requests` stops
        when the call ends."""
        sending = _Requests(requests)
        call = self._call(method)(sending, metadata=self._call_metadata(origin))
        status = ServerStatus(call)
        try:
            with _translate_errors():
                try:
                    async for message in call:
                        yield message
                except grpc.aio.AioRpcError as error:
                    if (real_error := await status.real_error(error)) is not None:
                        raise real_error from None
        except PyswarmError as error:
            raise sending.refusal or error from None
        finally:
            call.cancel()
            sending.end()


class _Requests:
    """Wraps the request iterator of a streaming call, so that it can be stopped when the call ends.

    gRPC consumes the iterator in an asyncio task of its own. That task keeps waiting for the next request after the
    server has ended the call, so the iterator would otherwise keep running.
    """

    def __init__(self, requests: AsyncIterator[Any]) -> None:
        self._requests = requests
        self._consumer: asyncio.Task[Any] | None = None
        self.refusal: Invalid | None = None
        """Why a request could not be encoded. gRPC then only cancels the call."""

    async def __aiter__(self) -> AsyncGenerator[Any]:
        self._consumer = asyncio.current_task()
        async for request in self._requests:
            try:
                data = _encode_request(request)
            except Invalid as error:
                self.refusal = error
                raise
            yield data

    def end(self) -> None:
        """Cancel the asyncio task in which gRPC reads the request iterator. The iterator first gets `CLEANUP_GRACE`
        seconds to clean up."""
        if self._consumer is not None and not self._consumer.done():
            asyncio.get_running_loop().call_later(CLEANUP_GRACE, self._consumer.cancel)


@dataclass(frozen=True, slots=True)
class TLS:
    """The PEM credentials for one end of a mutual TLS connection."""

    ca: bytes
    cert: bytes = b""
    key: bytes = b""
    name: str = "swarm-manager"
    """DNS name that the other end's certificate must carry."""


def channel(target: str, *, tls: TLS | None = None) -> grpc.aio.Channel:
    """Open a gRPC channel. `target` is either `unix:/path`, used without TLS, or a list of addresses such as
    `ipv4:10.0.0.1:PORT,10.0.0.2:PORT`, used with the cluster's mutual TLS."""
    if tls is None:
        return grpc.aio.insecure_channel(target, options=OPTIONS)
    credentials = grpc.ssl_channel_credentials(tls.ca, tls.key or None, tls.cert or None)
    options = (*OPTIONS, ("grpc.ssl_target_name_override", tls.name))
    return grpc.aio.secure_channel(target, credentials, options=options)
