"""The first manager of a new cluster: its CA, its certificate, its sealing key, and the first records.

`prepare` runs in `pyswarm init`, before any daemon; it leaves the records in a file, sealed as they will be in the
store, which the manager writes there once etcd answers (`first_records`).
"""

from __future__ import annotations

import base64
import json
from dataclasses import replace
from pathlib import Path

from manager.keys import tls_check, trust
from manager.keys.ca import Authority
from manager.keys.sealer import Sealer
from manager.store import Put, Records
from manager.store.backup import Backup
from pyswarm.clock import Clock, IdSource
from pyswarm.errors import Invalid
from pyswarm.host import nodeconfig
from pyswarm.host.nodeconfig import SEAL_KEY, NodeConfig, write_private
from pyswarm.objects import (
    Cluster,
    ManagerStatus,
    Meta,
    Network,
    Node,
    NodeStatus,
    Object,
    kind_of,
)
from pyswarm.specs import INGRESS, ClusterSpec, Driver, NetworkSpec, NodeSpec
from pyswarm.transport import pki, wire

RECORDS = Path("manager/bootstrap.sealed")
NEW_ROOT = Path("manager/new-root.pem")
"""Below the run directory: a root, with its key, on its way to the store."""


def prepare(
    config: NodeConfig, spec: ClusterSpec, node_spec: NodeSpec, clock: Clock, ids: IdSource
) -> Cluster:
    """Write everything that the first manager starts from below `config.state`; returns the cluster."""
    _make_directories(config)
    sealer = Sealer.create(config.state / SEAL_KEY)
    authority = Authority(sealer, clock)
    cluster = authority.locked(authority.create_cluster(config.cluster_id, spec))
    node = _first_node(config, node_spec, clock.now())
    pair = authority.issue_node(cluster, node)
    tls_check.check_signed(pair, cluster.root_ca.cert)
    node = trust.issued(node, pki.identity(pair.cert), clock.now())
    _leave_for_start(config, cluster, pair, [cluster, node, *_networks(ids, clock.now())], sealer)
    return cluster


def prepare_restored(config: NodeConfig, backup: Backup, node_spec: NodeSpec, clock: Clock) -> None:
    """Write everything that the first manager of a cluster from a backup starts from. The nodes that were managers
    are workers from now on: their copies of the state are not this cluster's any more. Raises Invalid for a backup
    without a cluster or its keys."""
    state, now = config.state, clock.now()
    cluster = next((o for o in backup.objects if isinstance(o, Cluster)), None)
    if cluster is None or not backup.seal_keys:
        raise Invalid("the backup lacks the cluster's record, or the keys to its secrets: use a complete one")
    _make_directories(config)
    sealer = Sealer(*backup.seal_keys)
    sealer.save(state / SEAL_KEY)
    node = _first_node(config, node_spec, now)
    pair = Authority(sealer, clock).issue_node(cluster, node)
    node = trust.issued(node, pki.identity(pair.cert), now)
    records: list[Object] = [node]
    for obj in backup.objects:
        if isinstance(obj, Node) and (obj.manager_status is not None or obj.spec.role == "manager"):
            cluster = trust.revoked(cluster, obj, now)
            spec = replace(obj.spec, role="worker")
            obj = replace(obj, role="worker", spec=spec, manager_status=None, **trust.NO_CERTIFICATE)
        if not isinstance(obj, Cluster):
            records.append(obj)
    fresh = [replace(o, meta=replace(o.meta, version=0)) for o in (cluster, *records)]
    _leave_for_start(config, cluster, pair, fresh, sealer)


def _make_directories(config: NodeConfig) -> None:
    for part in ("certs", "manager", "log"):
        (config.state / part).mkdir(mode=0o700, parents=True, exist_ok=True)


def _leave_for_start(
    config: NodeConfig, cluster: Cluster, pair: pki.KeyPair, records: list[Object], sealer: Sealer
) -> None:
    """The node's identity, the first records, and last the settings that make it a node."""
    write_private(config.certs / "ca.pem", cluster.root_ca.cert.encode())
    write_private(config.certs / "node.pem", pair.cert)
    write_private(config.certs / "node.key", pair.key)
    rows = [{"kind": kind_of(o), "data": base64.b64encode(wire.encode(o)).decode()} for o in records]
    write_private(config.state / RECORDS, sealer.seal(json.dumps(rows).encode()))
    nodeconfig.save(config)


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
        meta=Meta(created_at=now, updated_at=now),
    )


def _networks(ids: IdSource, now: float) -> list[Object]:
    """The networks that every cluster has: the routing mesh's, and the one of services that name none."""
    meta = Meta(created_at=now, updated_at=now)
    default = NetworkSpec(name="bridge", attachable=True, driver=Driver(name="overlay"))
    return [
        Network(id=ids.new_id(), meta=meta, spec=INGRESS),
        Network(id=ids.new_id(), meta=meta, spec=default),
    ]


# ------------------------------------------------------------------------------------------- a lost root


def replace_lost_root(config: NodeConfig, clock: Clock) -> bool:
    """Give this manager a certificate of a new root where nobody believes its own any more: the root has ended, or may
    not sign, or the certificate has ended. The manager writes the root to the store when it starts alone (`take_root`);
    until then its key is on the tmpfs. Raises Fatal when the node's key is locked."""
    begun = config.state / nodeconfig.FORCE_NEW_CLUSTER
    own = pki.KeyPair(config.cert("node.pem"), config.cert("node.key"))
    if not begun.exists() and not tls_check.refusal(own, config.cert("ca.pem")):
        return False
    root, now = pki.create_root(clock.now()), clock.now()
    subject = pki.Subject(config.node_id, "manager", config.cluster_id, (config.advertise_addr,))
    cert = pki.sign(root, pki.create_request(own.key, config.node_id), subject, now)
    (config.run / NEW_ROOT).parent.mkdir(0o700, parents=True, exist_ok=True)
    write_private(config.run / NEW_ROOT, root.cert + root.key)
    write_private(config.certs / "ca.pem", root.cert)
    write_private(config.certs / "node.pem", cert)
    return True


async def take_root(config: NodeConfig, store: Records, sealer: Sealer, clock: Clock) -> None:
    """Write the root of `replace_lost_root` to the store, if there is one. The certificates of all other nodes are
    void: they join anew."""
    try:
        text = (config.run / NEW_ROOT).read_bytes()
    except FileNotFoundError:
        return
    cert, marker, key = text.partition(b"-----BEGIN PRIVATE")
    cluster = (await store.list("cluster")).objects[0]
    node = await store.get("node", config.node_id)
    assert isinstance(cluster, Cluster) and isinstance(node, Node), "this manager was one before"
    ca = replace(
        cluster.root_ca, cert=cert.decode(), key=sealer.seal(marker + key), rotation=None, revoked=()
    )
    own = trust.issued(replace(node, certificates=()), pki.identity(config.cert("node.pem")), clock.now())
    await store.commit([Put(replace(cluster, root_ca=ca)), Put(replace(own, certificate_wanted=""))])
    (config.run / NEW_ROOT).unlink()


# ------------------------------------------------------------------------------------------- first records


def is_first(state: Path) -> bool:
    """Whether this manager is to write the cluster's first records."""
    return (state / RECORDS).exists()


def first_records(state: Path, sealer: Sealer) -> list[Object]:
    """What `prepare` left to be written to the store; [] when it was written already."""
    if not is_first(state):
        return []
    rows = json.loads(sealer.open((state / RECORDS).read_bytes()))
    return [wire.decode(row["kind"], base64.b64decode(row["data"])) for row in rows]


def records_written(state: Path) -> None:
    """The records are in the store: forget the file."""
    (state / RECORDS).unlink(missing_ok=True)
