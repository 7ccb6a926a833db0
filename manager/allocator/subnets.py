"""Which subnet and which network identifier a network gets, and whether those that people ask for can be."""

from __future__ import annotations

import hashlib
import ipaddress
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from manager.allocator.addresses import IPNetwork
from manager.state import View
from pyswarm.errors import Conflict, Invalid
from pyswarm.objects import AllocatedPool, Network
from pyswarm.specs import ClusterSpec, NetworkSpec
from pyswarm.validation.address_pools import checked_pools
from pyswarm.validation.lan_networks import lan_of

FIRST_VNI = 4096
LAST_VNI = (1 << 24) - 1
IPV6_PREFIX = 64
"""Prefix length of IPv6 subnets that are chosen here."""
WIDE_PREFIX = 16
"""Prefix length of the subnets that tasks of all services share: a /24 would hold 250 tasks of a whole cluster."""
NODE_LOCAL_DRIVERS = frozenset({"host", "none", "null"})
"""Networks of these drivers have no addresses of ours."""


@dataclass(frozen=True, slots=True)
class Taken:
    """A subnet that is in use, and by what, as people know it."""

    subnet: IPNetwork
    by: str


def has_addresses(spec: NetworkSpec) -> bool:
    """Whether networks of this driver get subnets and their tasks addresses."""
    return spec.driver.name not in NODE_LOCAL_DRIVERS


def has_vips(spec: NetworkSpec) -> bool:
    """Whether services get an address on it. On the machines' own networks there is nobody to answer at one: there a
    service's name stands for its tasks."""
    return has_addresses(spec) and lan_of(spec.driver) is None


def given_subnets(network: Network) -> list[Taken]:
    """The subnets that the network has."""
    label = f"network {network.spec.name or network.id}"
    return [Taken(ipaddress.ip_network(pool.subnet), label) for pool in network.pools]


def _asked_subnets(network: Network) -> list[Taken]:
    """The subnets that a network without any asks for; those that are none are left out."""
    label = f"network {network.spec.name or network.id}"
    asked: list[Taken] = []
    for pool in network.spec.ipam if not network.pools else ():
        with suppress(ValueError):
            asked.append(Taken(ipaddress.ip_network(pool.subnet, strict=False), label))
    return asked


def _excluded(exclude: Sequence[str]) -> list[Taken]:
    return [Taken(ipaddress.ip_network(text, strict=False), "the machines' own network") for text in exclude]


def _off_limits(spec: NetworkSpec, exclude: Sequence[str]) -> list[Taken]:
    """Return the machines' subnets that this network may not ask for. A macvlan or ipvlan network may ask for any of
    them: its purpose is to put tasks on such a subnet."""
    return _excluded(exclude) if lan_of(spec.driver) is None else []


def connected_subnets(view: View) -> list[Taken]:
    """What the nodes themselves are connected to."""
    return [
        Taken(ipaddress.ip_network(subnet, strict=False), f"node {node.description.hostname or node.id}")
        for node in view.nodes()
        for subnet in node.description.subnets
    ]


def check_network(view: View, spec: NetworkSpec, *, exclude: Sequence[str] = ()) -> None:
    """Whether a network of this spec can be made: raises Invalid when the spec is wrong in itself, Conflict
    when it clashes with what is there. `exclude` are subnets that the cluster must not use."""
    if not has_addresses(spec):
        return
    taken = [
        *_off_limits(spec, exclude),
        *(t for n in view.networks() for t in (*given_subnets(n), *_asked_subnets(n))),
    ]
    for where, subnet in checked_pools(spec):
        _check_overlap(subnet, taken, where)
    if spec.ingress:
        _check_ingress(view, spec)


def _check_overlap(subnet: IPNetwork, taken: Iterable[Taken], where: str) -> None:
    for other in taken:
        if other.subnet.version == subnet.version and other.subnet.overlaps(subnet):
            raise Conflict(
                f"{where}: {subnet} overlaps {other.subnet} of {other.by}: "
                f"choose another, or none to have one chosen"
            )


def _check_ingress(view: View, spec: NetworkSpec) -> None:
    if spec.internal or spec.attachable:
        raise Invalid(f"network {spec.name}: the ingress network can be neither internal nor attachable")
    for network in view.networks():
        if network.spec.ingress and not network.pending_delete:
            raise Conflict(
                f"network {spec.name}: {network.spec.name} is the ingress network already: remove it first"
            )


class SubnetAllocator:
    """Chooses subnets and network identifiers, going round so that what was just freed comes last.

    Where it stands is a cache: after a restart it goes on behind the highest in use.
    """

    def __init__(self, exclude: Sequence[str] = ()) -> None:
        self._exclude = tuple(exclude)
        self._next: dict[str, int] = {}
        self._last_vni = 0

    def forget(self) -> None:
        """Go on behind the highest in use."""
        self._next.clear()
        self._last_vni = 0

    def vni(self, used: Iterable[int]) -> int:
        """An identifier that no network has. Raises Conflict when all are taken."""
        taken = set(used)
        behind = max(self._last_vni, max(taken, default=0), FIRST_VNI - 1) + 1
        for candidates in (range(behind, LAST_VNI + 1), range(FIRST_VNI, LAST_VNI + 1)):
            candidate = next((vni for vni in candidates if vni not in taken), None)
            if candidate is not None:
                self._last_vni = candidate
                return candidate
        raise Conflict("all VXLAN network identifiers are in use: remove a network")

    def pools(
        self,
        networks: Sequence[Network],
        network: Network,
        cluster_id: str,
        cluster: ClusterSpec,
        connected: Sequence[Taken] = (),
    ) -> tuple[AllocatedPool, ...]:
        """The pools of a network without any, beside all the others of `networks`. A subnet that was asked
        for must not overlap one that another network has; one that is chosen keeps clear of those that are
        only asked for, too, and where there is room of `connected`, which the nodes' own networks have.
        Raises Invalid or Conflict with the reason why there can be none now."""
        spec = network.spec
        others = [other for other in networks if other.id != network.id]
        given = [taken for other in others for taken in given_subnets(other)]
        machines = _excluded(self._exclude)
        asked = {subnet.version: (where, subnet) for where, subnet in checked_pools(spec)}
        pools: list[AllocatedPool] = []
        for version in (4, 6):
            if not (spec.enable_ipv4 if version == 4 else spec.enable_ipv6):
                continue
            gateway = ""
            if version in asked:
                where, subnet = asked[version]
                _check_overlap(subnet, [*_off_limits(spec, self._exclude), *given], where)
                gateway = next(p.gateway for p in spec.ipam if p.subnet and _same(p.subnet, subnet))
            else:
                avoid = [*given, *(t for other in others for t in _asked_subnets(other))]
                sources, prefix = tuple(cluster.default_address_pool), cluster.subnet_size
                wide = min(prefix, WIDE_PREFIX) if _for_everybody(spec) else 0
                if version == 6:
                    sources, prefix, wide = (*sources, _unique_local(cluster_id)), IPV6_PREFIX, 0
                try:
                    clear = [*avoid, *machines, *connected]
                    subnet = self._choose(sources, version, prefix, clear, others, wide)
                except Conflict:  # a route to all of 10.0.0.0/8 is no reason to have no network
                    subnet = self._choose(sources, version, prefix, avoid, others, wide)
            gateway = "" if spec.internal else gateway or str(subnet[1])
            pools.append(AllocatedPool(subnet=str(subnet), gateway=gateway))
        return tuple(pools)

    def _choose(
        self,
        sources: Sequence[str],
        version: int,
        prefix: int,
        taken: Sequence[Taken],
        others: Sequence[Network],
        wide: int = 0,
    ) -> IPNetwork:
        """With `wide`, a subnet of that prefix where the pool can spare it: no more than an eighth of it."""
        for text in sources:
            source = ipaddress.ip_network(text, strict=False)
            if source.version != version:
                continue
            wanted = max(prefix, source.prefixlen)
            if wide:
                wanted = min(wanted, max(wide, source.prefixlen + 3))
            blocked = sorted(_interval(t.subnet) for t in taken if t.subnet.version == version)
            start = self._next.get(text)
            if start is None:
                start = _behind_chosen(others, source)
            found = _first_gap(source, wanted, blocked, start)
            if found is None:
                found = _first_gap(source, wanted, blocked, int(source.network_address))
            if found is not None:
                size = 1 << (source.max_prefixlen - wanted)
                self._next[text] = found + size
                return ipaddress.ip_network((found, wanted))
        listed = ", ".join(
            text for text in sources if ipaddress.ip_network(text, strict=False).version == version
        )
        raise Conflict(
            f"no free IPv{version} subnet of /{prefix} in the address pools ({listed or 'none'}): "
            "remove a network, or give this one a subnet of its own"
        )


def _for_everybody(spec: NetworkSpec) -> bool:
    """Whether tasks of all services share the network: the routing mesh, and the network of services that name
    none."""
    return spec.ingress or spec.name == "bridge"


def _same(text: str, subnet: IPNetwork) -> bool:
    return ipaddress.ip_network(text, strict=False) == subnet


def _interval(subnet: IPNetwork) -> tuple[int, int]:
    return int(subnet.network_address), int(subnet.broadcast_address)


def _behind_chosen(networks: Iterable[Network], source: IPNetwork) -> int:
    """The address behind the highest subnet that was chosen from `source` so far."""
    low, high = _interval(source)
    behind = low
    for network in networks:
        if any(pool.subnet for pool in network.spec.ipam):
            continue
        for pool in network.pools:
            subnet = ipaddress.ip_network(pool.subnet)
            if subnet.version == source.version and low <= int(subnet.network_address) <= high:
                behind = max(behind, int(subnet.broadcast_address) + 1)
    return behind


def _first_gap(source: IPNetwork, prefix: int, blocked: Sequence[tuple[int, int]], start: int) -> int | None:
    """The first aligned subnet of that prefix length at or behind `start` that no interval touches."""
    size = 1 << (source.max_prefixlen - prefix)
    candidate = -(-start // size) * size
    for low, high in blocked:
        if low > candidate + size - 1:
            break
        if high >= candidate:
            candidate = -(-(high + 1) // size) * size
    return candidate if candidate + size - 1 <= int(source.broadcast_address) else None


def _unique_local(cluster_id: str) -> str:
    """The cluster's own /48 of fd00::/8 (RFC 4193), from its id so that every manager knows the same."""
    digest = hashlib.sha256(cluster_id.encode()).digest()[:5]
    return f"{ipaddress.IPv6Address(bytes([0xFD]) + digest + bytes(10))}/48"
