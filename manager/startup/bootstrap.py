"""Sets up the first manager of a new cluster: its CA, certificate, store encryption key and initial records.

`prepare` runs in `pyswarm init`, before any daemon. It writes the records to an encrypted file, and the manager copies
them to the store once etcd is up (`first_records`)."""

import base64
import json
from dataclasses import replace
from pathlib import Path

from manager.core.built_in import built_in_networks
from manager.keys import lock, tls_check, trust
from manager.keys.ca import Authority
from manager.keys.sealer import Sealer
from manager.mounts.backup_series import as_copy
from manager.mounts.volume_generations import from_backup
from manager.store import Put, Records
from manager.store.backup import Backup
from pyswarm.errors import Invalid
from pyswarm.host import nodeconfig, presence
from pyswarm.host.nodeconfig import SEAL_KEY, NodeConfig, write_private
from pyswarm.objects import (
    Cluster,
    EncryptionPolicy,
    EncryptionState,
    ManagerStatus,
    Meta,
    Node,
    NodeState,
    NodeStatus,
    Object,
    Service,
    Volume,
    kind_of,
)
from pyswarm.plumbing.clock import Clock, IdSource
from pyswarm.rules.networks.encryption import mode_of
from pyswarm.specs import ClusterSpec, NodeSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_node_reason
from pyswarm.transport import pki, wire

RECORDS = Path("manager/bootstrap.sealed")
NEW_ROOT = Path("manager/new-root.pem")
"""The file, in the run directory, that holds a new root CA and its key until they are written to the store."""
_UNSTORED_ROOT = Path("manager/unstored-root.pem")
"""A copy of the new root CA's certificate in the state directory. Unlike `NEW_ROOT`, it survives a reboot. It is
deleted when the root has been written to the store."""


def prepare(
    config: NodeConfig, spec: ClusterSpec, node_spec: NodeSpec, clock: Clock, ids: IdSource
) -> Cluster:
    """Write the first manager's initial files below `config.state`, and return the cluster record."""
    _make_directories(config)
    sealer = Sealer.create(config.state / SEAL_KEY)
    authority = Authority(sealer, clock)
    cluster = authority.locked(authority.create_cluster(config.cluster_id, spec))
    mode = mode_of(spec)
    policy = EncryptionPolicy(prepare=mode, send=mode, require=mode)
    cluster = replace(cluster, encryption=EncryptionState(policy=policy))
    node = _first_node(config, node_spec, clock.now())
    pair = authority.issue_node(cluster, node)
    tls_check.check_signed(pair, cluster.root_ca.cert)
    node = trust.issued(node, pki.identity(pair.cert), clock.now())
    _write_initial_files(config, cluster, pair, [cluster, node, *built_in_networks(ids, clock.now())], sealer)
    return cluster


def prepare_restored(config: NodeConfig, backup: Backup, node_spec: NodeSpec, clock: Clock) -> None:
    """Write the initial files for the first manager of a cluster restored from a backup. The previous managers become
    workers, because their copies of the state no longer belong to this cluster. Raises Invalid if the backup lacks the
    cluster record or its keys."""
    state, now = config.state, clock.now()
    cluster = next((o for o in backup.objects if isinstance(o, Cluster)), None)
    if cluster is None or not backup.seal_keys:
        raise Invalid("the backup lacks the cluster record or the keys to its secrets: use a complete backup")
    _make_directories(config)
    sealer = Sealer(*backup.seal_keys)
    sealer.save(state / SEAL_KEY)
    node = _first_node(config, node_spec, now)
    pair = Authority(sealer, clock).issue_node(cluster, node)
    node = trust.issued(node, pki.identity(pair.cert), now)
    services = tuple(obj.id for obj in backup.objects if isinstance(obj, Service))
    cluster = replace(cluster, restoring=True, unrestored_services=services)
    records = [
        obj if obj.id == node.id else as_copy(disconnected(obj, now), config.node_id)
        for obj in _restored_records(backup, cluster, node, now)
    ]
    _write_initial_files(config, cluster, pair, records, sealer)


def disconnected(obj: Object, now: float) -> Object:
    """Return a record for a manager that none of the backup's nodes knows. They are down until they rejoin, so that no
    task, backup or volume move is given to them."""
    match obj:
        case Node() if obj.status.state != NodeState.DOWN:
            status = replace(obj.status, state=NodeState.DOWN, since=now, restarting_since=0.0)
            return replace(obj, status=with_node_reason(status, reason(Code.NOT_REJOINED)))
        case _:
            return obj


def records_in_place(config: NodeConfig, backup: Backup, unlock_key: str, now: float) -> list[Object]:
    """Return the records with which an existing manager restarts from a backup. It keeps its certificate, and its
    current unlock key ("" without autolock). Raises Invalid if the backup does not fit this manager."""
    cluster = next((o for o in backup.objects if isinstance(o, Cluster) and o.id == config.cluster_id), None)
    node = next((o for o in backup.objects if isinstance(o, Node) and o.id == config.node_id), None)
    fix = "use a newer backup of this cluster, or restore this one on a machine that is in no cluster"
    if cluster is None or node is None or not backup.seal_keys:
        raise Invalid(f"the backup is from another cluster, or from before this node joined: {fix}")
    pair = pki.KeyPair(config.cert("node.pem"), config.cert("node.key"))
    roots = trust.trust_of(cluster.root_ca)
    # A retired root passes the handshake, because the node's certificate still has the cross-signed chain.
    if not set(pki.load_certificates(roots)) <= set(pki.load_certificates(config.cert("ca.pem"))):
        raise Invalid(f"the backup would bring back a root CA that has since been replaced: {fix}")
    if tls_check.handshake_error(pair, roots):
        raise Invalid(f"the backup's root CA does not accept this node's certificate: {fix}")
    sealed_key = Sealer(*backup.seal_keys).seal(lock.parse(unlock_key)) if unlock_key else b""
    cluster = replace(cluster, spec=replace(cluster.spec, autolock=bool(unlock_key)), unlock_key=sealed_key)
    first = _first_node(config, replace(node.spec, role="manager"), now)
    node = replace(
        node, spec=first.spec, role="manager", status=first.status, manager_status=first.manager_status
    )
    return _restored_records(backup, cluster, trust.issued(node, pki.identity(pair.cert), now), now)


def _restored_records(backup: Backup, cluster: Cluster, node: Node, now: float) -> list[Object]:
    """Return a backup's objects for an empty store, with `node` as the only manager. Sessions are left out, because
    they may have been ended since."""
    records: list[Object] = [node]
    node_ids = [obj.id for obj in backup.objects if isinstance(obj, Node)]
    cluster = replace(cluster, users=tuple(replace(user, sessions=()) for user in cluster.users))
    cluster = replace(cluster, migrations=0)  # a manager of the previous release may have led
    for obj in backup.objects:
        if isinstance(obj, Node) and obj.id == node.id:
            continue
        if isinstance(obj, Node) and (obj.manager_status is not None or obj.spec.role == "manager"):
            cluster = trust.revoked(cluster, obj, now)
            spec = replace(obj.spec, role="worker")
            obj = replace(obj, role="worker", spec=spec, manager_status=None, **trust.NO_CERTIFICATE)
        if isinstance(obj, Volume):
            obj = from_backup(obj, node_ids)
        if not isinstance(obj, Cluster):
            records.append(obj)
    return [replace(o, meta=replace(o.meta, version=0)) for o in (cluster, *records)]


def _make_directories(config: NodeConfig) -> None:
    for part in ("certs", "manager", "log"):
        (config.state / part).mkdir(mode=0o700, parents=True, exist_ok=True)


def _write_initial_files(
    config: NodeConfig, cluster: Cluster, pair: pki.KeyPair, records: list[Object], sealer: Sealer
) -> None:
    """Write the node's certificates and key, the cluster's initial records, and the node's configuration file. The
    configuration file is written last, because the other files are used only once it exists."""
    write_private(config.certs / "ca.pem", cluster.root_ca.cert.encode())
    write_private(config.certs / "node.pem", pair.cert)
    write_private(config.certs / "node.key", pair.key)
    write_private(config.state / RECORDS, sealed_records(records, sealer))
    nodeconfig.save(config)


def sealed_records(records: list[Object], sealer: Sealer) -> bytes:
    """Return the content of the file from which a starting manager creates the store."""
    rows = [{"kind": kind_of(o), "data": base64.b64encode(wire.encode(o)).decode()} for o in records]
    return sealer.seal(json.dumps(rows).encode())


def _first_node(config: NodeConfig, spec: NodeSpec, now: float) -> Node:
    return Node(
        id=config.node_id,
        spec=spec,
        role="manager",
        status=NodeStatus(addr=config.advertise_addr, since=now),
        manager_status=ManagerStatus(
            addr=config.join_address, api=config.api_address, leader=True, reachability="reachable"
        ),
        data_path_addr=config.data_path_addr,
        external_addrs=(config.external_addr,) if config.external_addr else (),
        meta=Meta(created_at=now, updated_at=now),
    )


# ------------------------------------------------------------------------------------------ lost root CA


def replace_lost_root(config: NodeConfig, clock: Clock) -> bool:
    """Replace the cluster's root CA if this manager's certificate is no longer trusted. Returns True if it did.

    This is a step of `init --force-new-cluster`. A certificate is not trusted if it has expired, or if its root CA has
    expired or cannot sign. A root that an interrupted attempt created but did not store is replaced too, because a
    reboot may have deleted its key.

    The manager gets a certificate from the new root. The new root's key is kept in the node's run directory, a tmpfs.
    When the manager next starts, as the cluster's only manager, `store_new_root` writes that key to the store. Raises
    Fatal if the node's private key is locked (autolock).
    """
    unstored = config.state / _UNSTORED_ROOT
    interrupted = presence.exists(unstored) and unstored.read_bytes() == config.cert("ca.pem")
    node_pair = pki.KeyPair(config.cert("node.pem"), config.cert("node.key"))
    if not interrupted and not tls_check.handshake_error(node_pair, config.cert("ca.pem")):
        return False
    root, now = pki.create_root(clock.now()), clock.now()
    hosts = tuple(filter(None, (config.advertise_addr, config.data_path_addr, config.external_addr)))
    subject = pki.Subject(config.node_id, "manager", config.cluster_id, hosts)
    cert = pki.sign(root, pki.create_request(node_pair.key, config.node_id), subject, now)
    (config.run / NEW_ROOT).parent.mkdir(0o700, parents=True, exist_ok=True)
    write_private(config.run / NEW_ROOT, root.cert + root.key)
    write_private(unstored, root.cert)
    write_private(config.certs / "ca.pem", root.cert)
    write_private(config.certs / "node.pem", cert)
    return True


async def store_new_root(config: NodeConfig, store: Records, sealer: Sealer, clock: Clock) -> None:
    """If `replace_lost_root` has created a new root CA, write that CA to the store. This invalidates the certificates
    of all other nodes, which must join the cluster again."""
    try:
        text = (config.run / NEW_ROOT).read_bytes()
    except FileNotFoundError:
        return
    cert, marker, key = text.partition(b"-----BEGIN PRIVATE")
    cluster = (await store.list("cluster")).objects[0]
    node = await store.get("node", config.node_id)
    assert isinstance(cluster, Cluster) and isinstance(node, Node), (
        "the store of an existing manager has a cluster record and a node record"
    )
    ca = replace(
        cluster.root_ca, cert=cert.decode(), key=sealer.seal(marker + key), rotation=None, revoked=()
    )
    reissued = trust.issued(
        replace(node, certificates=()), pki.identity(config.cert("node.pem")), clock.now()
    )
    await store.commit([Put(replace(cluster, root_ca=ca)), Put(replace(reissued, certificate_wanted=""))])
    (config.state / _UNSTORED_ROOT).unlink(missing_ok=True)
    (config.run / NEW_ROOT).unlink()


# ------------------------------------------------------------------------------------------- first records


def is_first(state: Path) -> bool:
    """Return whether this is the first manager of a new cluster and it has not yet written the initial records to the
    store."""
    return presence.exists(state / RECORDS)


def first_records(state: Path, sealer: Sealer) -> list[Object]:
    """Return the records that `prepare` left for the store, or [] if they were already written."""
    if not is_first(state):
        return []
    rows = json.loads(sealer.open((state / RECORDS).read_bytes()))
    return [wire.decode(row["kind"], base64.b64decode(row["data"])) for row in rows]


def records_written(state: Path) -> None:
    """Delete the file of initial records once they are in the store."""
    (state / RECORDS).unlink(missing_ok=True)
