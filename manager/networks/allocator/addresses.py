"""IP addresses as integers, and the address range of a network's pool."""

import ipaddress
from dataclasses import dataclass
from functools import lru_cache

from pyswarm.objects import AllocatedPool
from pyswarm.specs import IpamPool

IPNetwork = ipaddress.IPv4Network | ipaddress.IPv6Network


@lru_cache(maxsize=65536)
def to_int(address: str) -> int:
    """Convert an address, with or without a prefix length, to an integer. Raises ValueError if it is invalid."""
    return int(ipaddress.ip_address(address.partition("/")[0]))


def to_text(number: int, version: int) -> str:
    """Convert an integer to an address string."""
    if version == 4:
        return f"{number >> 24}.{number >> 16 & 255}.{number >> 8 & 255}.{number & 255}"
    return str(ipaddress.IPv6Address(number))


def mac_of(number: int) -> str:
    """Derive a MAC address as Docker does: 02:42 followed by the address's last four bytes."""
    low = number & 0xFFFFFFFF
    return f"02:42:{low >> 24:02x}:{low >> 16 & 255:02x}:{low >> 8 & 255:02x}:{low & 255:02x}"


@dataclass(frozen=True, slots=True)
class Range:
    """The allocatable IP addresses of one subnet of a network. Addresses are represented as integers."""

    version: int
    prefix: int
    first: int
    """The lowest address that can be allocated."""
    last: int
    dynamic_first: int
    """The lowest address that is allocated dynamically (`ip_range`)."""
    dynamic_last: int
    reserved: frozenset[int]
    """The gateway and the auxiliary addresses."""
    subnet: str

    def contains(self, number: int) -> bool:
        return self.first <= number <= self.last

    def cidr(self, number: int) -> str:
        return f"{to_text(number, self.version)}/{self.prefix}"


@lru_cache(maxsize=4096)
def range_of(pool: AllocatedPool, ip_range: str, aux: tuple[str, ...]) -> Range:
    """Return the range of addresses that can be allocated in a pool's subnet.

    For IPv4, the network and broadcast addresses are excluded. The gateway's address is reserved. If the pool has no
    gateway, the first usable address is reserved instead.
    """
    subnet = ipaddress.ip_network(pool.subnet)
    base, top = int(subnet.network_address), int(subnet.broadcast_address)
    first = base + 1
    last = top - 1 if subnet.version == 4 else top
    dynamic = ipaddress.ip_network(ip_range) if ip_range else subnet
    gateway = to_int(pool.gateway) if pool.gateway else first
    return Range(
        version=subnet.version,
        prefix=subnet.prefixlen,
        first=first,
        last=last,
        dynamic_first=max(first, int(dynamic.network_address)),
        dynamic_last=min(last, int(dynamic.broadcast_address)),
        reserved=frozenset({gateway, *(to_int(address) for address in aux)}),
        subnet=pool.subnet,
    )


def ipam_of(pool: AllocatedPool, ipam: tuple[IpamPool, ...]) -> IpamPool:
    """Return the entry of a network's IPAM configuration that has the same subnet as `pool`, or an empty entry if none
    has."""
    for entry in ipam:
        if entry.subnet and ipaddress.ip_network(entry.subnet, strict=False) == ipaddress.ip_network(
            pool.subnet
        ):
            return entry
    return IpamPool()
