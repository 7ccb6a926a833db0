"""Keeps a node from taking another node's address or tunnel key. Does no I/O.

The address is `Node.node_addr`, so nodes behind NAT, which get tunnel addresses, may share any other address. Of two
nodes with one claim, one has a conflict finding: it was refused, or has lost its address to a node that proved it."""

from collections.abc import Callable, Iterable
from dataclasses import replace
from ipaddress import ip_address

from manager.core.state import View
from pyswarm.errors import Conflict
from pyswarm.objects import Finding, Node, NodeDescription, NodeState
from pyswarm.objects.nodes import ADDRESS_CHECK, KEY_CHECK
from pyswarm.rules.networks.data_path import canonical_key


def _address_of(node: Node) -> str:
    """Return the address that the node claims, or "". A loopback address leads no other node to it."""
    address = str(ip_address(node.node_addr)) if ":" in node.node_addr else node.node_addr
    return "" if address == "::1" or address.startswith("127.") else address


def _key_of(node: Node) -> str:
    return canonical_key(node.description.wireguard_key)


def _is_down(node: Node) -> bool:
    return node.status.state == NodeState.DOWN


def lost_address(node: Node) -> bool:
    """Return whether the node's record has an address that the node no longer holds."""
    return any(finding.check == ADDRESS_CHECK for finding in node.description.findings)


class Refusal(Conflict):
    """A refused claim. Its finding must be stored on the refused node, outside the failed transaction."""

    def __init__(self, finding: Finding) -> None:
        super().__init__(f"{finding.text}. {finding.remedy}")
        self.finding = finding


def claim_address(
    others: Iterable[Node], stored: Node, node: Node, source: str, is_silent: Callable[[str], bool]
) -> list[Node]:
    """Return the `others` that lose their address to the registering `node`, marked so. Raises Refusal if one keeps it.

    A registration whose `source` is the address proves it. It then prevails over a holder that has fallen silent, as
    when a machine was reinstalled, and over one that took the address without proof while the node was Down."""
    address = _address_of(node)
    returns = address == _address_of(stored)
    if not address or (returns and not _is_down(stored) and not lost_address(stored)):
        return []
    proven = bool(source) and (source == address or ip_address(source).is_loopback)
    losers: list[Node] = []
    for other in others:
        if _address_of(other) != address or _is_down(other) or lost_address(other):
            continue
        if not (proven and (is_silent(other.id) or (returns and other.addresses.observed != address))):
            raise Refusal(_address_finding(address, other))
        losers.append(with_finding(other, _address_finding(address, node)))
    return losers


def claim_key(view: View, stored: Node, node: Node) -> None:
    """Raise Refusal if the node's new key is another node's. A node that is Down keeps its key, since its tunnel may
    still work, unless `node` replaces it at its address."""
    key = _key_of(node)
    if not key or (key == _key_of(stored) and not _is_down(stored)):
        return
    for other in view.nodes():
        replaced = other.node_addr == node.node_addr and (_is_down(other) or lost_address(other))
        if other.id != node.id and not replaced and _key_of(other) == key:
            text = f"this node is refused, because its tunnel key belongs to node {other.hostname_or_id}"
            remedy = "Reboot the machine, which gives it a new key. Remove a node that you do not know."
            raise Refusal(Finding(check=KEY_CHECK, text=text, remedy=remedy, severe=True))


def _address_finding(address: str, holder: Node) -> Finding:
    return Finding(
        check=ADDRESS_CHECK,
        text=f"this node is refused, because its address {address} belongs to node {holder.hostname_or_id}",
        remedy="It is admitted once that node is down or has another address. Give one of the machines another "
        f"address, or run `pyswarm node rm --force {holder.id}` if that node is gone or you do not know it.",
        severe=True,
    )


def with_finding(node: Node, finding: Finding) -> Node:
    others = tuple(each for each in node.description.findings if each.check != finding.check)
    return replace(node, description=replace(node.description, findings=(*others, finding)))


def with_address_finding(description: NodeDescription, stored: Node) -> NodeDescription:
    """Return a description with the stored address finding, which only a new registration removes."""
    kept = (finding for finding in stored.description.findings if finding.check == ADDRESS_CHECK)
    others = (finding for finding in description.findings if finding.check != ADDRESS_CHECK)
    return replace(description, findings=(*others, *kept))


def owners(nodes: Iterable[Node]) -> list[Node]:
    """Return the nodes by id, one for each address, and each key only on one of them.

    An earlier release may have stored duplicates. The node that joined first is then the owner."""
    addresses, keys, found = set[str](), set[str](), list[Node]()
    for node in sorted(nodes, key=lambda n: (_is_down(n), lost_address(n), n.meta.created_at, n.number)):
        address, key = _address_of(node), _key_of(node)
        if address and address in addresses:
            continue
        keyless = replace(node.description, wireguard_key="") if key and key in keys else None
        found.append(replace(node, description=keyless) if keyless else node)
        addresses.add(address)
        keys.add(key)
    return sorted(found, key=lambda node: node.id)
