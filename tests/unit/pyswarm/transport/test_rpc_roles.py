"""Authorization of every API method for every kind of certificate, over real TLS; and error propagation."""

import asyncio
import os
import socket
import time
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import grpc
import grpc.aio
import pytest

from pyswarm import errors
from pyswarm.api import METHODS, Empty, EventsRequest, GetRequest, Method, NodeCommand, Role, methods
from pyswarm.errors import (
    Conflict,
    Fatal,
    Invalid,
    MissingProgram,
    NotFound,
    PermissionDenied,
    PyswarmError,
    Unavailable,
    Untrusted,
)
from pyswarm.transport import pki, wire
from pyswarm.transport.local_socket import LocalSocket, account_of
from pyswarm.transport.pki import KeyPair, Subject
from pyswarm.transport.rpc import (
    MAX_TEXT,
    SERVER_OPTIONS,
    TLS,
    Peer,
    Stub,
    add_servicer,
    channel,
    identify_local,
    identify_tls,
)
from tests.servicers import faked, snake
from tests.unit.timing import DEADLINE

NOW = time.time()
ROOT, FOREIGN = pki.create_root(NOW), pki.create_root(NOW)
CERTIFICATES: Mapping[str, KeyPair] = {
    "worker": pki.issue(ROOT, Subject("w1", "worker", "c1"), NOW),
    "manager": pki.issue(ROOT, Subject("m1", "manager", "c1"), NOW),
    "admin": pki.issue(ROOT, Subject("alice", "client", "c1"), NOW),
    "user": pki.issue(ROOT, Subject("u1", "user", "c1"), NOW),
    "expired": pki.issue(ROOT, Subject("m1", "manager", "c1"), NOW - 3 * 3600, life=3600),
    "foreign": pki.issue(FOREIGN, Subject("m1", "manager", "c1"), NOW),
    "none": KeyPair(b"", b""),
}
SERVICES = tuple(dict.fromkeys(m.service for m in METHODS))


class Recorder:
    """A handler for every method that records the caller and returns an empty response."""

    def __init__(self) -> None:
        self.calls: list[tuple[str, Peer]] = []
        self.error: Exception | None = None
        for method in METHODS:
            setattr(
                self,
                snake(method.name),
                self._stream(method) if method.server_stream else self._unary(method),
            )

    def _note(self, method: Method, peer: Peer) -> Any:
        self.calls.append((f"{method.service}.{method.name}", peer))
        if self.error is not None:
            raise self.error
        return wire.from_bytes(method.response, b"")

    def _unary(self, method: Method) -> Any:
        async def call(request: object, peer: Peer) -> Any:
            return self._note(method, peer)

        return call

    def _stream(self, method: Method) -> Any:
        async def call(request: object, peer: Peer) -> AsyncIterator[Any]:
            yield self._note(method, peer)

        return call


@dataclass
class Rig:
    recorder: Recorder
    mutual: int
    join: int
    local: str
    channels: list[grpc.aio.Channel] = field(default_factory=list[grpc.aio.Channel])

    def open(self, target: str, tls: TLS | None = None) -> grpc.aio.Channel:
        """Open a channel, which is closed when the test ends."""
        self.channels.append(channel(target, tls=tls))
        return self.channels[-1]

    def open_as(self, certificate: str, port: int | None = None) -> grpc.aio.Channel:
        pair = CERTIFICATES[certificate]
        return self.open(f"ipv4:127.0.0.1:{port or self.mutual}", TLS(ROOT.cert, pair.cert, pair.key))

    def stub(self, certificate: str, port: int | None = None) -> Stub:
        return Stub(self.open_as(certificate, port), DEADLINE)


@pytest.fixture
async def rig(tmp_path: Any) -> AsyncGenerator[Rig]:
    recorder = Recorder()
    pair = CERTIFICATES["manager"]
    servers: list[grpc.aio.Server] = []
    ports: list[int] = []
    for mutual in (True, False):
        server = grpc.aio.server(options=SERVER_OPTIONS)
        credentials = grpc.ssl_server_credentials(
            [(pair.key, pair.cert)], ROOT.cert if mutual else None, require_client_auth=mutual
        )
        ports.append(server.add_secure_port("127.0.0.1:0", credentials))
        for service in SERVICES:
            add_servicer(server, service, faked(service, recorder), identify_tls)
        servers.append(server)
    local = grpc.aio.server(options=SERVER_OPTIONS)
    local.add_insecure_port(f"unix:{tmp_path}/sock")
    for service in SERVICES:
        add_servicer(local, service, faked(service, recorder), identify_local)
    servers.append(local)
    for server in servers:
        await server.start()
    rig = Rig(recorder, ports[0], ports[1], f"unix:{tmp_path}/sock")
    yield rig
    for opened in rig.channels:
        await opened.close(None)
    for server in servers:
        await server.stop(None)


async def outcome(stub: Stub, method: Method) -> object:
    """Return a call's response, or the class of its error."""
    request = wire.from_bytes(method.request, b"")

    async def requests() -> AsyncIterator[Any]:
        yield request

    try:
        if not method.server_stream:
            return await stub.unary(method, request)
        stream = stub.duplex(method, requests()) if method.client_stream else stub.stream(method, request)
        answers = [answer async for answer in stream]
        assert len(answers) == 1
        return answers[0]
    except PyswarmError as error:
        return type(error)


@pytest.mark.parametrize("role", ["worker", "manager", "admin", "user"])
async def test_every_method_admits_only_the_roles_in_its_table_row(rig: Rig, role: Role) -> None:
    stub = rig.stub(role)
    for method in METHODS:
        rig.recorder.calls.clear()
        found = await outcome(stub, method)
        if role in method.roles:
            assert found == wire.from_bytes(method.response, b""), method.path
            ((_, peer),) = rig.recorder.calls
            assert (peer.role, peer.cluster_id, peer.forwarded) == (role, "c1", False)
            assert peer.node_id == {"worker": "w1", "manager": "m1", "admin": "alice", "user": "u1"}[role]
        else:
            assert found is PermissionDenied, method.path
            assert rig.recorder.calls == [], method.path


async def test_a_client_that_is_refused_while_sending_gets_the_error(rig: Rig) -> None:
    rig.recorder.error = Conflict("no room for it")
    stub = rig.stub("admin")

    async def pieces() -> AsyncIterator[NodeCommand]:
        for _ in range(64):
            yield NodeCommand(data=bytes(64 * 1024))

    for _ in range(40):
        with pytest.raises(Conflict, match="no room for it"):
            async for _ in stub.duplex(methods.COMMAND, pieces()):
                pass


async def test_without_a_certificate_only_joining_is_open(rig: Rig) -> None:
    stub = rig.stub("none", rig.join)
    for method in METHODS:
        found = await outcome(stub, method)
        assert (found is PermissionDenied) == ("anyone" not in method.roles), method.path
    assert {name for name, _ in rig.recorder.calls} == {"CA.GetRootCA", "CA.Issue"}


@pytest.mark.parametrize("certificate", ["none", "expired", "foreign"])
async def test_an_invalid_certificate_can_call_nothing(rig: Rig, certificate: str) -> None:
    stub = rig.stub(certificate)
    for method in METHODS[:2]:
        with pytest.raises(Unavailable):
            await stub.unary(method, wire.from_bytes(method.request, b""), timeout=2)
    assert rig.recorder.calls == []


@pytest.mark.parametrize("certificate", ["expired", "foreign", "worker"])
async def test_a_certificate_on_the_join_listener_gives_no_role(rig: Rig, certificate: str) -> None:
    """That listener does not request a client certificate, so it never verifies one that a client offers."""
    stub = rig.stub(certificate, rig.join)
    with pytest.raises(PermissionDenied):
        await stub.unary(methods.INFO, Empty())
    with pytest.raises(PermissionDenied):
        await stub.unary(methods.RENEW, wire.from_bytes(METHODS_BY_NAME["CA.Renew"].request, b""))


METHODS_BY_NAME = {f"{m.service}.{m.name}": m for m in METHODS}


async def test_the_local_socket_has_the_admin_role(rig: Rig) -> None:
    stub = Stub(rig.open(rig.local))
    for method in METHODS:
        assert (await outcome(stub, method) is PermissionDenied) == ("admin" not in method.roles), method.path


async def test_a_manager_forwards_the_end_of_a_limited_context(rig: Rig) -> None:
    opened = rig.open_as("manager")
    origin = Peer("user", "u1", "c1", limited_until=1234)
    await Stub(opened, forwards=True).unary(methods.INFO, Empty(), origin=origin)
    assert rig.recorder.calls[-1][1].limited_until == 1234


@pytest.mark.parametrize(
    "origin",
    [
        Peer("user", "u1", "c1"),
        Peer("user", session="token"),
        Peer("admin", "Ann's laptop", "c1", by="Ann's laptop"),
        Peer("admin", by="root"),
        Peer("manager", "m2", "c1"),
    ],
)
async def test_a_manager_forwards_the_callers_identity(rig: Rig, origin: Peer) -> None:
    """This holds for calls and streams, and for the manager's own processes on their private socket."""
    stub = Stub(rig.open_as("manager"), forwards=True)
    await stub.unary(methods.INFO, Empty(), origin=origin)
    async for _ in stub.stream(methods.EVENTS, EventsRequest(), origin=origin):
        pass
    for _, peer in rig.recorder.calls:
        assert replace(peer, forwarded=False, serial="") == origin and peer.forwarded
    await Stub(rig.open(rig.local)).speaking_for(origin).unary(methods.INFO, Empty())
    assert rig.recorder.calls[-1][1] == origin


@pytest.mark.root
@pytest.mark.core
async def test_users_on_the_local_socket_are_identified_by_the_kernel(rig: Rig, tmp_path: Path) -> None:
    """The identity that they claim in metadata is ignored."""
    local = LocalSocket(tmp_path / "people", tmp_path / "sock", "no such group")
    await local.start()
    opened = channel(f"unix:{tmp_path}/people")
    await Stub(opened).speaking_for(Peer("user", "u1", "c1")).unary(methods.INFO, Empty())
    assert rig.recorder.calls[-1][1] == Peer("admin", by=account_of(os.getuid()))
    await opened.close(None)
    await local.stop()


async def test_a_user_cannot_impersonate_another(rig: Rig) -> None:
    stub = rig.stub("user")
    await stub.speaking_for(Peer("admin", by="root")).unary(methods.INFO, Empty())
    assert rig.recorder.calls[-1][1].role == "user"


async def test_a_worker_cannot_impersonate_another_node(rig: Rig) -> None:
    """The metadata with which managers forward calls is ignored when any other caller sends it."""
    opened = rig.open_as("worker")
    method = METHODS_BY_NAME["Dispatcher.Heartbeat"]
    call: Any = opened.unary_unary(method.path, request_serializer=wire.to_bytes, response_deserializer=bytes)
    await call(
        wire.from_bytes(method.request, b""),
        metadata=(("pyswarm-forwarded", "1"), ("pyswarm-for", "manager m1 c1")),
    )
    ((_, peer),) = rig.recorder.calls
    assert (peer.role, peer.node_id) == ("worker", "w1")


@pytest.mark.parametrize(
    ("raised", "arrives"),
    [
        (Invalid("ports[0]: no"), Invalid),
        (NotFound("no such service: x"), NotFound),
        (errors.NoSuchObject("service", "ä,%41\n", " (did you mean a?)"), errors.NoSuchObject),
        (errors.NoSuchObject("service", "😀" * 3900), NotFound),
        (Conflict("taken"), Conflict),
        (Unavailable("later"), Unavailable),
        (PermissionDenied("no"), PermissionDenied),
        (Fatal("corrupt"), Fatal),
        (MissingProgram("runc", "runc"), Fatal),
        (PyswarmError("any"), PyswarmError),
        (RuntimeError("a bug"), PyswarmError),
    ],
)
async def test_the_class_and_text_of_an_error_reach_the_caller(
    rig: Rig, raised: Exception, arrives: type[PyswarmError], caplog: pytest.LogCaptureFixture
) -> None:
    rig.recorder.error = raised
    stub = rig.stub("admin")
    with pytest.raises(PyswarmError) as unary:
        await stub.unary(methods.GET, GetRequest(kind="service", ref="x"))
    with pytest.raises(PyswarmError) as stream:
        async for _ in stub.stream(methods.EVENTS, EventsRequest()):
            pass
    for found in (unary.value, stream.value):
        assert type(found) is arrives
        assert str(raised) in str(found)


@pytest.mark.parametrize("text", ["x" * 100_000, "line\n" * 20_000, "\u6f22" * 30_000])
async def test_a_long_error_is_truncated_and_not_lost(rig: Rig, text: str) -> None:
    rig.recorder.error = Invalid(text)
    stub = rig.stub("admin")
    with pytest.raises(Invalid) as found:
        await stub.unary(methods.INFO, Empty())
    assert str(found.value).startswith(text[:MAX_TEXT])
    assert "characters more" in str(found.value)


async def test_an_unreachable_manager_is_unavailable(rig: Rig) -> None:
    opened = rig.open("unix:/nonexistent/socket")
    with pytest.raises(Unavailable):
        await Stub(opened, DEADLINE).unary(methods.INFO, Empty())


async def test_a_malformed_request_is_a_client_error(rig: Rig, caplog: pytest.LogCaptureFixture) -> None:
    """It is reported to the caller and not logged. It is not even parsed if the caller may not call the method."""
    codes: list[grpc.StatusCode] = []
    for certificate, name in (
        ("admin", "Control.Get"),
        ("admin", "Control.Events"),
        ("worker", "Control.Get"),
    ):
        opened = rig.open_as(certificate)
        call: Any = opened.stream_stream(METHODS_BY_NAME[name].path, None, None)

        async def garbage() -> AsyncIterator[bytes]:
            yield b"\xff\xff\xff"

        stream = call(garbage())
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await anext(aiter(stream))
        codes.append(refused.value.code())
    wrong, denied = grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.PERMISSION_DENIED
    assert codes == [wrong, wrong, denied]
    assert rig.recorder.calls == []
    assert [r for r in caplog.records if r.exc_info] == []


async def test_a_server_of_another_root_is_untrusted(rig: Rig) -> None:
    opened = rig.open(f"ipv4:127.0.0.1:{rig.join}", tls=TLS(FOREIGN.cert))
    with pytest.raises(Untrusted):
        await Stub(opened, DEADLINE).unary(methods.GET_ROOT_CA, Empty())


async def test_a_reader_that_disconnects_ends_the_handlers_stream(rig: Rig) -> None:
    ended = asyncio.Event()

    async def events(request: object, peer: Peer) -> AsyncIterator[Any]:
        try:
            while True:
                yield wire.from_bytes(METHODS_BY_NAME["Control.Events"].response, b"")
                await asyncio.sleep(0.01)
        finally:
            ended.set()

    server = grpc.aio.server(options=SERVER_OPTIONS)
    port = server.add_insecure_port("127.0.0.1:0")
    handler = Recorder()
    handler.events = events  # type: ignore[attr-defined]
    add_servicer(server, "Control", faked("Control", handler), identify_local)
    await server.start()
    opened = channel(f"ipv4:127.0.0.1:{port}")
    stream: Any = Stub(opened).stream(methods.EVENTS, EventsRequest())
    await anext(stream)
    await stream.aclose()
    async with asyncio.timeout(DEADLINE):
        await ended.wait()
    await opened.close(None)
    await server.stop(None)


@pytest.mark.parametrize(
    ("name", "cls"),
    [
        ("Conflict", Conflict),
        ("annotations", PyswarmError),
        ("Nonsense", PyswarmError),
    ],
)
def test_any_error_name_gives_an_error_instance(name: str, cls: type[PyswarmError]) -> None:
    error = errors.named(name, "text")
    assert type(error) is cls
    assert str(error) == "text"


@pytest.mark.parametrize("streamed", [False, True])
async def test_a_caller_on_a_closed_channel_gets_an_error_instead_of_being_cancelled(streamed: bool) -> None:
    """gRPC cancels the waiting task, which then ends silently. This once kept a node from taking its new role."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        stub = Stub(channel(f"ipv4:127.0.0.1:{server.getsockname()[1]}"), 60.0)

        async def call() -> None:
            if streamed:
                await anext(stub.stream(methods.EVENTS, EventsRequest()))
            else:
                await stub.unary(methods.INFO, Empty())

        waiting, cancelled = asyncio.create_task(call()), asyncio.create_task(call())
        connection, _ = await asyncio.get_running_loop().sock_accept(server)
        with connection:  # the server never responds
            cancelled.cancel()
            with pytest.raises(asyncio.CancelledError):
                await cancelled
            await stub.close()
            with pytest.raises(Unavailable, match="closed before"):
                await waiting


async def test_a_timeout_has_a_readable_message() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        stub = Stub(channel(f"ipv4:127.0.0.1:{server.getsockname()[1]}"), 0.2)
        with pytest.raises(Unavailable, match="the request timed out"):
            await stub.unary(methods.INFO, Empty(), wait=True)
        await stub.close()
