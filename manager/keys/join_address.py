"""Chooses the address that a joining node advertises."""

from collections.abc import Sequence
from ipaddress import ip_address

from manager.raft import addresses
from pyswarm.api import IssueRequest
from pyswarm.errors import Conflict, Invalid
from pyswarm.objects import Node
from pyswarm.plumbing import hostport
from pyswarm.rules.networks.data_path import is_private_address
from pyswarm.rules.networks.node_addresses import (
    MAX_EXTERNAL,
    advertises_nat_address,
    hosts_of,
    nat_addresses,
)
from pyswarm.transport import callback


def check(request: IssueRequest) -> None:
    """Raise Invalid unless the addresses that would be called or stored are IP addresses."""
    called = (request.addr,) if request.callback_port else ()
    for host in filter(None, (*called, request.external_addr, request.manager_addr)):
        address = hostport.parse_ip(host)
        if address is None or address.is_unspecified or "%" in host:
            raise Invalid(f"cannot join: {host!r} is not a machine's IP address")
    if not 0 <= request.callback_port < 65536:
        raise Invalid(f"cannot join: {request.callback_port} is not a port")


def is_plausible(host: str, manager: Node, managers: Sequence[Node]) -> bool:
    """Return whether to believe a worker that says it reached `manager` at `host`.

    The leader cannot test this from behind the same NAT. TLS keeps a false address from posing as the manager, and
    these rules keep it from displacing one that works."""
    if ip_address(host).is_loopback or len(manager.learned_addrs) >= MAX_EXTERNAL:
        return False
    if any(host in hosts_of(other) for other in managers if other.id != manager.id):
        return False
    own = manager.status.addr
    may_be_forwarded = (
        is_private_address(own) or advertises_nat_address(manager) or (":" in own and ":" not in host)
    )
    return may_be_forwarded or host in manager.addresses.local


async def choose(request: IssueRequest, observed: str, role: str, managers: Sequence[Node]) -> str:
    """Return the node's own address if the leader reaches it there, or else its address on a router that forwards it.

    `observed` is the request's source. A worker needs neither address. Raises Conflict for an unreachable manager."""
    is_direct = observed in ("", request.addr)
    if not request.callback_port or (role == "worker" and (is_direct or request.addr_is_fixed)):
        return request.addr
    hosts = _candidates(request, observed, managers)
    host = await callback.first_answering(hosts, request.callback_port, request.csr)
    if role == "worker":
        return host or request.addr
    if not host:
        tried = " or ".join(hostport.join(host, request.callback_port) for host in hosts)
        cause = "a firewall" if is_direct else "NAT or a firewall"
        raise Conflict(
            f"this machine cannot be a manager: {addresses.RULE}, and {cause} keeps the leader from connecting to "
            f"{tried}. Open or forward the managers' ports, or join as a worker"
        )
    outside = any(request.manager_addr in nat_addresses(manager) for manager in managers)
    addresses.check_address("this machine", host, managers, outside=outside and not is_private_address(host))
    return host


def _candidates(request: IssueRequest, observed: str, managers: Sequence[Node]) -> list[str]:
    if request.addr_is_fixed:
        return [request.addr]
    hosts = list(dict.fromkeys(filter(None, (request.addr, observed, request.external_addr))))
    if addresses.use_public_addresses(managers):
        return [host for host in hosts if not is_private_address(host)] or hosts
    return hosts
