"""Tells why a node cannot encrypt its overlay traffic, and when a cluster should."""

from __future__ import annotations

from collections.abc import Iterable

from pyswarm.docker import human
from pyswarm.objects import Cluster, Finding, Node, Reason
from pyswarm.rules.networks.data_path import needs_tunnel
from pyswarm.specs import ClusterSpec, EncryptionMode
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

MAX_NAMED = 3


def mode_of(spec: ClusterSpec) -> EncryptionMode:
    return spec.data_path_encryption or "off"


def tunnel_obstacle(node: Node) -> Reason | None:
    """Return why a node cannot send all of its overlay traffic through the tunnel, or None if it can."""
    if node.description.wireguard_key:
        return None
    return reason(Code.NODE_CANNOT_ENCRYPT, node=node.hostname_or_id)


def plain_text_finding(spec: ClusterSpec, nodes: Iterable[Node]) -> Finding | None:
    """Warn of a cluster that sends plain text where `auto` would encrypt, unless a user chose that."""
    if spec.data_path_encryption is not None:
        return None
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


def plain_text_warnings(cluster: Cluster | None, nodes: Iterable[Node]) -> list[str]:
    """Return `plain_text_finding` as a line of text, if there is one."""
    finding = plain_text_finding(cluster.spec, nodes) if cluster else None
    return [f"{finding.text}. {finding.remedy}"] if finding else []
