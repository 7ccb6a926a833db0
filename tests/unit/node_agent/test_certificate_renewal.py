"""A node's certificate and role: timely renewal, reloading without a restart, role changes, and forwarded
identities."""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncGenerator
from dataclasses import dataclass, field, replace
from pathlib import Path

import grpc.aio
import pytest

from manager.keys import identity as manager_identity
from manager.keys.ca import CAService
from manager.keys.identity import follow_certificate, node_tls, served_certificate
from manager.keys.trust import trust_of
from manager.leader.api import ca_handlers
from manager.leader.leader_proxy import LeaderProxy
from manager.store import Put
from node_agent import certificate_renewal as module
from node_agent.certificate_renewal import Identity, reconnect_on_trust_change, wanted_role, with_trust
from pyswarm.api import IssueResponse, RenewRequest, RotateCARequest, methods
from pyswarm.errors import PermissionDenied, Unavailable
from pyswarm.host.nodeconfig import NodeConfig, write_private
from pyswarm.objects import ManagerStatus, Node, NodeDescription
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.nodes.root_rotation import settled
from pyswarm.specs import NodeSpec
from pyswarm.transport import pki
from pyswarm.transport.rpc import FOR_KEY, FORWARDED_KEY, TLS, Peer, Stub, add_servicer, channel, identify_tls
from tests.memory_store import MemoryStore
from tests.unit.node_agent.signing_ca import Ca

DAY = 86_400.0
STATUS = ManagerStatus(raft_id="a")


@pytest.mark.parametrize(
    ("spec", "status", "now", "wanted"),
    [
        ("manager", None, "worker", "manager"),
        ("worker", STATUS, "manager", "manager"),
        ("worker", None, "manager", "worker"),
        ("worker", None, "worker", "worker"),
    ],
)
def test_a_demoted_node_stays_a_manager_until_it_is_removed_from_raft(
    spec: str, status: ManagerStatus | None, now: str, wanted: str
) -> None:
    node = Node(id="n", spec=replace(NodeSpec(), role=spec), manager_status=status)  # type: ignore[arg-type]
    assert wanted_role(node, now) == wanted
    assert wanted_role(None, now) == now


@pytest.fixture(autouse=True)
def no_long_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "RETRY", 0.02)


@pytest.fixture
def ca(tmp_path: Path) -> Ca:
    return Ca(tmp_path)


async def renewed(
    ca: Ca, age: float, known: str | None = None, role: pki.Role = "worker"
) -> tuple[list[str], NodeConfig]:
    """Run an agent whose certificate has the given age, and return its renewal requests and its settings afterwards.
    The managers have the certificate's serial number on record, or `known` if that is given."""
    config = replace(ca.config(ca.pair(role, age=age)), run_dir=str(ca.directory / "run"))
    asked: list[str] = []
    changed = asyncio.Event()
    answered = asyncio.Event()
    serial = known if known is not None else pki.identity(config.cert("node.pem")).serial
    node = Node(id="n1", certificate_serial=serial)

    async def renew(csr: str) -> IssueResponse:
        asked.append(csr)
        if len(asked) == 1:
            raise Unavailable("no manager is connected")
        answered.set()
        return IssueResponse(node_id="n1", cert=ca.authority.sign(ca.cluster, csr, node), role="worker")

    identity = Identity(
        config=lambda: config,
        apply_role=lambda role: None,
        renew=renew,
        changed=changed.set,
        clock=SystemClock(),
    )
    identity.receive(node)
    async with run_concurrently(identity.run()):
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(changed.wait(), 5.0)
    return asked, config


@pytest.mark.virtual_time
async def test_an_old_certificate_is_renewed_for_the_same_key(ca: Ca) -> None:
    asked, config = await renewed(ca, 80 * DAY)
    assert len(asked) == 2, "the request is retried when no manager was connected"
    found = pki.identity(config.cert("node.pem"))
    assert found.not_before > SystemClock().now() - 2 * DAY
    ssl_context = ssl.create_default_context(cadata=config.cert("ca.pem").decode())
    ssl_context.load_cert_chain(config.certs / "node.pem", config.certs / "node.key")


@pytest.mark.parametrize(("known", "role"), [("", "worker"), ("abc", "worker"), (None, "manager")])
@pytest.mark.virtual_time
async def test_a_certificate_that_the_managers_no_longer_accept_is_replaced_once(
    ca: Ca, known: str | None, role: pki.Role
) -> None:
    """Possible causes: it was revoked when the node was demoted, the reply with a newer certificate was lost, or an
    interrupted role change left a certificate of the wrong role."""
    asked, config = await renewed(ca, 0.0, known, role)
    assert len(asked) == 2, "the request is retried when no manager was connected, and not after the renewal"
    assert pki.identity(config.cert("node.pem")).role == "worker"


@pytest.mark.virtual_time
async def test_a_recent_certificate_is_not_renewed(ca: Ca) -> None:
    asked, _ = await renewed(ca, 0.0)
    assert asked == []


@contextlib.asynccontextmanager
async def served(ca: Ca, handler: object) -> AsyncGenerator[tuple[int, NodeConfig]]:
    """Serve the CA on a manager's TLS listener."""
    config = ca.config(ca.pair("manager"), role="manager")
    server = grpc.aio.server()
    add_servicer(server, "CA", handler, identify_tls)
    port = server.add_secure_port("127.0.0.1:0", served_certificate(config, mutual=True))
    await server.start()
    try:
        yield port, config
    finally:
        await server.stop(None)


async def test_a_renewed_certificate_is_presented_to_the_next_caller(ca: Ca) -> None:
    async with served(ca, LeaderProxy(None)) as (port, config):
        shown = await asyncio.to_thread(ssl.get_server_certificate, ("127.0.0.1", port))
        new = ca.pair("manager")
        write_private(config.certs / "node.key", new.key)
        write_private(config.certs / "node.pem", new.cert)
        other = await asyncio.to_thread(ssl.get_server_certificate, ("127.0.0.1", port))
    assert pki.identity(shown).serial != pki.identity(other).serial == pki.identity(new.cert).serial


async def test_a_forwarded_renewal_keeps_the_callers_identity(ca: Ca) -> None:
    store = MemoryStore()
    await store.commit(
        [Put(ca.cluster), Put(Node(id="n1")), Put(Node(id="m2", spec=NodeSpec(role="manager")))]
    )
    leading = LeaderProxy(None)
    leading.leader_is_self(ca_handlers(CAService(store, ca.authority, SystemClock(), list)))
    key = pki.new_key()
    request = RenewRequest(csr=pki.create_request(key).decode())
    async with served(ca, leading) as (port, _):
        stubs: list[Stub] = []

        def connect(address: str) -> Stub:
            stubs.append(
                Stub(channel(f"ipv4:{address}", tls=ca.tls(ca.pair("manager", id="m2"))), forwards=True)
            )
            return stubs[-1]

        following = LeaderProxy(connect)
        following.leader_is(f"127.0.0.1:{port}")
        answer = await following.unary(methods.RENEW, request, Peer("worker", "n1", "c1"))
        assert (answer.node_id, answer.role) == ("n1", "worker")
        assert pki.identity(answer.cert).node_id == "n1"
        # A worker that claims to forward a manager's call is still identified by its own certificate.
        liar = channel(f"ipv4:127.0.0.1:{port}", tls=ca.tls(ca.pair("worker")))
        own = Stub(liar)
        own._metadata = ((FORWARDED_KEY, "1"), (FOR_KEY, "manager m2 c1"))  # pyright: ignore[reportPrivateUsage]
        answer = await own.unary(methods.RENEW, request)
        assert answer.node_id == "n1"
        own._metadata = ((FORWARDED_KEY, "1"), (FOR_KEY, "root m2 c1"))  # pyright: ignore[reportPrivateUsage]
        assert (await own.unary(methods.RENEW, request)).node_id == "n1"
        forger = connect(f"127.0.0.1:{port}")
        forger._metadata = ((FORWARDED_KEY, "1"), (FOR_KEY, "root m2 c1"))  # pyright: ignore[reportPrivateUsage]
        with pytest.raises(PermissionDenied, match="cannot be forwarded"):
            await forger.unary(methods.RENEW, request)
        for stub in (*stubs, own):
            await stub.close()


@pytest.mark.virtual_time
async def test_a_node_follows_a_new_root(ca: Ca) -> None:
    """The node trusts the roots that the managers send, and renews its certificate when its record names another
    root."""
    config = replace(ca.config(ca.pair()), run_dir=str(ca.directory / "run"))
    rotating = ca.authority.begin_rotation(ca.cluster, RotateCARequest())
    assert rotating.root_ca.rotation is not None
    new = rotating.root_ca.rotation.cert
    both = trust_of(rotating.root_ca)
    reached = {both: asyncio.Event(), new: asyncio.Event()}

    def changed() -> None:
        roots, cert = config.cert("ca.pem").decode(), config.cert("node.pem")
        if pki.issuer_id(cert, roots) == pki.key_id(new):
            reached[roots].set()

    async def renew(csr: str) -> IssueResponse:
        cert = ca.authority.sign(rotating, csr, Node(id="n1"))
        return IssueResponse(node_id="n1", cert=cert, role="worker")

    identity = Identity(
        config=lambda: config, apply_role=lambda role: None, renew=renew, changed=changed, clock=SystemClock()
    )
    async with run_concurrently(identity.run()):
        for roots in (both, new):
            identity.receive(Node(id="n1", certificate_wanted=pki.key_id(new)), roots)
            async with asyncio.timeout(5):
                await reached[roots].wait()
        identity.receive(None, "not a certificate")
    assert config.cert("ca.pem").decode() == new
    pki.verify(config.cert("node.pem"), new, SystemClock().now())


# ------------------------------------------------------------------------------ what a rotation waits for


@dataclass
class Registered:
    """A fake agent session. The managers know only what the node reported when it last registered."""

    config: NodeConfig
    reported: NodeDescription | None = None
    again: asyncio.Event = field(default_factory=asyncio.Event)

    def reconnect(self) -> None:
        self.reported = with_trust(NodeDescription(), self.config)
        self.again.set()


@pytest.mark.virtual_time
async def test_a_quick_etcd_restart_with_the_new_root_is_still_reported(
    ca: Ca, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The node trusts both roots and reports that its etcd does not. Its manager is then killed, and etcd restarts with
    both roots. All this happens between two of the agent's checks."""
    monkeypatch.setattr(module, "TRUST_REPORT_PERIOD", 0.05)
    rotating = ca.authority.begin_rotation(ca.cluster, RotateCARequest())
    rotation = rotating.root_ca.rotation
    assert rotation is not None
    config = ca.config(ca.pair("manager"), role="manager")
    config.store_roots.parent.mkdir()
    config.store_roots.write_bytes(config.cert("ca.pem"))
    session = Registered(config)
    work = asyncio.ensure_future(reconnect_on_trust_change(session, session, lambda: config))  # type: ignore[arg-type]
    await asyncio.sleep(0)

    def told() -> bool:
        assert session.reported is not None
        node = Node(id="n1", description=session.reported)
        return settled(node, rotation.cert, pki.key_id(rotation.cert))

    renewed = ca.authority.sign(rotating, pki.create_request(config.cert("node.key")).decode(), Node(id="n1"))
    write_private(config.certs / "node.pem", renewed.encode())
    write_private(config.certs / "ca.pem", trust_of(rotating.root_ca).encode())
    session.reconnect()
    assert not told(), "the store does not trust the new root yet"
    session.again.clear()
    config.store_roots.write_bytes(config.cert("ca.pem"))
    async with asyncio.timeout(5):
        await session.again.wait()
    assert told()
    session.again.clear()
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.2):
            await session.again.wait()
    work.cancel()


@dataclass
class Etcd:
    tls: TLS
    trusted: bytes
    starts: int = 0
    taken: asyncio.Event = field(default_factory=asyncio.Event)
    started: asyncio.Event = field(default_factory=asyncio.Event)

    async def take(self, tls: TLS) -> None:
        self.tls = tls
        self.taken.set()

    async def restart(self) -> None:
        self.trusted = self.tls.ca
        self.starts += 1
        self.started.set()


@pytest.mark.parametrize(("begun", "starts"), [("before", 1), ("since", 0)])
@pytest.mark.virtual_time
async def test_etcd_is_restarted_to_trust_the_same_roots_as_its_node(
    ca: Ca, monkeypatch: pytest.MonkeyPatch, begun: str, starts: int
) -> None:
    """This also holds if the node's roots changed while its manager was starting. etcd is not restarted needlessly."""
    monkeypatch.setattr(manager_identity, "CERTIFICATE_CHECK", 0.02)
    config = ca.config(ca.pair("manager"), role="manager")
    previous = node_tls(config)
    write_private(
        config.certs / "ca.pem",
        trust_of(ca.authority.begin_rotation(ca.cluster, RotateCARequest()).root_ca).encode(),
    )
    now = node_tls(config)
    etcd = Etcd(previous, previous.ca if begun == "before" else now.ca)
    work = asyncio.ensure_future(follow_certificate(config, etcd, etcd.take, etcd.restart))
    async with asyncio.timeout(5):
        await (etcd.started if starts else etcd.taken).wait()
    etcd.started.clear()
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.1):
            await etcd.started.wait()
    work.cancel()
    assert (etcd.tls, etcd.trusted, etcd.starts) == (now, now.ca, starts)
