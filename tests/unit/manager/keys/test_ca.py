"""The CA's rules for issuing certificates, and the role in each."""

import asyncio
from contextlib import nullcontext
from dataclasses import replace

import pytest
from cryptography import x509

from manager.keys import trust
from manager.keys.ca import Authority, CAService, node_id_of
from manager.keys.sealer import Sealer, new_key
from manager.store import Delete, Put
from pyswarm.api import Empty, IssueRequest, RenewRequest
from pyswarm.errors import Conflict, Invalid, NotFound, PermissionDenied
from pyswarm.objects import Cluster, ManagerStatus, Node, NodeDescription, NodeStatus
from pyswarm.plumbing.hostport import host_of
from pyswarm.specs import ClusterSpec, EncryptionMode, NodeSpec
from pyswarm.transport import pki
from pyswarm.transport.rpc import Peer
from tests.memory_store import MemoryStore

NOW = 1_700_000_000.0


class Clock:
    def now(self) -> float:
        return NOW

    def monotonic(self) -> float:
        return 0.0


@pytest.fixture
def authority() -> Authority:
    return Authority(Sealer(new_key()), Clock())


@pytest.fixture
def cluster(authority: Authority) -> Cluster:
    return authority.create_cluster("cluster1", ClusterSpec())


@pytest.fixture
async def store(cluster: Cluster) -> MemoryStore:
    store = MemoryStore()
    await store.commit([Put(cluster)])
    return store


@pytest.fixture
def service(store: MemoryStore, authority: Authority) -> CAService:
    return CAService(store, authority, Clock(), lambda: ["10.0.0.1:2378"])


ANYONE = Peer("anyone")


def request(
    token: str, key: bytes | None = None, *, availability: str = "active", addr: str = ""
) -> IssueRequest:
    csr = pki.create_request(key or pki.new_key()).decode()
    return IssueRequest(csr=csr, token=token, availability=availability, addr=addr)


def test_a_new_cluster_stores_its_ca_key_encrypted(authority: Authority, cluster: Cluster) -> None:
    assert b"PRIVATE KEY" not in cluster.root_ca.key
    pki.check_root(authority.root(cluster), NOW)
    assert len({cluster.root_ca.join_tokens.worker, cluster.root_ca.join_tokens.manager}) == 2


def test_a_user_supplied_ca_is_validated(authority: Authority) -> None:
    root = pki.create_root(NOW, "our own")
    assert authority.create_cluster("c", ClusterSpec(), root).root_ca.cert == root.cert.decode()
    with pytest.raises(Invalid, match="do not belong together"):
        authority.create_cluster("c", ClusterSpec(), pki.KeyPair(root.cert, pki.new_key()))


def test_the_managers_sign_nothing_when_an_external_ca_is_used(
    authority: Authority, cluster: Cluster
) -> None:
    with pytest.raises(Conflict, match="uses an external CA"):
        authority.root(replace(cluster, root_ca=replace(cluster.root_ca, key=b"")))


def test_the_join_token_determines_the_role(authority: Authority, cluster: Cluster) -> None:
    worker, manager = authority.tokens(cluster)
    assert authority.admit(cluster, worker) == "worker"
    assert authority.admit(cluster, manager) == "manager"


def test_a_rotated_token_is_rejected(authority: Authority, cluster: Cluster) -> None:
    worker, manager = authority.tokens(cluster)
    rotated = authority.rotate_tokens(cluster, worker=True, manager=False)
    with pytest.raises(PermissionDenied, match="not valid"):
        authority.admit(rotated, worker)
    assert authority.admit(rotated, manager) == "manager"
    assert authority.admit(rotated, authority.tokens(rotated)[0]) == "worker"


def test_token_of_another_cluster_is_refused(authority: Authority, cluster: Cluster) -> None:
    other = authority.create_cluster("other", ClusterSpec())
    with pytest.raises(PermissionDenied, match="is not the one that the join token names"):
        authority.admit(cluster, authority.tokens(other)[0])


def test_cluster_without_tokens_admits_nobody(authority: Authority, cluster: Cluster) -> None:
    empty = replace(
        cluster, root_ca=replace(cluster.root_ca, join_tokens=type(cluster.root_ca.join_tokens)())
    )
    token = pki.join_token(cluster.root_ca.cert, "0" * 25)
    with pytest.raises(PermissionDenied, match="not valid"):
        authority.admit(empty, token)


def test_revoked_certificates_are_listed_until_they_expire(authority: Authority, cluster: Cluster) -> None:
    life = cluster.spec.node_cert_expiry
    once = trust.revoked(cluster, Node(id="a", certificate_serial="aa"), NOW)
    twice = trust.revoked(once, Node(id="b", certificate_serial="bb"), NOW + 10)
    assert [(r.serial, r.until) for r in twice.root_ca.revoked] == [
        ("aa", NOW + life),
        ("bb", NOW + 10 + life),
    ]
    assert trust.revoked(twice, Node(id="c"), NOW) == twice
    later = trust.revoked(twice, Node(id="c", certificate_serial="cc"), NOW + life + 5)
    assert [r.serial for r in later.root_ca.revoked] == ["bb", "cc"]


def test_all_certificates_of_a_node_are_revoked_at_once(authority: Authority, cluster: Cluster) -> None:
    """This includes certificates that were renewed, because each stays valid until it expires."""
    node, serials = Node(id="a"), list[str]()
    for age in (100.0, 1.0, 0.0):
        who = pki.identity(
            pki.issue(authority.root(cluster), pki.Subject("a", "manager", "c"), NOW - age * 86_400).cert
        )
        node = trust.issued(node, who, NOW)
        serials.append(who.serial)
    assert node.certificate_serial == serials[-1]
    assert [c.serial for c in node.certificates] == serials[1:], "the first certificate has expired"
    found = trust.revoked(cluster, node, NOW).root_ca.revoked
    assert [(r.serial, r.until) for r in found] == [(c.serial, c.until) for c in node.certificates]


def test_client_certificate_for_a_context(authority: Authority, cluster: Cluster) -> None:
    csr = pki.create_request(pki.new_key(), "laptop").decode()
    who = pki.verify(authority.sign_client(cluster, "laptop", csr).encode(), cluster.root_ca.cert, NOW)
    assert (who.node_id, who.role) == ("laptop", "client")
    with pytest.raises(Invalid, match="needs a name"):
        authority.sign_client(cluster, "", csr)


async def test_joining_creates_a_node_record_and_a_certificate(
    service: CAService, authority: Authority, cluster: Cluster, store: MemoryStore
) -> None:
    assert (await service.get_root_ca(Empty(), ANYONE)).cert == cluster.root_ca.cert
    worker, manager = authority.tokens(cluster)
    for token, role in ((worker, "worker"), (manager, "manager")):
        answer = await service.issue(request(token, addr="10.0.0.7:2377", availability="pause"), ANYONE)
        who = pki.verify(answer.cert.encode(), cluster.root_ca.cert, NOW)
        assert (who.node_id, who.role, who.cluster_id) == (answer.node_id, role, "cluster1")
        assert answer.managers == ("10.0.0.1:2378",)
        node = await store.get("node", answer.node_id)
        assert isinstance(node, Node)
        assert (node.role, node.spec.role, node.spec.availability) == (role, role, "pause")
        assert node.certificate_serial == who.serial


@pytest.mark.parametrize("mode", ["always", "auto", "off", None])
@pytest.mark.parametrize(
    ("key", "lacks_wireguard", "missing_on"),
    [("key", False, ""), ("key", True, "this machine"), ("", False, "node m1")],
)
async def test_a_cluster_that_always_encrypts_needs_wireguard_on_both_sides_of_a_join(
    authority: Authority, mode: EncryptionMode | None, key: str, lacks_wireguard: bool, missing_on: str
) -> None:
    store, cluster = MemoryStore(), authority.create_cluster("c", ClusterSpec(data_path_encryption=mode))
    description = NodeDescription(wireguard_key=key)
    first = Node(id="m1", description=description, data_path_addr="10.0.0.1", manager_status=ManagerStatus())
    await store.commit([Put(cluster), Put(first)])
    asked = replace(request(authority.tokens(cluster)[0]), manager_id="m1", lacks_wireguard=lacks_wireguard)
    is_refused = mode == "always" and bool(missing_on)
    refusal = pytest.raises(Conflict, match=f"missing on {missing_on}\\. .*--data-path-encryption off")
    with refusal if is_refused else nullcontext():
        await CAService(store, authority, Clock(), list).issue(asked, ANYONE)
    assert len((await store.list("node")).objects) == (1 if is_refused else 2)


async def test_a_repeated_join_request_creates_only_one_node(
    service: CAService, authority: Authority, cluster: Cluster, store: MemoryStore
) -> None:
    worker, manager = authority.tokens(cluster)
    again = request(worker, pki.new_key())
    first = await service.issue(again, ANYONE)
    assert (await service.issue(again, ANYONE)).node_id == first.node_id == node_id_of(again.csr)
    assert len((await store.list("node")).objects) == 1
    with pytest.raises(Conflict, match="already joined as worker"):
        await service.issue(replace(again, token=manager), ANYONE)


async def test_bad_requests_leave_no_record(
    service: CAService, authority: Authority, cluster: Cluster, store: MemoryStore
) -> None:
    worker, _ = authority.tokens(cluster)
    good = request(worker)
    for bad, error in (
        (replace(good, token="nonsense"), Invalid),
        (replace(good, token=worker[:-1] + ("0" if worker[-1] != "0" else "1")), PermissionDenied),
        (replace(good, csr="nonsense"), Invalid),
        (replace(good, availability="sometimes"), Invalid),
    ):
        with pytest.raises(error):
            await service.issue(bad, ANYONE)
    assert (await store.list("node")).objects == ()


async def test_renewal_follows_the_role_in_the_spec(
    service: CAService, authority: Authority, cluster: Cluster, store: MemoryStore
) -> None:
    key = pki.new_key()
    answer = await service.issue(request(authority.tokens(cluster)[0], key, addr="10.0.0.7:2377"), ANYONE)
    peer = Peer("worker", answer.node_id, "cluster1")
    renewal = RenewRequest(csr=pki.create_request(key).decode())
    assert (await service.renew(renewal, peer)).role == "worker"
    node = await store.get("node", answer.node_id)
    assert isinstance(node, Node)
    await store.commit([Put(replace(node, spec=replace(node.spec, role="manager")))])
    promoted = await service.renew(renewal, peer)
    assert pki.identity(promoted.cert).role == promoted.role == "manager"
    node = await store.get("node", answer.node_id)
    assert isinstance(node, Node) and node.role == "manager"
    assert node.certificate_serial == pki.identity(promoted.cert).serial


async def test_removed_nodes_and_nodes_of_other_clusters_get_no_certificate(
    service: CAService, authority: Authority, cluster: Cluster, store: MemoryStore
) -> None:
    key = pki.new_key()
    answer = await service.issue(request(authority.tokens(cluster)[0], key), ANYONE)
    renewal = RenewRequest(csr=pki.create_request(key).decode())
    with pytest.raises(PermissionDenied, match="another cluster"):
        await service.renew(renewal, Peer("worker", answer.node_id, "other"))
    node = await store.get("node", answer.node_id)
    assert node is not None
    await store.commit([Delete(node)])
    with pytest.raises(PermissionDenied, match="was removed"):
        await service.renew(renewal, Peer("worker", answer.node_id, "cluster1"))


async def test_concurrent_change_of_the_record_is_not_lost(
    service: CAService, authority: Authority, cluster: Cluster, store: MemoryStore
) -> None:
    key = pki.new_key()
    answer = await service.issue(request(authority.tokens(cluster)[0], key), ANYONE)
    node = await store.get("node", answer.node_id)
    assert isinstance(node, Node)
    latencies = iter([0.01])  # the first read is slow: the record changes in between
    store.latency = lambda: next(latencies, 0.0)
    rival = MemoryStore(store.server)

    async def change() -> None:
        await rival.commit([Put(replace(node, spec=replace(node.spec, labels={"a": "b"})))])

    renewal = RenewRequest(csr=pki.create_request(key).decode())
    await asyncio.gather(service.renew(renewal, Peer("worker", node.id, "cluster1")), change())
    after = await store.get("node", node.id)
    assert isinstance(after, Node)
    assert after.spec.labels == {"a": "b"} and after.certificate_serial != node.certificate_serial


async def test_requests_fail_while_the_cluster_is_initializing(authority: Authority) -> None:
    service = CAService(MemoryStore(), authority, Clock(), lambda: ())
    with pytest.raises(NotFound, match="is still initializing"):
        await service.get_root_ca(Empty(), ANYONE)


def test_a_manager_certificate_lists_its_addresses(authority: Authority, cluster: Cluster) -> None:
    node = Node(
        id="m1",
        spec=NodeSpec(role="manager"),
        status=NodeStatus(addr="10.0.0.1:2377"),
        data_path_addr="10.0.1.1",
    )
    pair = authority.issue_node(cluster, node)
    cert = pki.load_certificates(pair.cert)[0]
    value = cert.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    addresses = [str(a) for a in value.get_values_for_type(x509.IPAddress)]
    assert addresses == ["127.0.0.1", "::1", "10.0.0.1", "10.0.1.1"]
    assert "pyswarm-etcd" in value.get_values_for_type(x509.DNSName)


@pytest.mark.parametrize(
    ("address", "host"),
    [
        ("10.0.0.1:2377", "10.0.0.1"),
        ("10.0.0.1", "10.0.0.1"),
        ("[fd00::1]:2377", "fd00::1"),
        ("fd00::1", "fd00::1"),
        ("host.example:1", "host.example"),
        ("", ""),
    ],
)
def test_host_of(address: str, host: str) -> None:
    assert host_of(address) == host


async def test_a_manager_with_an_incompatible_etcd_cannot_join(
    service: CAService, authority: Authority, store: MemoryStore, cluster: Cluster
) -> None:
    """The join is refused before anything is stored. A worker needs no etcd."""
    status = ManagerStatus(raft_id="1", etcd_version="3.5.16")
    await store.commit([Put(Node(id="m1", manager_status=status))])
    worker, manager = authority.tokens(cluster)
    old = replace(request(manager), etcd_version="3.4.23")
    with pytest.raises(Conflict, match=r"this machine has etcd 3\.4\.23.*install etcd 3\.5"):
        await service.issue(old, ANYONE)
    assert len((await store.list("node")).objects) == 1
    await service.issue(replace(request(worker), etcd_version="3.4.23"), ANYONE)
    await service.issue(replace(old, etcd_version="3.5.30"), ANYONE)


FULL = tuple(f"198.51.100.{host}" for host in range(1, 5))


@pytest.mark.parametrize(
    ("role", "own", "before", "claimed", "after"),
    [
        ("worker", "10.0.0.1", (), "203.0.113.9", ("203.0.113.9",)),
        ("worker", "203.0.113.1", (), "203.0.113.9", ()),
        ("worker", "10.0.0.1", (), "10.0.0.2", ()),
        ("worker", "10.0.0.1", (), "127.0.0.2", ()),
        ("worker", "10.0.0.1", FULL, "203.0.113.9", FULL),
        ("manager", "10.0.0.1", FULL, "203.0.113.9", (FULL[0], *FULL[2:], "203.0.113.9")),
    ],
)
async def test_a_worker_token_adds_only_plausible_addresses_to_a_manager(
    service, store, authority, cluster, role, own, before, claimed, after
) -> None:
    first = Node(
        id="m1", spec=NodeSpec(role="manager"), status=NodeStatus(addr=own), manager_status=ManagerStatus()
    )
    second = replace(first, id="m2", status=NodeStatus(addr="10.0.0.2"))
    await store.commit(
        [Put(replace(first, external_addrs=("192.0.2.7",), learned_addrs=before)), Put(second)]
    )
    token = authority.tokens(cluster)[role == "manager"]
    await service.issue(replace(request(token), manager_id="m1", manager_addr=claimed), ANYONE)
    assert (await store.get("node", "m1")).outside_addrs == ("192.0.2.7", *after)
