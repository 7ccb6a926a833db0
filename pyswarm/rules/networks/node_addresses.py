"""Chooses the address at which one node connects to another outside the overlay. Does no I/O."""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import replace

from pyswarm.objects import Node
from pyswarm.plumbing import hostport
from pyswarm.rules.networks.data_path import is_private_address

MAX_EXTERNAL = 4


def advertises_nat_address(node: Node) -> bool:
    """Return whether the node's advertised address belongs to a router that forwards it."""
    local = node.addresses.local
    return bool(local) and node.status.addr not in (*local, node.data_path_addr, "127.0.0.1")


def is_outbound_only(node: Node) -> bool:
    """Return whether the node is behind NAT, and advertises an address that works only behind its router."""
    return node.addresses.translated and not advertises_nat_address(node) and node.manager_status is None


def nat_addresses(node: Node) -> tuple[str, ...]:
    """Return the addresses that a router is known to forward to the node."""
    advertised = (node.status.addr,) if advertises_nat_address(node) else ()
    return (*advertised, *(host for host in node.outside_addrs if host not in node.addresses.local))


def with_learned(node: Node, host: str) -> Node:
    """Record an address at which the node was reached. The first one is never dropped."""
    if host in ("", node.status.addr, *node.outside_addrs):
        return node
    first, *later = (*node.learned_addrs, host)
    return replace(node, learned_addrs=(first, *later[1 - MAX_EXTERNAL :]))


def hosts_of(node: Node) -> tuple[str, ...]:
    """Return the addresses to try for a manager. The one behind NAT comes first, so that its neighbours use it."""
    behind_nat = (node.data_path_addr,) if advertises_nat_address(node) else ()
    other_family = [host for host in node.addresses.local if (":" in host) != (":" in node.status.addr)]
    hosts = (*behind_nat, node.status.addr, *node.outside_addrs, *other_family[:1])
    return tuple(dict.fromkeys(filter(None, hosts)))


def manager_hosts(nodes: Iterable[Node]) -> dict[str, tuple[str, ...]]:
    """Return the addresses to try for each manager that has several, by its advertised API address.

    An address that two managers have in different networks is left out, because it could lead to the wrong one.
    External addresses are always kept."""
    by_api = {node.manager_status.api: node for node in nodes if node.manager_status}
    owners = Counter(host for node in by_api.values() for host in hosts_of(node))
    usable = {
        api: tuple(host for host in hosts_of(node) if owners[host] == 1 or host in node.external_addrs)
        for api, node in by_api.items()
        if api and len(hosts_of(node)) > 1
    }
    return {api: hosts for api, hosts in usable.items() if hosts}


def known_addresses(node: Node) -> set[str]:
    return {*hosts_of(node), node.data_path_addr, *node.addresses.local, node.addresses.observed} - {""}


def transfer_host(source: Node, target: Node) -> str:
    """Return the address at which `source` can send an image or volume to `target`, or "" if there is none."""
    if _share_network(source, target):
        return target.data_path_addr
    return next(iter(nat_addresses(target)), "" if target.addresses.translated else target.data_path_addr)


def manager_host(source: Node, manager: Node) -> str:
    """Return the one address at which `source` is most likely to reach a manager."""
    if source.id == manager.id or _share_network(source, manager):
        return manager.data_path_addr if advertises_nat_address(manager) else manager.status.addr
    hosts = (*nat_addresses(manager), *hosts_of(manager))
    same_family = (host for host in hosts if (":" in host) == (":" in source.data_path_addr))
    return next(same_family, manager.status.addr)


def _share_network(one: Node, other: Node) -> bool:
    """Return whether two nodes are known to reach each other at their private addresses."""
    if not (is_private_address(one.data_path_addr) and is_private_address(other.data_path_addr)):
        return False
    if not (one.addresses.translated or other.addresses.translated):
        return True
    same_router = bool(one.addresses.observed) and one.addresses.observed == other.addresses.observed
    return same_router and one.data_path_addr != other.data_path_addr


def api_addresses(managers: Iterable[Node]) -> Iterator[str]:
    """Yield the addresses at which a client may reach the managers, also from outside their NAT."""
    for node in managers:
        if node.manager_status is not None and (api := node.manager_status.api):
            yield api
            yield from (hostport.with_host(api, host) for host in node.outside_addrs)
