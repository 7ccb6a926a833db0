"""The managers' own ports, at which containers have no business."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace

from node_agent.network.plan.published_ports import PortPlan


@dataclass(frozen=True, slots=True, kw_only=True)
class ManagerPorts:
    """Where managers listen for machines and for each other."""

    addresses: frozenset[str] = frozenset()
    ports: tuple[int, ...] = ()
    """TCP."""
    here: bool = False
    """Whether this node is one: then they are closed at all of its addresses."""


def manager_ports(managers: Iterable[str], ports: Iterable[int], *, here: bool) -> ManagerPorts:
    """`managers` are `host:port`; only IP addresses can be told apart in packets."""
    found: set[str] = set()
    for place in managers:
        with suppress(ValueError):
            found.add(str(ipaddress.ip_address(place.rpartition(":")[0].strip("[]"))))
    return ManagerPorts(addresses=frozenset(found), ports=tuple(sorted(ports)), here=here)


def keep_from(plan: PortPlan, managers: ManagerPorts) -> PortPlan:
    """The plan with these ports closed to containers: on their way out, and at this machine itself."""
    own = {str(port): "" for port in managers.ports} if managers.here else {}
    there: dict[bool, dict[str, str]] = {True: {}, False: {}}
    for address in sorted(managers.addresses):
        there[":" in address].update({f"{address} . {port}": "" for port in managers.ports})
    return replace(
        plan,
        host=plan.host.with_elements(managers=own),
        host6=plan.host6.with_elements(managers=own),
        fabric=plan.fabric.with_elements(managers=there[False]),
        fabric6=plan.fabric6.with_elements(managers=there[True]),
    )
