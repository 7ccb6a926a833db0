"""What a network may ask for as its addresses: one rule for files, commands and managers. Pure."""

from __future__ import annotations

import ipaddress

from pyswarm.errors import Invalid
from pyswarm.specs import IpamPool, NetworkSpec

IPNetwork = ipaddress.IPv4Network | ipaddress.IPv6Network


def checked_pools(spec: NetworkSpec) -> list[tuple[str, IPNetwork]]:
    """The subnets that a spec asks for, each with its place in error messages. Raises Invalid for a network that can
    have no addresses, or not these."""
    if not spec.enable_ipv4 and not spec.enable_ipv6:
        raise Invalid(f"network {spec.name}: enable IPv4 or IPv6: without both it can have no addresses")
    seen: list[tuple[str, IPNetwork]] = []
    for number, pool in enumerate(spec.ipam):
        where = f"network {spec.name}: ipam[{number}]"
        subnet = _check_pool(pool, spec, where)
        if subnet is None:
            continue
        if any(other.version == subnet.version for _, other in seen):
            raise Invalid(f"{where}: a second IPv{subnet.version} subnet: a network has one of each family")
        seen.append((f"{where}.subnet", subnet))
    return seen


def _check_pool(pool: IpamPool, spec: NetworkSpec, where: str) -> IPNetwork | None:
    if not pool.subnet:
        for name, text in (("ip_range", pool.ip_range), ("gateway", pool.gateway)):
            if text:
                raise Invalid(f"{where}: {name} {text} needs a subnet: say which one it lies in")
        if pool.aux_addresses:
            raise Invalid(f"{where}: aux_addresses need a subnet: say which one they lie in")
        return None
    subnet = _subnet(pool.subnet, f"{where}.subnet")
    if subnet.version == 4 and not spec.enable_ipv4:
        raise Invalid(f"{where}.subnet: {subnet} is IPv4, which enable_ipv4 turned off")
    if subnet.version == 6 and not spec.enable_ipv6:
        raise Invalid(f"{where}.subnet: {subnet} is IPv6: set enable_ipv6 to use it")
    if subnet.num_addresses < 8:
        raise Invalid(
            f"{where}.subnet: {subnet} has no room for tasks: use /{subnet.max_prefixlen - 3} or wider"
        )
    if subnet.is_multicast or subnet.is_loopback:
        raise Invalid(f"{where}.subnet: {subnet} is not for machines: use a private one, e.g. 10.10.0.0/24")
    if pool.ip_range:
        ip_range = _subnet(pool.ip_range, f"{where}.ip_range")
        if ip_range.version != subnet.version or not _within(ip_range, subnet):
            raise Invalid(f"{where}.ip_range: {ip_range} does not lie in the subnet {subnet}")
    if pool.gateway:
        _check_address(pool.gateway, subnet, f"{where}.gateway")
    for name, address in sorted(pool.aux_addresses.items()):
        _check_address(address, subnet, f"{where}.aux_addresses.{name}")
    return subnet


def _subnet(text: str, where: str) -> IPNetwork:
    try:
        return ipaddress.ip_network(text)
    except ValueError:
        pass
    try:
        loose = ipaddress.ip_network(text, strict=False)
    except ValueError:
        raise Invalid(f"{where}: {text!r} is not a subnet: write it as 10.10.0.0/24") from None
    raise Invalid(f"{where}: {text} has bits set behind the prefix: do you mean {loose}?")


def _within(inner: IPNetwork, outer: IPNetwork) -> bool:
    return (
        outer.network_address <= inner.network_address and inner.broadcast_address <= outer.broadcast_address  # type: ignore[operator]  # same version, checked by the caller
    )


def _check_address(text: str, subnet: IPNetwork, where: str) -> None:
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        raise Invalid(f"{where}: {text!r} is not an IP address") from None
    if address not in subnet:
        raise Invalid(f"{where}: {text} does not lie in the subnet {subnet}")
    if address == subnet.network_address or (subnet.version == 4 and address == subnet.broadcast_address):
        raise Invalid(f"{where}: {text} stands for the subnet {subnet} itself: choose one in between")
