"""The cluster's certificate authority and its gRPC service.

A node joins with a token, which determines its initial role. Each renewed certificate carries the role in
`Node.spec.role`, so promoting or demoting a node changes its certificate. A removed node gets no certificate.

The root CA can be rotated while the cluster runs (`begin_rotation`). The new root is stored next to the old root, and
is cross-signed by it. New certificates are signed by the new root and include the cross-signed certificate, so that
nodes with either root trust them. `manager.keys.ca_rotation` makes the nodes renew their certificates, and
finally drops the old root."""

import asyncio
import hashlib
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Literal

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from manager.keys import join_address, lock, tls_check
from manager.keys.external_ca import Cfssl, ExternalSigner
from manager.keys.sealer import Sealer, new_key
from manager.keys.trust import Signer, issued, signer_of
from manager.raft.addresses import voters
from manager.raft.roles import versions
from manager.raft.versions import check_group
from manager.store import Put, Records, StaleWrite
from pyswarm.api import Empty, IssueRequest, IssueResponse, RenewRequest, RootCAResponse, RotateCARequest
from pyswarm.api.dispatcher import ManagerHosts
from pyswarm.errors import Conflict, Invalid, NotFound, PermissionDenied
from pyswarm.objects import Cluster, JoinTokens, Meta, Node, NodeStatus, RootCA, RootRotation
from pyswarm.plumbing.clock import Clock, base36
from pyswarm.plumbing.hostport import host_of
from pyswarm.rules.networks import encryption, node_addresses
from pyswarm.specs import ClusterSpec, ExternalCA, NodeSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_node_reason
from pyswarm.transport import pki
from pyswarm.transport.rpc import Peer

NodeRole = Literal["worker", "manager"]
_ATTEMPTS = 10
"""Compare-and-set attempts on a node's record before the caller is asked to retry."""


class Authority:
    """The CA's operations on the cluster record. Keys are decrypted when needed and not kept."""

    def __init__(self, sealer: Sealer, clock: Clock, external: ExternalSigner | None = None) -> None:
        """`external` is the client for the cluster's external CAs, if it has any."""
        self._sealer = sealer
        self._clock = clock
        self._external = external if external is not None else Cfssl()

    # ------------------------------------------------------------------------------------- the cluster

    def create_cluster(self, id: str, spec: ClusterSpec, root: pki.KeyPair | None = None) -> Cluster:
        """Return the record of a new cluster. Its root CA is the given `root`, an external CA from the spec, or a
        generated one. Raises Invalid if that CA is unusable."""
        now = self._clock.now()
        tokens = JoinTokens(worker=pki.new_token_secret(), manager=pki.new_token_secret())
        if root is not None:
            pki.check_root(root, now)
            tls_check.check_root(root, now)
        elif spec.external_cas:
            root = pki.KeyPair(_external_root(spec.external_cas, now).encode(), b"")
        else:
            root = pki.create_root(now)
        ca = RootCA(cert=root.cert.decode(), key=self._sealer.seal(root.key), join_tokens=tokens)
        return Cluster(id=id, spec=spec, root_ca=ca, meta=Meta(created_at=now, updated_at=now))

    def root(self, cluster: Cluster) -> pki.KeyPair:
        """Return the current root's certificate and decrypted key. Raises Conflict if an external CA has the key."""
        return self._pair(Signer(cluster.root_ca.cert, cluster.root_ca.key))

    def _pair(self, signer: Signer) -> pki.KeyPair:
        if not signer.key:
            raise Conflict("this cluster uses an external CA: certificates must be issued by that CA")
        return pki.KeyPair(signer.cert.encode(), self._sealer.open(signer.key))

    # ---------------------------------------------------------------------------------------- rotation

    def begin_rotation(self, cluster: Cluster, request: RotateCARequest) -> Cluster:
        """Start a rotation of the root CA, and return the cluster record with the pending new root. Blocks if it calls
        an external CA. Raises Invalid or Conflict if the new root is unusable.

        If a rotation is already in progress, the new one replaces it. Requesting the cluster's current root as the new
        root cancels the rotation in progress."""
        now = self._clock.now()
        spec = cluster.spec
        if request.cert_expiry:
            spec = replace(spec, node_cert_expiry=request.cert_expiry)
        new = self._new_root(request, now)
        cert = new.cert.decode()
        cas = tuple(replace(ca, ca_cert=ca.ca_cert or cert) for ca in request.external_cas)
        spec = replace(spec, external_cas=(*cas, *(ca for ca in spec.external_cas if ca not in cas)))
        ca = cluster.root_ca
        if pki.trusts(ca.cert, cert):
            if ca.rotation is None:
                raise Conflict(
                    "the cluster already has this root CA: specify a different certificate to rotate to"
                )
            return replace(cluster, spec=spec, root_ca=replace(ca, rotation=None))
        for root in (ca.cert, ca.rotation.cert if ca.rotation is not None else ""):
            if root and not pki.trusts(root, cert) and pki.same_key(root, cert):
                raise Invalid(
                    "the new root CA has the same key as the current root CA: a rotation needs a new key"
                )
        cross_signed = self._cross_signed(cluster, new, now)
        self._check_new_root(cluster, new, cas, cross_signed, now)
        rotation = RootRotation(cert=cert, key=self._sealer.seal(new.key), cross_signed=cross_signed)
        return replace(cluster, spec=spec, root_ca=replace(ca, rotation=rotation))

    def _check_new_root(
        self, cluster: Cluster, new: pki.KeyPair, cas: Sequence[ExternalCA], cross_signed: str, now: float
    ) -> None:
        """Before a root CA rotation starts, check with a trial certificate that nodes will accept certificates signed
        by the `new` root. Raises Invalid if they would not, or Unavailable if an external CA holds the root's key and
        fails to sign the trial certificate."""
        if new.key:
            tls_check.check_root(new, now, chain=cross_signed, before=cluster.root_ca.cert)
            return
        key, subject = pki.new_key(), pki.Subject("trial", "manager", cluster.id, ("127.0.0.1",))
        csr = pki.create_request(key).decode()
        cert = self._external.sign(cas, new.cert.decode(), csr, subject, now)
        tls_check.check_signed(pki.KeyPair(cert.rstrip() + b"\n" + cross_signed.encode(), key), new.cert)

    @staticmethod
    def _new_root(request: RotateCARequest, now: float) -> pki.KeyPair:
        """Return the root CA that a rotation will switch to: the one in the request, or else a newly generated one. The
        result has no private key if an external CA holds that key."""
        if not request.cert:
            if request.key or request.external_cas:
                raise Invalid(
                    "--ca-key and --external-ca also need the CA's certificate: specify it with --ca-cert FILE"
                )
            return pki.create_root(now)
        root = pki.KeyPair(pki.bundle([request.cert]).encode(), request.key.encode())
        if request.key:
            pki.check_root(root, now)
        elif request.external_cas:
            pki.check_root_certificate(root.cert, now)
        else:
            raise Invalid(
                "--ca-cert also needs the CA's private key (--ca-key FILE) or an external CA (--external-ca)"
            )
        return root

    def _cross_signed(self, cluster: Cluster, new: pki.KeyPair, now: float) -> str:
        """Return the new root, cross-signed by the current root."""
        ca = cluster.root_ca
        if ca.key:
            return pki.cross_sign(new.cert, self.root(cluster), now).decode()
        if not new.key:
            raise Invalid(
                "one external CA cannot be replaced directly by another: first rotate to a root CA whose private "
                "key is stored in the cluster, then to the new external CA"
            )
        csr = pki.root_request(new).decode()
        return self._external.cross_sign(cluster.spec.external_cas, ca.cert, csr, now).decode()

    # ---------------------------------------------------------------------------------------- autolock

    def unlock_key(self, cluster: Cluster) -> str:
        """Return the managers' unlock key as text, or "" without autolock."""
        return lock.as_text(self._sealer.open(cluster.unlock_key)) if cluster.unlock_key else ""

    def locked(self, cluster: Cluster, *, rotate: bool = False) -> Cluster:
        """Return the cluster record with its unlock key updated to match the autolock setting.

        If autolock is off, the key is removed. If it is on, a key is generated when there is none or when `rotate` is
        set.
        """
        if not cluster.spec.autolock:
            return replace(cluster, unlock_key=b"")
        if cluster.unlock_key and not rotate:
            return cluster
        return replace(cluster, unlock_key=self._sealer.seal(new_key()))

    # ------------------------------------------------------------------------------------------ tokens

    @staticmethod
    def tokens(cluster: Cluster) -> tuple[str, str]:
        """Return the join tokens as (worker, manager)."""
        ca = cluster.root_ca
        return (
            pki.join_token(ca.cert, ca.join_tokens.worker),
            pki.join_token(ca.cert, ca.join_tokens.manager),
        )

    @staticmethod
    def rotate_tokens(cluster: Cluster, *, worker: bool, manager: bool) -> Cluster:
        """Return the cluster record with new secrets for the selected tokens, which invalidates the old ones."""
        old = cluster.root_ca.join_tokens
        tokens = JoinTokens(
            worker=pki.new_token_secret() if worker else old.worker,
            manager=pki.new_token_secret() if manager else old.manager,
        )
        return replace(cluster, root_ca=replace(cluster.root_ca, join_tokens=tokens))

    @staticmethod
    def admit(cluster: Cluster, text: str) -> NodeRole:
        """Return the role that a join token grants. Raises Invalid or PermissionDenied."""
        token = pki.parse_token(text)
        pki.check_trust(token, cluster.root_ca.cert)
        tokens = cluster.root_ca.join_tokens
        worker = pki.same_secret(token.secret, tokens.worker)
        manager = pki.same_secret(token.secret, tokens.manager)
        if manager:
            return "manager"
        if worker:
            return "worker"
        raise PermissionDenied(
            t"the join token is not valid: get the current one with `pyswarm swarm join-token worker` (or "
            t"`manager`) on a manager"
        )

    # ----------------------------------------------------------------------------------------- signing

    def sign(self, cluster: Cluster, csr: str, node: Node) -> str:
        """Sign the node's request with the role in its spec, and return the certificate (PEM). Blocks while an external
        CA signs."""
        role: NodeRole = node.spec.role
        lifetime = max(cluster.spec.node_cert_expiry, pki.MIN_NODE_LIFE)
        return self._certificate(
            cluster, csr, pki.Subject(node.id, role, cluster.id, _addresses(node)), lifetime
        )

    async def sign_async(self, cluster: Cluster, csr: str, node: Node) -> str:
        """Sign the node's certificate request like `sign`, but without blocking the event loop while an external CA
        responds."""
        if signer_of(cluster.root_ca).key:
            return self.sign(cluster, csr, node)
        return await asyncio.to_thread(self.sign, cluster, csr, node)

    def _certificate(self, cluster: Cluster, csr: str, subject: pki.Subject, lifetime: float) -> str:
        """Sign the certificate request `csr`, and return the certificate (PEM). If an external CA holds the signing
        key, that CA signs the request and `lifetime` is ignored."""
        now, signer = self._clock.now(), signer_of(cluster.root_ca)
        if signer.key:
            chain = signer.chain.encode()
            return pki.sign(self._pair(signer), csr.encode(), subject, now, lifetime, chain).decode()
        pki.check_request(csr.encode())
        cert = self._external.sign(cluster.spec.external_cas, signer.cert, csr, subject, now)
        return cert.decode().rstrip() + "\n" + signer.chain

    def issue_node(self, cluster: Cluster, node: Node) -> pki.KeyPair:
        """Create the key and certificate of the cluster's first manager."""
        key = pki.new_key()
        csr = pki.create_request(key, node.id).decode()
        return pki.KeyPair(self.sign(cluster, csr, node).encode(), key)

    def sign_client(self, cluster: Cluster, name: str, csr: str, lifetime: float = pki.NODE_LIFE) -> str:
        """Sign a client certificate (PEM) that lets an administrator use the CLI from another machine."""
        if not name:
            raise Invalid("a client certificate needs a name")
        return self._certificate(cluster, csr, pki.Subject(name, "client", cluster.id), lifetime)

    def sign_user(self, cluster: Cluster, id: str, csr: str, lifetime: float = pki.NODE_LIFE) -> str:
        """Sign a client certificate (PEM) that lets the user `id` connect to the cluster with the CLI."""
        return self._certificate(cluster, csr, pki.Subject(id, "user", cluster.id), lifetime)


def _external_root(cas: Sequence[ExternalCA], now: float) -> str:
    """Return the root certificate of a new cluster's external CAs."""
    certs = [ca.ca_cert for ca in cas if ca.ca_cert]
    if not certs:
        raise Invalid("--external-ca: specify the CA's root certificate with cacert=FILE")
    pki.check_root_certificate(certs[0], now)
    return pki.bundle(certs[:1])


def node_id_of(csr: str) -> str:
    """Derive a joining node's id from the key in its request, so that a retry after a lost response does not create a
    second node. Raises Invalid if the request does not prove possession of the key."""
    public = pki.check_request(csr.encode())
    der = public.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return base36(int.from_bytes(hashlib.sha256(der).digest()[:16], "big"), 25)


def _addresses(node: Node) -> tuple[str, ...]:
    """Return the addresses that the node reported, without ports."""
    reported = [node.status.addr, node.data_path_addr, *node.outside_addrs]
    if node.manager_status is not None:
        reported.append(node.manager_status.addr)
    return tuple(dict.fromkeys(host for text in reported if (host := host_of(text))))


class CAService:
    """The gRPC service `CA` (see pyswarm.api), on any manager."""

    def __init__(
        self, store: Records, authority: Authority, clock: Clock, managers: Callable[[], Sequence[str]]
    ) -> None:
        """`managers` returns the managers' API addresses, for joining nodes."""
        self._store = store
        self._authority = authority
        self._clock = clock
        self._managers = managers

    async def get_root_ca(self, request: Empty, peer: Peer) -> RootCAResponse:
        """Return the root CA to any caller. A joining node compares its digest with the token's before it sends the
        token."""
        return RootCAResponse(cert=(await self._cluster()).root_ca.cert)

    async def issue(self, request: IssueRequest, peer: Peer) -> IssueResponse:
        """Admit a node with a valid join token: create its record and sign its certificate."""
        cluster = await self._cluster()
        role = self._authority.admit(cluster, request.token)
        node_id = node_id_of(request.csr)
        join_address.check(request)
        await self._record_manager_address(request, role)
        nodes = await self._manager_nodes() if request.manager_id else []
        encryption.check_joining(cluster.spec, nodes, lacks_wireguard=request.lacks_wireguard)
        request = replace(request, addr=await join_address.choose(request, peer.address, role, voters(nodes)))
        hosts = node_addresses.manager_hosts(nodes)
        manager_hosts = tuple(ManagerHosts(api=api, hosts=hosts[api]) for api in hosts)
        for _ in range(_ATTEMPTS):
            known = await self._store.get("node", node_id)
            if known is not None and not isinstance(known, Node):
                raise Conflict(
                    f"cannot join with the node id {node_id}: the id belongs to an object that is not a node"
                )
            if known is None and role == "manager":
                await self._check_etcd(request.etcd_version)
            node = known if known is not None else self._new_node(node_id, role, request)
            if node.spec.role != role:
                raise Conflict(
                    f"node {node.description.hostname or node_id} has already joined as {node.spec.role}: "
                    "change its role with `pyswarm node promote` or `demote`"
                )
            answer = await self._sign(cluster, request.csr, node)
            if answer is not None:
                return replace(answer, addr=node.status.addr, manager_hosts=manager_hosts)
        raise Conflict(
            f"cannot issue a certificate for node {node_id}: other requests keep changing the node; try again"
        )

    async def _manager_nodes(self) -> list[Node]:
        nodes = (await self._store.list("node")).objects
        return [node for node in nodes if isinstance(node, Node) and node.manager_status is not None]

    async def _record_manager_address(self, request: IssueRequest, role: NodeRole) -> None:
        """Store the address at which the node reached a manager, which may not have known it."""
        host = request.manager_addr
        for _ in range(_ATTEMPTS if request.manager_id and host else 0):
            manager = await self._store.get("node", request.manager_id)
            if not isinstance(manager, Node) or manager.spec.role != "manager":
                return
            if role == "worker" and not join_address.is_plausible(host, manager, await self._manager_nodes()):
                return
            with suppress(StaleWrite):
                if (changed := node_addresses.with_learned(manager, host)) != manager:
                    await self._store.commit([Put(changed)])
                return

    async def _check_etcd(self, version: str) -> None:
        """Raise Conflict if a joining manager's etcd `version` is incompatible with the versions on the existing
        managers. This is checked before anything is created for the new node."""
        nodes = (await self._store.list("node")).objects
        check_group("this machine", version, versions(node for node in nodes if isinstance(node, Node)))

    async def renew(self, request: RenewRequest, peer: Peer) -> IssueResponse:
        """Issue a new certificate to a node that authenticates with its old one. The new certificate carries the node's
        current role."""
        cluster = await self._cluster()
        if peer.cluster_id != cluster.id:
            raise PermissionDenied(
                "the node's certificate belongs to another cluster: run `pyswarm leave` on the node, and "
                "join again"
            )
        for _ in range(_ATTEMPTS):
            node = await self._store.get("node", peer.node_id)
            if not isinstance(node, Node):
                raise PermissionDenied(f"node {peer.node_id} was removed from the cluster")
            answer = await self._sign(cluster, request.csr, node)
            if answer is not None:
                return answer
        raise Conflict(
            f"cannot renew the certificate of node {peer.node_id}: other requests keep changing the node; try again"
        )

    async def _cluster(self) -> Cluster:
        found = (await self._store.list("cluster")).objects
        if not found or not isinstance(found[0], Cluster):
            raise NotFound("the cluster is still initializing: try again in a moment")
        return found[0]

    def _new_node(self, id: str, role: NodeRole, request: IssueRequest) -> Node:
        now = self._clock.now()
        if request.availability not in ("active", "pause", "drain"):
            raise Invalid(f"invalid availability {request.availability!r}: use active, pause or drain")
        spec = replace(NodeSpec(role=role), availability=request.availability)
        return Node(
            id=id,
            spec=spec,
            role=role,
            status=with_node_reason(NodeStatus(addr=request.addr, since=now), reason(Code.JOINING)),
            external_addrs=tuple({request.external_addr} - {"", request.addr}),
            meta=Meta(created_at=now, updated_at=now),
        )

    async def _sign(self, cluster: Cluster, csr: str, node: Node) -> IssueResponse | None:
        """Sign the request and record the certificate on the node. Returns None if the record was changed
        concurrently."""
        cert = await self._authority.sign_async(cluster, csr, node)
        now = self._clock.now()
        meta = replace(node.meta, updated_at=now)
        changed = replace(issued(node, pki.identity(cert), now), role=node.spec.role, meta=meta)
        try:
            await self._store.commit([Put(changed)])
        except StaleWrite:
            return None
        return IssueResponse(
            node_id=node.id,
            cert=cert,
            role=node.spec.role,
            managers=tuple(self._managers()),
            cluster_id=cluster.id,
            data_path_port=cluster.spec.data_path_port,
        )
