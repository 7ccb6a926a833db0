"""Tells why a node cannot encrypt its overlay traffic, and when a cluster should."""

from __future__ import annotations

from collections.abc import Iterable

from pyswarm.compatibility import Feature, supports
from pyswarm.data_path import is_legacy_manager, needs_tunnel
from pyswarm.docker import human
from pyswarm.objects import Cluster, Finding, Node, Reason
from pyswarm.specs import ClusterSpec, EncryptionMode
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

MAX_NAMED = 3


def mode_of(spec: ClusterSpec) -> EncryptionMode:
    return spec.data_path_encryption or "off"


def encrypting_nodes(cluster: Cluster | None, nodes: Iterable[Node]) -> list[Node]:
    """Return the nodes whose paths are all encrypted, now or once the current switch has ended."""
    if cluster is None:
        return []
    modes = (cluster.encryption.policy.send, mode_of(cluster.spec))
    return [node for node in nodes if node.data_path_addr and any(needs_tunnel(mode, node) for mode in modes)]


def tunnel_obstacle(node: Node) -> Reason | None:
    """Return why a node cannot send all of its overlay traffic through the tunnel, or None if it can."""
    name = node.hostname_or_id
    if not supports(node, Feature.PEER_TABLE):
        return reason(Code.NODE_TOO_OLD_TO_ENCRYPT, node=name)
    return None if node.description.wireguard_key else reason(Code.NODE_CANNOT_ENCRYPT, node=name)


def plain_text_finding(spec: ClusterSpec, nodes: Iterable[Node]) -> Finding | None:
    """Warn of a cluster that sends plain text where `auto` would encrypt, unless a user chose that."""
    if spec.data_path_encryption is not None:
        return None if spec.data_path_encryption == "off" else _legacy_manager_finding(nodes)
    plain = [node for node in nodes if node.data_path_addr and not needs_tunnel("off", node)]
    names = sorted(node.hostname_or_id for node in plain if needs_tunnel("auto", node))
    if not names or len(plain) < 2:
        return None
    return Finding(
        check="encryption",
        text="traffic between nodes is not encrypted by default, although it uses public or translated addresses "
        f"({human.list_first(names, MAX_NAMED)})",
        remedy="Encrypt it while services run: `pyswarm swarm update --data-path-encryption auto` "
        "(or `off` to accept this).",
    )


def _legacy_manager_finding(nodes: Iterable[Node]) -> Finding | None:
    names = sorted(node.hostname_or_id for node in nodes if is_legacy_manager(node))
    if not names:
        return None
    return Finding(
        check="encryption",
        text=f"while a manager older than {Feature.PEER_TABLE.release} ({', '.join(names)}) leads, a node that joins "
        "or changes its address is not protected by encryption, and may be unreachable",
        remedy="Run `pyswarm upgrade`, or demote it.",
    )


def plain_text_warnings(cluster: Cluster | None, nodes: Iterable[Node]) -> list[str]:
    """Return `plain_text_finding` as a line of text, if there is one."""
    finding = plain_text_finding(cluster.spec, nodes) if cluster else None
    return [f"{finding.text}. {finding.remedy}"] if finding else []
