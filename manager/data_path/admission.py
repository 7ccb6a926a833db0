"""Keeps managers without the peer table and encrypted paths out of the same cluster. Does no I/O.

Under such a leader, old and newly joined agents would send plain text. Whichever of the two comes
second is refused."""

from __future__ import annotations

from collections.abc import Iterable

from manager.data_path.peers import registered_nodes
from manager.state import View
from pyswarm.compatibility import Feature, supports
from pyswarm.data_path import is_legacy_manager
from pyswarm.errors import Conflict, NotAdmitted, Unavailable
from pyswarm.objects import ENCRYPTED_SCHEMA, Node
from pyswarm.risks.encryption import encrypting_nodes, mode_of


def check_new_node(view: View, node: Node) -> None:
    """Raise NotAdmitted if a node that registers for the first time would bring the two together."""
    if mode_of(view.settings) == "off":
        return
    if is_legacy_manager(node) and encrypting_nodes(view.cluster, [node, *registered_nodes(view)]):
        raise NotAdmitted(_too_old(node))
    if encrypting_nodes(view.cluster, [node]) and (old := list(filter(is_legacy_manager, view.nodes()))):
        raise NotAdmitted(
            f"the traffic of node {_names([node])} must be encrypted, which a manager older than "
            f"{Feature.PEER_TABLE.release} ({_names(old)}) cannot ensure: run `pyswarm upgrade`, or demote that manager"
        )


def check_promotion(view: View, node: Node) -> None:
    """Raise Conflict if the node is too old to be a manager of this cluster."""
    if (
        node.data_path_addr
        and not supports(node, Feature.PEER_TABLE)
        and encrypting_nodes(view.cluster, registered_nodes(view))
    ):
        raise Conflict(_too_old(node))


def check_raft_join(view: View, node_id: str, schema_version: int) -> None:
    """Raise Conflict if a manager that reads up to `schema_version` must not become a Raft member.

    Raises Unavailable while `check_new_node` may still refuse it: it would then be missing from the quorum."""
    cluster, node = view.cluster, view.node(node_id)
    if cluster is None or node is None:
        return
    is_old = schema_version < ENCRYPTED_SCHEMA
    if schema_version < cluster.schema_version or (
        is_old and encrypting_nodes(cluster, registered_nodes(view))
    ):
        raise Conflict(_too_old(node))
    is_mixed = is_old or any(map(is_legacy_manager, view.nodes()))
    if is_mixed and not node.data_path_addr and mode_of(cluster.spec) != "off":
        raise Unavailable("waiting for this node's agent to register")


def _too_old(node: Node) -> str:
    return (
        f"node {_names([node])} is too old to be a manager of a cluster that encrypts traffic between nodes: "
        "upgrade it first"
    )


def _names(nodes: Iterable[Node]) -> str:
    return ", ".join(sorted(node.hostname_or_id for node in nodes))
