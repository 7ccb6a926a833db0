"""Decides at which addresses managers reach each other, and refuses managers that cannot. Does no I/O.

Each etcd member has one address, which all others must reach. A single manager behind 1:1 NAT can use either its
private or its public one, and the second manager decides which."""

from collections.abc import Iterable, Sequence

from pyswarm.errors import Conflict
from pyswarm.objects import Node
from pyswarm.rules.networks.data_path import is_private_address
from pyswarm.rules.networks.node_addresses import advertises_nat_address, is_outbound_only, nat_addresses

RULE = "managers must reach each other directly"


def voters(nodes: Iterable[Node]) -> list[Node]:
    return [node for node in nodes if node.manager_status is not None and node.manager_status.raft_id]


def may_move(manager: Node, etcd_host: str) -> bool:
    """Return whether the only manager's etcd has a choice of addresses, or uses an external one that was removed."""
    local = manager.addresses.local
    return bool(nat_addresses(manager) or (local and etcd_host not in (manager.status.addr, *local)))


def peer_host(manager: Node, joiner_host: str) -> str:
    """Return the address of the only manager's etcd that suits a second manager at `joiner_host`."""
    local = manager.data_path_addr if advertises_nat_address(manager) else manager.status.addr
    hosts = (manager.status.addr, local, *manager.external_addrs, *reversed(nat_addresses(manager)))
    return next((host for host in hosts if _kind(host) == _kind(joiner_host)), manager.status.addr)


def _kind(host: str) -> tuple[bool, bool]:
    return ":" in host, is_private_address(host)


def use_public_addresses(managers: Sequence[Node]) -> bool:
    """Return whether several managers reach each other through NAT, and not in one private network."""
    return len(managers) > 1 and any(map(nat_addresses, managers)) and _are_apart(managers)


def _are_apart(managers: Sequence[Node]) -> bool:
    """Return whether the managers use public addresses. The first one's etcd may not use its advertised address."""
    later = sorted(managers, key=lambda node: node.meta.created_at)[1:]
    return not any(is_private_address(node.status.addr) for node in later)


def check_address(name: str, host: str, managers: Sequence[Node], *, outside: bool) -> None:
    """Raise Conflict if a new manager at `host` cannot reach the others' etcd. `outside` says that NAT lies between."""
    if outside and len(managers) > 1 and not _are_apart(managers):
        raise Conflict(
            f"{name} cannot be a manager: {RULE}, and the others use a private network that it is not in. "
            "Use it as a worker"
        )
    for manager in managers:
        if (":" in host) != (":" in manager.status.addr):
            raise Conflict(
                f"{name} cannot be a manager: {RULE}, and {host} and {manager.status.addr} differ in their IP "
                "version. Use it as a worker, or join with another --advertise-addr"
            )


def check_promotion(name: str, node: Node, nodes: Iterable[Node]) -> None:
    """Raise Conflict if the node's addresses rule it out as a manager."""
    if is_outbound_only(node):
        raise Conflict(
            f"node {name} cannot be a manager: {RULE}, and it is behind NAT ({node.status.addr}, seen as "
            f"{node.addresses.observed}). Open or forward the managers' ports to it, and let it join again"
        )
    outside = node.addresses.observed not in ("", *node.addresses.local) and node.addresses.translated
    check_address(f"node {name}", node.status.addr, voters(nodes), outside=outside)
