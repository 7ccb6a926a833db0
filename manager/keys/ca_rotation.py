"""Rotates the root CA without downtime: decides which nodes renew their certificates now, and when the old root is
dropped.

`Authority.begin_rotation` adds the new root next to the current one, and nodes then trust both. This reconciler marks
nodes, a batch at a time, for a certificate from the new root (`Node.certificate_wanted`); each agent renews and
registers again. When every node reports the new certificate and trusts the new root, the old root is dropped. All of
this state is stored, so a new leader continues the rotation.

A node that is down blocks the rotation until it returns or is removed, because it could not reconnect once the old root
is dropped."""

from collections.abc import Collection, Iterable
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from manager.keys.trust import signer_of
from pyswarm.objects import Cluster, Node, NodeState
from pyswarm.rules.nodes.root_rotation import settled
from pyswarm.transport import pki

BATCH = 30
"""The number of nodes that renew at the same time, as in SwarmKit."""
_KEY: Key = ("cluster", "")


class RootRotation:
    """The reconciler that advances a root CA rotation. When no rotation is in progress, it makes nodes renew any
    certificate that the current root did not sign."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        old_cluster, new_cluster = change.of(Cluster)
        if (old_cluster and old_cluster.root_ca) != (new_cluster and new_cluster.root_ca):
            return (_KEY,)
        before, after = change.of(Node)
        return () if (before and _rotation_fields(before)) == (after and _rotation_fields(after)) else (_KEY,)

    def everything(self, view: View) -> Iterable[Key]:
        return (_KEY,)

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        cluster = view.cluster
        if cluster is None or not cluster.root_ca.cert.startswith("-----BEGIN"):
            return plan
        root = signer_of(cluster.root_ca).cert
        wanted = pki.key_id(root)
        nodes = sorted(view.nodes(), key=lambda node: node.id)
        for node in due(nodes, wanted):
            plan.put(replace(node, certificate_wanted=wanted))
        if cluster.root_ca.rotation is not None and all(settled(node, root, wanted) for node in nodes):
            rotated = cluster.root_ca.rotation
            ca = replace(cluster.root_ca, cert=rotated.cert, key=rotated.key, rotation=None)
            plan.put(replace(cluster, root_ca=ca))
        return plan


def due(nodes: Iterable[Node], wanted: str) -> list[Node]:
    """Return the nodes that should now be told to renew their certificates. At most `BATCH` ready nodes renew at the
    same time. `wanted` is the key id of the root CA that must sign the new certificates."""
    late = [node for node in nodes if _up(node) and node.description.certificate_issuer not in ("", wanted)]
    waiting = [node for node in late if node.certificate_wanted != wanted]
    return waiting[: max(BATCH - (len(late) - len(waiting)), 0)]


def _up(node: Node) -> bool:
    return node.status.state == NodeState.READY


def _rotation_fields(node: Node) -> object:
    """Return the fields of a node that a rotation depends on."""
    description = node.description
    return (
        description.certificate_issuer,
        description.root_ca,
        description.store_roots,
        node.certificate_wanted,
        node.status.state,
    )
