"""Decides whether a registering node is behind NAT, and gives it a number and a `node_addr`. Does no I/O."""

from collections.abc import Sequence
from dataclasses import replace
from ipaddress import ip_address

from manager.core.state import View
from manager.networks.data_path.paths import live_nodes
from pyswarm.api import SessionRequest
from pyswarm.errors import Conflict
from pyswarm.objects import Node, NodeAddresses, NodeState
from pyswarm.plumbing import hostport
from pyswarm.rules.networks.data_path import MAX_NODE_NUMBER, is_private_address, tunnel_address
from pyswarm.rules.networks.encryption import tunnel_obstacle
from pyswarm.rules.networks.node_addresses import transfer_host

MAX_LOCAL_ADDRESSES = 64


def classify(stored: Node, request: SessionRequest, source: str) -> NodeAddresses:
    """Return the addresses of a node whose registration came from the address `source`.

    A leader on the node's side of a router sees no translation, so an earlier leader's evidence is kept."""
    unmoved = (stored.data_path_addr, stored.status.addr) == (request.data_path_addr, request.addr)
    earlier = stored.addresses.observed if unmoved and stored.addresses.translated else ""
    evidence = next((seen for seen in (source, earlier) if _shows_translation(seen, request)), "")
    return replace(
        stored.addresses,
        local=request.local_addrs[:MAX_LOCAL_ADDRESSES],
        observed=evidence or (source if _is_remote(source) else ""),
        translated=bool(evidence) or _shows_translation(request.addr, request),
    )


def _is_remote(address: str) -> bool:
    return bool(address) and not ip_address(address).is_loopback


def _shows_translation(address: str, request: SessionRequest) -> bool:
    """Return whether a node that is known by `address` must be assumed to be behind NAT."""
    if not _is_remote(address) or address == request.data_path_addr:
        return False
    # A home's IPv6 passes the router untranslated, which says nothing about its private IPv4 address.
    untested = ":" in address and is_private_address(request.addr)
    return untested or ip_address(address) not in map(ip_address, request.local_addrs)


def assign(view: View, stored: Node, node: Node) -> list[Node]:
    """Return the registering `node` with its number and `node_addr`, and then any nodes that must give that address
    up. `stored` is its previous record."""
    if stored.number and stored.status.state != NodeState.DOWN and _inputs(stored) == _inputs(node):
        return [node]
    others = [other for other in live_nodes(view) if other.id != node.id]
    node = replace(node, number=node.number or _free_number(view))
    # A tunnel address forces encryption, which must not cut off a node of a cluster that has not asked for it.
    usable = view.encryption.send != "off" or not any(map(tunnel_obstacle, (node, *others)))
    rivals = [other for other in others if other.node_addr == node.data_path_addr]
    if _takes_tunnel_address(stored, node, rivals, usable=usable):
        return [_with_tunnel_address(node)]
    displaced = [_with_tunnel_address(rival) for rival in rivals if rival.addresses.translated]
    return [replace(node, addresses=replace(node.addresses, tunnel="")), *displaced]


def _inputs(node: Node) -> object:
    return node.data_path_addr, node.addresses.translated


def _takes_tunnel_address(stored: Node, node: Node, rivals: Sequence[Node], *, usable: bool) -> bool:
    """A node keeps an address that it already serves with, unless another node has it too. Two untranslated nodes
    with one address are a machine that has left and joined again."""
    if node.addresses.translated and rivals:
        return True
    if ":" in node.data_path_addr:
        return True
    serving = stored.status.state != NodeState.UNKNOWN and stored.data_path_addr == node.data_path_addr
    return node.addresses.translated and (bool(stored.addresses.tunnel) or (usable and not serving))


def _with_tunnel_address(node: Node) -> Node:
    return replace(node, addresses=replace(node.addresses, tunnel=tunnel_address(node.number)))


def _free_number(view: View) -> int:
    taken = {node.number for node in view.nodes()}
    for number in range(1, MAX_NODE_NUMBER + 1):
        if number not in taken:
            return number
    raise Conflict(f"a cluster has at most {MAX_NODE_NUMBER} nodes: remove some with `pyswarm node rm`")


def probe_address(node: Node) -> str:
    """Return the address at which only the node's machine can answer, or "" if there is none. Behind NAT, the answer
    could come from the router, or from another machine with the same private address."""
    return "" if node.addresses.translated else node.status.addr


def transfer_address(view: View, source_id: str, target_id: str) -> str:
    """Return the address and port at which one node reaches another, or "" if the managers must relay the data."""
    source, target, cluster = view.node(source_id), view.node(target_id), view.cluster
    if source is None or target is None or cluster is None:
        return ""
    host = transfer_host(source, target)
    return host and hostport.join(host, cluster.spec.data_path_port)
