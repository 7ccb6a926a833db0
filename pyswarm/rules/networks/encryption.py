"""Tells why a node cannot encrypt its overlay traffic, and when a cluster should."""

from collections.abc import Iterable
from dataclasses import replace

from pyswarm.docker import human
from pyswarm.errors import Conflict
from pyswarm.objects import Cluster, Finding, Node, Reason
from pyswarm.rules.networks.data_path import needs_tunnel
from pyswarm.specs import ClusterSpec, EncryptionMode
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

MAX_NAMED = 3
PLAIN_TEXT_CHOICE = (
    "To accept plain text between nodes instead, run `pyswarm swarm update --data-path-encryption off` on a manager "
    "(or `auto`, to accept it only on private networks)."
)


def mode_of(spec: ClusterSpec) -> EncryptionMode:
    return spec.data_path_encryption or "off"


def with_chosen_mode(spec: ClusterSpec, mode: EncryptionMode) -> ClusterSpec:
    return replace(spec, data_path_encryption=mode, plain_text_accepted=mode != "always")


def tunnel_obstacle(node: Node) -> Reason | None:
    """Return why a node cannot send all of its overlay traffic through the tunnel, or None if it can."""
    if node.description.wireguard_key:
        return None
    return reason(Code.NODE_CANNOT_ENCRYPT, node=node.hostname_or_id)


def check_joining(spec: ClusterSpec, managers: Iterable[Node], *, lacks_wireguard: bool) -> None:
    """Raise Conflict if all paths must be encrypted, and a joining machine or every manager has no WireGuard.

    A single node runs without WireGuard, but would get no more tasks with overlay networks beside a second one."""
    if mode_of(spec) != "always":
        return
    registered = [node for node in managers if node.data_path_addr]
    lacking = ["this machine"] if lacks_wireguard else []
    if all(map(tunnel_obstacle, registered)):
        lacking += (f"node {node.hostname_or_id}" for node in registered)
    if lacking:
        raise Conflict(
            "this machine has not joined: the cluster encrypts all traffic between nodes, and WireGuard is missing "
            f"on {' and '.join(lacking)}. Run `pyswarm setup` there (packages wireguard-tools, wireguard-go), and "
            f"join again. {PLAIN_TEXT_CHOICE}"
        )


def _plain_by_default(spec: ClusterSpec, nodes: Iterable[Node]) -> list[Node]:
    """Return the nodes that send each other plain text although no user chose that."""
    if spec.plain_text_accepted or spec.data_path_encryption == "off":
        return []
    plain = [node for node in nodes if node.data_path_addr and not needs_tunnel(mode_of(spec), node)]
    return plain if len(plain) > 1 else []


def _remedy(spec: ClusterSpec) -> str:
    return (
        f"Open UDP port {spec.data_path_port + 1} between the nodes, and encrypt while services run: "
        f"`pyswarm swarm update --data-path-encryption always` (or `{mode_of(spec)}` to accept this)."
    )


def plain_text_reminder(spec: ClusterSpec, nodes: Iterable[Node]) -> Finding | None:
    """Remind of any plain text between nodes, unless a user chose that."""
    if not (plain := _plain_by_default(spec, nodes)):
        return None
    names = human.list_first(sorted(node.hostname_or_id for node in plain), MAX_NAMED)
    return Finding(
        check="encryption", text=f"Traffic between nodes is not encrypted ({names}).", remedy=_remedy(spec)
    )


def plain_text_finding(spec: ClusterSpec, nodes: Iterable[Node]) -> Finding | None:
    """Warn of plain text over public or translated addresses, unless a user chose that."""
    plain = _plain_by_default(spec, nodes)
    if not (names := sorted(node.hostname_or_id for node in plain if needs_tunnel("auto", node))):
        return None
    return Finding(
        check="encryption",
        text="traffic between nodes is not encrypted by default, although it uses public or translated addresses "
        f"({human.list_first(names, MAX_NAMED)})",
        remedy=_remedy(spec),
    )


def plain_text_warnings(cluster: Cluster | None, nodes: Iterable[Node]) -> list[str]:
    """Return `plain_text_finding` as a line of text, if there is one."""
    finding = plain_text_finding(cluster.spec, nodes) if cluster else None
    return [f"{finding.text}. {finding.remedy}"] if finding else []
