"""Allocates subnets and VXLAN network identifiers, and checks the subnets that users request. A network that requests
no subnet gets one from the cluster's default address pool (`--default-addr-pool`)."""

import hashlib
import ipaddress
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache

from manager.core.state import View
from manager.networks.allocator.addresses import IPNetwork
from pyswarm.errors import Conflict, Invalid
from pyswarm.identity.mentions import mention
from pyswarm.objects import AllocatedPool, Network
from pyswarm.rules.networks.address_pools import PROXY_SUBNET, checked_pools
from pyswarm.rules.networks.lan_networks import lan_of
from pyswarm.specs import ClusterSpec, NetworkSpec
from pyswarm.status.phrases import phrase

FIRST_VNI = 4096
LAST_VNI = (1 << 24) - 1
IPV6_PREFIX = 64
"""The prefix length of automatically chosen IPv6 subnets."""
WIDE_PREFIX = 16
"""The prefix length of the subnets that all services share. A /24 would limit the whole cluster to about 250 tasks."""
NODE_LOCAL_DRIVERS = frozenset({"host", "none", "null"})
"""Networks with these drivers get no addresses."""


@dataclass(frozen=True, slots=True)
class UsedSubnet:
    """A subnet that is already in use, with its network or a description of another owner."""

    subnet: IPNetwork
    by: Network | str


def _used(subnet: str, by: Network | str) -> UsedSubnet:
    return UsedSubnet(_parse(subnet), by)


@lru_cache(maxsize=8192)
def _parse(subnet: str) -> IPNetwork:
    """Parse a subnet once, because each new network is compared with all others."""
    return ipaddress.ip_network(subnet, strict=False)


def has_addresses(spec: NetworkSpec) -> bool:
    """Return whether the managers allocate a subnet for this network and IP addresses for its tasks."""
    return spec.driver.name not in NODE_LOCAL_DRIVERS


def has_vips(spec: NetworkSpec) -> bool:
    """Return whether services get a virtual IP on the network. Macvlan and ipvlan networks have no load balancer, so
    there a service's name resolves directly to its tasks' addresses."""
    return has_addresses(spec) and lan_of(spec.driver) is None


def allocated_subnets(network: Network) -> list[UsedSubnet]:
    """Return the network's allocated subnets."""
    return [_used(pool.subnet, network) for pool in network.pools]


def _requested_subnets(network: Network) -> list[UsedSubnet]:
    """Return the subnets that an unallocated network requests, skipping invalid ones."""
    requested: list[UsedSubnet] = []
    for pool in network.spec.ipam if not network.pools else ():
        with suppress(ValueError):
            requested.append(_used(pool.subnet, network))
    return requested


def _excluded(exclude: Sequence[str]) -> list[UsedSubnet]:
    return [
        UsedSubnet(ipaddress.ip_network(text, strict=False), "the hosts' own network") for text in exclude
    ]


def _forbidden_subnets(spec: NetworkSpec, exclude: Sequence[str]) -> list[UsedSubnet]:
    """Return the hosts' subnets that this network may not use. There are none for a macvlan or ipvlan network, whose
    purpose is to put tasks on a host's subnet."""
    return _excluded(exclude) if lan_of(spec.driver) is None else []


def connected_subnets(view: View) -> list[UsedSubnet]:
    """Return the subnets that the nodes themselves are connected to."""
    return [
        _used(subnet, f"node {node.hostname_or_id}")
        for node in view.nodes()
        for subnet in node.description.subnets
    ]


def check_network(view: View, spec: NetworkSpec, *, exclude: Sequence[str] = ()) -> None:
    """Check that a network can be created. Raises Invalid if the spec is invalid, and Conflict if it conflicts with
    existing networks. `exclude` lists subnets that the cluster must not use."""
    if not has_addresses(spec):
        return
    for where, subnet in checked_pools(spec):
        taken = [
            *_forbidden_subnets(spec, exclude),
            *(t for n in view.networks() for t in (*allocated_subnets(n), *_requested_subnets(n))),
        ]
        _check_overlap(subnet, taken, where)
    if spec.ingress:
        _check_ingress(view, spec)


def _check_overlap(subnet: IPNetwork, taken: Iterable[UsedSubnet], where: str) -> None:
    for other in taken:
        if other.subnet.version == subnet.version and other.subnet.overlaps(subnet):
            owner = other.by if isinstance(other.by, str) else phrase("network {}", mention(other.by))
            raise Conflict(
                phrase(
                    "{}: {} overlaps {} of {}: choose another subnet, or omit it to get one automatically",
                    where,
                    subnet,
                    other.subnet,
                    owner,
                )
            )


def _check_ingress(view: View, spec: NetworkSpec) -> None:
    if spec.internal or spec.attachable:
        raise Invalid(f"network {spec.name}: the ingress network can be neither internal nor attachable")
    for network in view.networks():
        if network.spec.ingress and not network.pending_delete:
            raise Conflict(
                phrase(
                    "network {}: {} is already the ingress network: remove it first",
                    spec.name,
                    mention(network),
                )
            )


class SubnetAllocator:
    """Chooses subnets and VXLAN network identifiers round-robin, so that a freed one is reused last.

    The round-robin position is kept only in memory. After a restart, allocation continues after the highest subnet or
    identifier in use."""

    def __init__(self, exclude: Sequence[str] = ()) -> None:
        self._exclude = tuple(exclude)
        self._next: dict[str, int] = {}
        self._last_vni = 0

    def forget(self) -> None:
        """Reset the round-robin position, so that the next allocation continues after the highest subnet and identifier
        in use."""
        self._next.clear()
        self._last_vni = 0

    def vni(self, used: Iterable[int]) -> int:
        """Return an unused VXLAN network identifier (VNI). Raises Conflict if all are in use."""
        taken = set(used)
        start = max(self._last_vni, max(taken, default=0), FIRST_VNI - 1) + 1
        for candidates in (range(start, LAST_VNI + 1), range(FIRST_VNI, LAST_VNI + 1)):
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
        connected: Sequence[UsedSubnet] = (),
    ) -> tuple[AllocatedPool, ...]:
        """Allocate the subnets of `network`. `networks` lists the cluster's existing networks.

        A subnet that the user requested must not overlap an allocated one. An automatically chosen subnet also avoids
        the subnets that other networks have requested. If possible, it avoids the nodes' own subnets (`connected`) too.

        Raises Invalid or Conflict with the reason if no allocation is possible now.
        """
        spec = network.spec
        others = [other for other in networks if other.id != network.id]
        given = [taken for other in others for taken in allocated_subnets(other)]
        machines = _excluded(self._exclude)
        requested = {subnet.version: (where, subnet) for where, subnet in checked_pools(spec)}
        pools: list[AllocatedPool] = []
        for version in (4, 6):
            if not (spec.enable_ipv4 if version == 4 else spec.enable_ipv6):
                continue
            gateway = ""
            if version in requested:
                where, subnet = requested[version]
                _check_overlap(subnet, [*_forbidden_subnets(spec, self._exclude), *given], where)
                gateway = next(p.gateway for p in spec.ipam if p.subnet and _same(p.subnet, subnet))
            else:
                avoid = [*given, *(t for other in others for t in _requested_subnets(other))]
                sources, prefix = tuple(cluster.default_address_pool), cluster.subnet_size
                wide = min(prefix, WIDE_PREFIX) if _is_shared(spec) else 0
                if version == 6:
                    sources, prefix, wide = (*sources, _unique_local(cluster_id)), IPV6_PREFIX, 0
                try:
                    clear = [*avoid, *machines, *connected, UsedSubnet(PROXY_SUBNET, "the proxies")]
                    subnet = self._choose(sources, version, prefix, clear, others, wide)
                except Conflict:  # a host route to all of 10.0.0.0/8 must not prevent creating networks
                    subnet = self._choose(sources, version, prefix, avoid, others, wide)
            gateway = "" if spec.internal else gateway or str(subnet[1])
            pools.append(AllocatedPool(subnet=str(subnet), gateway=gateway))
        return tuple(pools)

    def _choose(
        self,
        sources: Sequence[str],
        version: int,
        prefix: int,
        taken: Sequence[UsedSubnet],
        others: Sequence[Network],
        wide: int = 0,
    ) -> IPNetwork:
        """Choose a free subnet from the address pools in `sources`. Its prefix length is normally `prefix`.

        `wide` is an optional shorter prefix length, for a network that needs more addresses. The subnet is enlarged
        towards that size, but not beyond an eighth of its address pool.
        """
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
                start = _after_last_chosen(others, source)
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
            f"no free IPv{version} subnet of /{prefix} in the address pools ({listed or 'none'}): remove a "
            "network, or specify a subnet for this one"
        )


def _is_shared(spec: NetworkSpec) -> bool:
    """Return whether all services share the network: ingress, and the default network."""
    return spec.ingress or spec.name == "bridge"


def _same(text: str, subnet: IPNetwork) -> bool:
    return ipaddress.ip_network(text, strict=False) == subnet


def _interval(subnet: IPNetwork) -> tuple[int, int]:
    return int(subnet.network_address), int(subnet.broadcast_address)


def _after_last_chosen(networks: Iterable[Network], source: IPNetwork) -> int:
    """Return the address after the highest subnet that was automatically chosen from `source`."""
    low, high = _interval(source)
    start = low
    for network in networks:
        if any(pool.subnet for pool in network.spec.ipam):
            continue
        for pool in network.pools:
            subnet = ipaddress.ip_network(pool.subnet)
            if subnet.version == source.version and low <= int(subnet.network_address) <= high:
                start = max(start, int(subnet.broadcast_address) + 1)
    return start


def _first_gap(source: IPNetwork, prefix: int, blocked: Sequence[tuple[int, int]], start: int) -> int | None:
    """Find the first free subnet of this prefix length in `source`, at or after the address `start`. Returns its
    network address as an integer, or None. `blocked` lists the used address ranges as sorted (first, last) pairs."""
    size = 1 << (source.max_prefixlen - prefix)
    candidate = -(-start // size) * size
    for low, high in blocked:
        if low > candidate + size - 1:
            break
        if high >= candidate:
            candidate = -(-(high + 1) // size) * size
    return candidate if candidate + size - 1 <= int(source.broadcast_address) else None


def _unique_local(cluster_id: str) -> str:
    """Return the cluster's /48 in fd00::/8 (RFC 4193), derived from its id so that all managers agree."""
    digest = hashlib.sha256(cluster_id.encode()).digest()[:5]
    return f"{ipaddress.IPv6Address(bytes([0xFD]) + digest + bytes(10))}/48"
