"""Attacks on a real manager must fail, whether from strangers, a man in the middle or the cluster's own nodes."""

import asyncio
import contextlib
import io
import json
import os
import resource
import socket
import ssl
import tarfile
import time
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import grpc
import grpc.aio
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cli.machine import joining
from cli.machine.joining import JoinOptions
from pyswarm.api import (
    METHODS,
    AssignmentsRequest,
    Empty,
    GetRequest,
    HeartbeatRequest,
    IssueRequest,
    IssueResponse,
    Method,
    SessionMessage,
    SessionRequest,
    UpdateStatusRequest,
    methods,
)
from pyswarm.errors import Invalid, NotFound, PermissionDenied
from pyswarm.host.nodeconfig import NodeConfig, Ports
from pyswarm.objects import (
    Assignments,
    Node,
    NodeDescription,
    NodeState,
    TaskState,
    TaskStatus,
    TaskStatusUpdate,
)
from pyswarm.specs import Platform, Resources
from pyswarm.transport import pki
from pyswarm.transport.rpc import MAX_MESSAGE, OPTIONS, TLS, Stub, channel
from tests.archives import digest_of, tar_of
from tests.e2e.cluster import DEADLINE, Cluster, until
from tests.e2e.file_search import files_with

pytestmark = [pytest.mark.e2e, pytest.mark.root]

SECRET = "needle-of-another-node"
FUZZ = settings(
    max_examples=25,
    deadline=None,
    database=None,
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)


@pytest.fixture(scope="module")
def target(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A manager to attack."""
    assert os.geteuid() == 0, "the end-to-end tests need root"
    cluster = Cluster(tmp_path_factory.mktemp("attacks") / "target")
    cluster.directory.mkdir()
    cluster.options = replace(cluster.options, data_path_encryption="auto")  # no tunnel to made-up nodes
    cluster.init()
    pids = [cluster.pid(name) for name in ("manager", "agent", "etcd")]
    try:
        yield cluster
        assert [cluster.pid(name) for name in ("manager", "agent", "etcd")] == pids, "no daemon was restarted"
    finally:
        for log in sorted((cluster.state / "log").glob("*.log")):
            print(f"--- {log.name}", *log.read_text(errors="replace").splitlines()[-40:], sep="\n")
        cluster.leave()


def assert_healthy(target: Cluster) -> None:
    """Check that the manager still answers users and its own agent."""
    assert target.cli("node", "ls", "--filter", "role=manager", "--format", "{{.Status}}") == "Ready\n"


def nodes(target: Cluster) -> list[Node]:
    return list(target.ask(lambda client: client.nodes()))  # type: ignore[call-overload]


# ------------------------------------------------------------------------------------------ strangers


def test_invalid_tokens_are_refused(target: Cluster, tmp_path: Path) -> None:
    token = target.cli("join-token", "-q", "worker").strip()
    manager = target.cli("join-token", "-q", "manager").strip()
    assert target.cli("join-token", "--rotate", "-q", "worker").strip() != token
    other = "0" if manager[-1] != "0" else "1"
    before = nodes(target)
    for bad, words in (
        (token, "join token is not valid"),  # rotated
        (manager[:-1] + other, "join token is not valid"),  # guessed
        (manager[:-5], "cut short"),
        (manager[:30], "not a join token"),
        (manager.replace("-", "", 1), "not a join token"),
        (f"SWMTKN-1-{'0' * 50}-{manager[-25:]}", "not the one that the join token names"),
        (f"{manager[:-25]}{manager[-25:].upper()}", "contains invalid characters"),
        ("", "not a join token"),
    ):
        options = JoinOptions(
            token=bad,
            remote=f"127.0.0.1:{target.config.ports.join}",
            state_dir=tmp_path / "state",
            run_dir=tmp_path / "run",
        )
        with pytest.raises((Invalid, PermissionDenied)) as refused:
            joining.join(options)
        assert words in str(refused.value)
        assert manager[-25:] not in str(refused.value)
        assert not (tmp_path / "state").exists()
    assert nodes(target) == before


@dataclass
class ManInTheMiddle:
    """A man in the middle at the manager's address. It terminates TLS with its own certificate, and relays the
    requests."""

    port: int
    server: asyncio.Server
    intercepted: bytearray
    writers: list[asyncio.StreamWriter]

    async def close(self) -> None:
        self.server.close()
        for writer in self.writers:
            writer.transport.abort()
        for writer in self.writers:
            with contextlib.suppress(OSError):
                await writer.wait_closed()


async def between(pair: pki.KeyPair, to: tuple[int, bytes], directory: Path) -> ManInTheMiddle:
    (directory / "pair").write_bytes(pair.cert + pair.key)
    facing = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    facing.load_cert_chain(directory / "pair")
    facing.set_alpn_protocols(["h2"])
    onward = ssl.create_default_context(cadata=to[1].decode())
    onward.set_alpn_protocols(["h2"])
    intercepted = bytearray()
    writers: list[asyncio.StreamWriter] = []

    async def pipe(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, note: bool) -> None:
        with contextlib.suppress(OSError):
            while data := await reader.read(65536):
                if note:
                    intercepted.extend(data)
                writer.write(data)
                await writer.drain()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        name = pki.MANAGER_NAME
        writers.append(writer)
        upstream = await asyncio.open_connection("127.0.0.1", to[0], ssl=onward, server_hostname=name)
        writers.append(upstream[1])
        await asyncio.gather(pipe(reader, upstream[1], True), pipe(upstream[0], writer, False))

    server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=facing)
    return ManInTheMiddle(server.sockets[0].getsockname()[1], server, intercepted, writers)


async def test_a_man_in_the_middle_gets_no_token(target: Cluster, tmp_path: Path) -> None:
    """It relays the real root certificate, so the token's digest matches, but it cannot present a certificate from that
    root."""
    token = (await asyncio.to_thread(target.cli, "join-token", "-q", "manager")).strip()
    root = target.config.cert("ca.pem")
    liar = pki.issue(pki.create_root(time.time()), pki.Subject("m", "manager", "c"), time.time())
    middle = await between(liar, (target.config.ports.join, root), tmp_path)
    options = JoinOptions(token=token, remote="", state_dir=tmp_path / "state", run_dir=tmp_path / "run")
    try:
        with pytest.raises(PermissionDenied, match=r"being intercepted. The token was not sent"):
            await joining._request_admission(  # pyright: ignore[reportPrivateUsage]
                "127.0.0.1",
                middle.port,
                pki.parse_token(token),
                options,
                NodeConfig(node_id="", cluster_id="", ports=Ports(etcd_peer=0)),
            )
    finally:
        await middle.close()
    assert b"pyswarm.v1.CA/GetRootCA" in middle.intercepted, "the first call was intercepted"
    assert token[-25:].encode() not in middle.intercepted
    assert b"CERTIFICATE REQUEST" not in middle.intercepted


# -------------------------------------------------------------------------------- the cluster's own nodes


class Insider:
    """A node that has a valid certificate of the cluster, but does not behave like the agent."""

    def __init__(self, target: Cluster, name: str) -> None:
        self.target = target
        self.name = name
        self.key = pki.new_key()
        self.id = ""
        self.tls = TLS(b"")

    async def join(self, role: str = "worker") -> None:
        token = await asyncio.to_thread(self.target.cli, "join-token", "-q", role)
        ca = self.target.config.cert("ca.pem")
        stub = Stub(channel(f"ipv4:127.0.0.1:{self.target.config.ports.join}", tls=TLS(ca)), 10.0)
        request = IssueRequest(
            csr=pki.create_request(self.key).decode(), token=token.strip(), addr="127.0.0.1"
        )
        answer: IssueResponse = await stub.unary(methods.ISSUE, request, wait=True)
        await stub.close()
        self.id = answer.node_id
        self.tls = TLS(ca, answer.cert.encode(), self.key)

    def stub(self) -> Stub:
        return Stub(channel(f"ipv4:127.0.0.1:{self.target.config.ports.api}", tls=self.tls), 10.0)

    def registration(self) -> SessionRequest:
        description = NodeDescription(
            hostname=self.name,
            platform=Platform(architecture="x86_64", os="linux"),
            resources=Resources(nano_cpus=10**9, memory=2**30),
        )
        return SessionRequest(description=description, addr="127.0.0.1", data_path_addr="127.0.0.1")

    async def register(self, stub: Stub) -> tuple[AsyncIterator[SessionMessage], str]:
        stream: AsyncIterator[SessionMessage] = stub.stream(methods.SESSION, self.registration())
        return stream, (await anext(stream)).session_id


@contextlib.asynccontextmanager
async def insiders(target: Cluster, *names: str) -> AsyncGenerator[list[Insider]]:
    made = [Insider(target, name) for name in names]
    try:
        for insider in made:
            await insider.join()
        yield made
    finally:
        for insider in made:
            if insider.id:
                await asyncio.to_thread(target.cli, "node", "rm", "--force", insider.id)


async def test_another_nodes_secrets_and_sessions(target: Cluster) -> None:
    async with insiders(target, "evil", "good") as (evil, good):
        ours, theirs = evil.stub(), good.stub()
        stream, own = await evil.register(ours)
        other_stream, other = await good.register(theirs)
        await asyncio.to_thread(target.run_cli, "secret", "create", "needle", "-", input=SECRET)
        create = ("service", "create", "-d", "--name", "holder", "--secret", "needle")
        place = ("--constraint", f"node.id=={good.id}", "example/image")
        await asyncio.to_thread(target.cli, *create, "--no-resolve-image", *place)
        try:
            assigned: AsyncIterator[Assignments] = theirs.stream(
                methods.WATCH_ASSIGNMENTS, AssignmentsRequest(session_id=other)
            )
            async with asyncio.timeout(DEADLINE):
                while not (assignments := await anext(assigned)).secrets:
                    pass
            assert assignments.secrets[0].spec.data == SECRET.encode(), "the task's own node gets the secret"
            task = assignments.tasks[0]

            with pytest.raises(NotFound, match="session has ended"):
                await anext(ours.stream(methods.WATCH_ASSIGNMENTS, AssignmentsRequest(session_id=other)))
            mine: Assignments = await anext(
                ours.stream(methods.WATCH_ASSIGNMENTS, AssignmentsRequest(session_id=own))
            )
            assert (mine.tasks, mine.secrets) == ((), ())
            for method, request in (
                (methods.HEARTBEAT, HeartbeatRequest(session_id=other)),
                (methods.UPDATE_STATUS, UpdateStatusRequest(session_id=other)),
            ):
                with pytest.raises(NotFound, match="session has ended"):
                    await ours.unary(method, request)
            forged = TaskStatusUpdate(
                task_id=task.id, status=TaskStatus(state=TaskState.FAILED, err="forged")
            )
            with pytest.raises(PermissionDenied, match="not assigned to node"):
                await ours.unary(
                    methods.UPDATE_STATUS, UpdateStatusRequest(session_id=own, updates=(forged,))
                )
            for kind, ref in (("secret", "needle"), ("cluster", "")):
                with pytest.raises(PermissionDenied):
                    await ours.unary(methods.GET, GetRequest(kind=kind, ref=ref))
        finally:
            await asyncio.to_thread(target.cli, "service", "rm", "holder")
            for stub in (ours, theirs):
                await stub.close()
            for each in (stream, other_stream):
                await each.aclose()  # type: ignore[attr-defined]
    until(lambda: target.run_cli("secret", "rm", "needle").returncode == 0, "the secret can be removed")


ROLES: dict[str, str] = {
    **dict.fromkeys(("CA.GetRootCA", "CA.Issue"), "everybody"),
    **dict.fromkeys(("Lock.Unlock", "Vault.SealKeys"), "local"),
    **dict.fromkeys(("Raft.Join",), "managers"),
    "CA.Renew": "nodes",
    "Dispatcher.DockerSocket": "trusted nodes",
}
"""A second, independent table of who may call each method: `everybody`, `nodes`, trusted nodes, managers, users (and
managers on their behalf), or only users on the machine itself. Unlisted Dispatcher methods are for nodes, and unlisted
Control methods are for users."""


async def test_a_workers_certificate_cannot_call_manager_methods(target: Cluster) -> None:
    async with insiders(target, "worker") as (worker,):
        for method in METHODS:
            name = f"{method.service}.{method.name}"
            default = {"Dispatcher": "nodes", "Control": "people", "Raft": "managers"}.get(method.service, "")
            allowed = ROLES.get(name, default)
            assert allowed, f"{name} is missing from this test's table"
            found = grpc.StatusCode.INTERNAL
            while found == grpc.StatusCode.INTERNAL:  # the stream was reset before its status had arrived
                found = await _called(worker.tls, target.config.ports.api, method.path, b"")
            refused = found in (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNIMPLEMENTED)
            assert refused == (allowed not in ("everybody", "nodes")), (name, found)


async def _called(tls: TLS | None, to: int | str, path: str, payload: bytes) -> grpc.StatusCode:
    """Send these bytes as a call's request, and return its status. For a stream, the first response decides."""
    if tls is None:
        opened = grpc.aio.insecure_channel(str(to), options=OPTIONS)
    else:
        opened = channel(f"ipv4:127.0.0.1:{to}", tls=tls)

    async def one() -> AsyncIterator[bytes]:
        yield payload

    call: Any = opened.stream_stream(path, None, None)  # sends and receives raw bytes
    try:
        stream = call(one(), timeout=5.0, wait_for_ready=True)
        async for _ in stream:
            return grpc.StatusCode.OK
        return await stream.code()
    except grpc.aio.AioRpcError as error:
        return error.code()
    finally:
        await opened.close(None)


async def test_a_replayed_heartbeat_keeps_no_node_alive(target: Cluster) -> None:
    async with insiders(target, "ghost") as (ghost,):
        stub = ghost.stub()
        first, old = await ghost.register(stub)
        await stub.unary(methods.HEARTBEAT, HeartbeatRequest(session_id=old))
        second, now = await ghost.register(stub)
        assert now != old
        down = asyncio.create_task(
            asyncio.to_thread(until, lambda: _state(target, ghost.id) == NodeState.DOWN, "it is down")
        )
        while not down.done():
            with pytest.raises(NotFound, match="session has ended"):
                await stub.unary(methods.HEARTBEAT, HeartbeatRequest(session_id=old))
            await asyncio.wait({down}, timeout=0.2)
        await down
        for each in (first, second):
            await each.aclose()  # type: ignore[attr-defined]
        await stub.close()


def _state(target: Cluster, id: str) -> NodeState:
    return next(node.status.state for node in nodes(target) if node.id == id)


# ------------------------------------------------------------------------------------------ every port


def frame(length: int, kind: int, flags: int, stream: int, body: bytes) -> bytes:
    """Return an HTTP/2 frame, which may be deliberately inconsistent."""
    return length.to_bytes(3, "big") + bytes((kind, flags)) + stream.to_bytes(4, "big") + body


def conversation(frames: list[bytes]) -> bytes:
    return b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"".join(frames)


FRAMES = st.builds(
    frame,
    st.integers(0, 2**24 - 1),
    st.integers(0, 10),
    st.integers(0, 255),
    st.integers(0, 2**32 - 1),
    st.binary(max_size=200),
)
GARBAGE = st.one_of(
    st.binary(max_size=2000),
    st.lists(FRAMES, max_size=6).map(conversation),
    st.sampled_from(
        [b"\x16\x03\x01\xff\xff" + b"\0" * 70_000, b"GET / HTTP/1.1\r\n" * 5000, b"\xff" * 200_000]
    ),
)


def send_raw(connection: socket.socket, data: bytes) -> None:
    """Send the data, and briefly read the response, ignoring any error."""
    with contextlib.suppress(OSError):
        connection.settimeout(0.05)
        connection.sendall(data)
        connection.recv(65536)


@FUZZ
@given(data=GARBAGE)
def test_garbage_on_every_port(target: Cluster, data: bytes) -> None:
    ports = target.config.ports
    worker = _worker(target)
    for port in (ports.join, ports.api, ports.etcd_client, ports.etcd_peer):
        with socket.create_connection(("127.0.0.1", port), 5) as plain:
            send_raw(plain, data)
    for port in (ports.join, ports.api):
        with socket.create_connection(("127.0.0.1", port), 5) as plain, worker.wrap_socket(plain) as secured:
            send_raw(secured, data)
    for path in (target.run / "pyswarm.sock", target.run / "manager" / "vault.sock"):
        with socket.socket(socket.AF_UNIX) as local:
            local.connect(str(path))
            send_raw(local, data)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as wire:
        with contextlib.suppress(OSError):
            wire.sendto(data[:1400], ("127.0.0.1", target.config.data_path_port))
    assert target.pid("manager") and target.pid("etcd")


_contexts: dict[str, ssl.SSLContext] = {}


def _worker(target: Cluster) -> ssl.SSLContext:
    """Return a TLS context with a valid worker certificate, so that the code after the handshake is tested too."""
    if target.name not in _contexts:
        config = target.config
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.set_alpn_protocols(["h2"])
        context.load_cert_chain(config.certs / "node.pem", config.certs / "node.key")
        _contexts[target.name] = context
    return _contexts[target.name]


DISRUPTIVE_METHODS = ("RotateCA", "Leave")
"""Methods for which an empty message is a valid request, with effects that would disturb the other tests."""


@FUZZ
@given(
    data=st.binary(max_size=3000),
    method=st.sampled_from([m for m in METHODS if m.name not in DISRUPTIVE_METHODS]),
)
def test_malformed_messages_to_every_method(target: Cluster, data: bytes, method: Method) -> None:
    """The calls use the roles with the most access: the manager itself, and root on its machine."""
    config, path = target.config, method.path
    own = TLS(config.cert("ca.pem"), config.cert("node.pem"), config.cert("node.key"))
    for tls, to in (
        (own, config.ports.api),
        (TLS(own.ca), config.ports.join),
        (None, f"unix:{target.run / 'pyswarm.sock'}"),
    ):
        asyncio.run(_called(tls, to, path, data))  # type: ignore[arg-type]


async def test_messages_that_are_too_large(target: Cluster) -> None:
    config = target.config
    large = b"\x0a" + (MAX_MESSAGE + 1).to_bytes(4, "little") + b"x" * (MAX_MESSAGE + 1)
    own = TLS(config.cert("ca.pem"), config.cert("node.pem"), config.cert("node.key"))
    too_much = grpc.StatusCode.RESOURCE_EXHAUSTED
    assert await _called(TLS(own.ca), config.ports.join, "/pyswarm.v1.CA/Issue", large[:70_000]) == too_much
    options = [*OPTIONS, ("grpc.max_send_message_length", -1), ("grpc.ssl_target_name_override", own.name)]
    credentials = grpc.ssl_channel_credentials(own.ca, own.key, own.cert)
    for opened in (
        grpc.aio.secure_channel(f"ipv4:127.0.0.1:{config.ports.api}", credentials, options=options),
        grpc.aio.insecure_channel(f"unix:{target.run / 'pyswarm.sock'}", options=options),
    ):
        call: Any = opened.unary_unary("/pyswarm.v1.Control/Create", None, None)
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await call(large, timeout=DEADLINE)
        assert refused.value.code() == too_much
        await opened.close(None)
    await asyncio.to_thread(assert_healthy, target)


def test_a_slow_loris(target: Cluster) -> None:
    """Hundreds of idle or half-sent connections are opened on every port. Other clients are still served, and
    unauthenticated connections are closed."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    ports = target.config.ports
    before = _descriptors(target)
    held: list[socket.socket] = []
    try:
        for number in range(1200):
            port = (ports.join, ports.api)[number % 2]
            connection = socket.create_connection(("127.0.0.1", port), 5)
            held.append(connection)
            if number % 3 == 0:
                connection.sendall(b"\x16\x03\x01")
        until(lambda: _descriptors(target) > before + 1000, "the server holds the connections open")
        assert_healthy(target)
        asyncio.run(_root_of(target))
        until(lambda: _descriptors(target) < before + 100, "the idle connections are closed")
    finally:
        for connection in held:
            connection.close()
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    assert_healthy(target)


def _descriptors(target: Cluster) -> int:
    return len(list(Path(f"/proc/{target.pid('manager')}/fd").iterdir()))


async def _root_of(target: Cluster) -> None:
    config = target.config
    stub = Stub(channel(f"ipv4:127.0.0.1:{config.ports.join}", tls=TLS(config.cert("ca.pem"))), 10.0)
    assert (await stub.unary(methods.GET_ROOT_CA, Empty(), wait=True)).cert.encode() == config.cert("ca.pem")
    await stub.close()


# ------------------------------------------------------------------------------------------ paths


def hostile_layers() -> Iterator[tuple[str, bytes]]:
    """Layers that would write outside of an image, each under its own name."""

    def layer(*members: tuple[tarfile.TarInfo, bytes]) -> bytes:
        file = io.BytesIO()
        with tarfile.open(fileobj=file, mode="w") as tar:
            for info, data in members:
                info.size = len(data)
                tar.addfile(info, io.BytesIO(data))
        return file.getvalue()

    def link(name: str, to: str, kind: bytes = tarfile.SYMTYPE) -> tuple[tarfile.TarInfo, bytes]:
        info = tarfile.TarInfo(name)
        info.type, info.linkname = kind, to
        return info, b""

    mark = b"escaped-from-its-layer"
    up = "../" * 12
    yield "dots", layer((tarfile.TarInfo(f"{up}var/tmp/pyswarm-escaped"), mark))
    yield "absolute", layer((tarfile.TarInfo("/var/tmp/pyswarm-escaped"), mark))
    yield "link", layer(link("out", f"{up}var/tmp"), (tarfile.TarInfo("out/pyswarm-escaped"), mark))
    yield "absolute link", layer(link("out", "/var/tmp"), (tarfile.TarInfo("out/pyswarm-escaped"), mark))
    yield (
        "hard link",
        layer(
            link("x", f"{up}etc/hostname", tarfile.LNKTYPE),
            (tarfile.TarInfo("var/tmp/inside"), mark),
        ),
    )
    yield "whiteout", layer((tarfile.TarInfo(f"{up}var/tmp/.wh.pyswarm-victim"), b""))


def archive_of(layer: bytes) -> bytes:
    """A `docker save` archive of an image with that layer."""
    config = {
        "architecture": "amd64",
        "os": "linux",
        "config": {"Cmd": ["/x"]},
        "rootfs": {"type": "layers", "diff_ids": [digest_of(layer)]},
    }
    index = [{"Config": "config.json", "RepoTags": ["evil:latest"], "Layers": ["layer.tar"]}]
    documents = {"config.json": json.dumps(config).encode(), "manifest.json": json.dumps(index).encode()}
    return tar_of({"layer.tar": layer, **documents})


def test_layers_and_archives_cannot_escape_their_directory(target: Cluster, tmp_path: Path) -> None:
    victim, escaped = Path("/var/tmp/pyswarm-victim"), Path("/var/tmp/pyswarm-escaped")
    victim.write_text("here")
    links = Path("/etc/hostname").stat().st_nlink
    path = tmp_path / "image.tar"
    taken: list[str] = []
    try:
        for name, layer in hostile_layers():
            path.write_bytes(archive_of(layer))
            result = target.run_cli("image", "load", "-i", str(path))
            taken.append(f"{name}: {result.returncode} {result.stdout}{result.stderr}")
            assert not escaped.exists(), name
            assert victim.read_text() == "here", name
            assert Path("/etc/hostname").stat().st_nlink == links, name
        print(*taken, sep="\n")
        assert sum("Loaded image" in words for words in taken) >= 2, (
            taken
        )  # otherwise these archives would not be read at all
        for bad in (b"", b"\0" * 10_240, b"x" * 5000, archive_of(b"no tar")[:-3000]):
            path.write_bytes(bad)
            assert target.run_cli("image", "load", "-i", str(path)).returncode == 1
    finally:
        victim.unlink()
        escaped.unlink(missing_ok=True)
    assert_healthy(target)


def test_names_cannot_be_used_as_paths(target: Cluster, tmp_path: Path) -> None:
    evil = "../../../../var/tmp/pyswarm-escaped"
    for command in (
        ("volume", "create", evil),
        ("network", "create", evil),
        ("secret", "create", evil, "-"),
        ("config", "create", evil, "-"),
        ("service", "create", "--name", evil, "busybox"),
        ("service", "create", "--mount", f"type=volume,source={evil},target=/x", "busybox"),
        ("service", "create", "--secret", f"source=x,target={evil}", "busybox"),
        ("node", "update", "--label-add", "=x", "self"),
    ):
        result = target.run_cli(*command, input="x")
        assert result.returncode in (1, 2), command
        assert "Traceback" not in result.stderr, command
    assert files_with(target.state / "agent", b"pyswarm-escaped") == []
