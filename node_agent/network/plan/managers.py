"""Blocks containers from reaching the managers' ports."""

import ipaddress
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace

from node_agent.network.plan.published_ports import PortPlan
from pyswarm.plumbing import hostport


@dataclass(frozen=True, slots=True, kw_only=True)
class ManagerPorts:
    """The addresses and ports on which managers listen for nodes and for each other."""

    addresses: frozenset[str] = frozenset()
    ports: tuple[int, ...] = ()
    """TCP ports."""
    here: bool = False
    """Whether this node is a manager. If so, the ports are blocked on all its addresses."""


def manager_ports(managers: Iterable[str], ports: Iterable[int], *, is_manager: bool) -> ManagerPorts:
    """Collect the managers' IP addresses and ports for the firewall. `managers` holds `host:port` strings. Those with a
    DNS name are skipped, because nftables rules can match only IP addresses."""
    found: set[str] = set()
    for manager in managers:
        with suppress(ValueError):
            found.add(str(ipaddress.ip_address(hostport.host_of(manager))))
    return ManagerPorts(addresses=frozenset(found), ports=tuple(sorted(ports)), here=is_manager)


def block_manager_ports(plan: PortPlan, managers: ManagerPorts) -> PortPlan:
    """Return the firewall plan, extended so that containers cannot connect to the managers' ports. This covers the
    managers on other machines and, if there is one, the manager on this machine."""
    local_ports = {str(port): "" for port in managers.ports} if managers.here else {}
    blocked: dict[bool, dict[str, str]] = {True: {}, False: {}}
    for address in sorted(managers.addresses):
        blocked[":" in address].update({f"{address} . {port}": "" for port in managers.ports})
    return replace(
        plan,
        host=plan.host.with_elements(managers=local_ports),
        host6=plan.host6.with_elements(managers=local_ports),
        fabric=plan.fabric.with_elements(managers=blocked[False]),
        fabric6=plan.fabric6.with_elements(managers=blocked[True]),
    )
