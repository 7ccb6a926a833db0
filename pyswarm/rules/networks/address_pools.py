"""Validates a network's address settings (its IPAM address pools), with the same rules for files, commands and
managers. Does no I/O."""

import ipaddress
from collections.abc import Sequence
from contextlib import suppress

from pyswarm.errors import FieldPath, FieldProblem, Invalid, InvalidFields, invalid_field, path_text
from pyswarm.plumbing.hostport import parse_ip
from pyswarm.specs import ClusterSpec, IpamPool, NetworkSpec

IPNetwork = ipaddress.IPv4Network | ipaddress.IPv6Network

PROXY_SUBNET = ipaddress.IPv4Network("172.31.255.0/24")
"""The addresses from which tasks see the HTTP proxies connect. Many apps trust a proxy only from RFC 1918's ranges, or
only from Docker's 172.16.0.0/12."""
_NEW_CLUSTER_POOLS = ("10.56.0.0/13", "10.64.0.0/10", "10.128.0.0/9")
"""The first pool holds 1,536 networks besides the built-in ones. It avoids the usual ranges of clouds (10.0, 10.128),
VPNs (10.8, 10.64) and Kubernetes (10.32 to 10.47, 10.96, 10.244). The others are used only when it is full."""


def new_cluster_pools(subnet_size: int) -> tuple[str, ...]:
    """Return the default address pools of a new cluster whose subnets have this prefix length."""
    pools = tuple(pool for pool in _NEW_CLUSTER_POOLS if ipaddress.ip_network(pool).prefixlen <= subnet_size)
    return pools or ClusterSpec().default_address_pool


def check_pool_flags(pools: Sequence[str], subnet_size: int) -> None:
    """Raise Invalid unless each --default-addr-pool can supply subnets with this prefix length."""
    for pool in pools:
        try:
            network = ipaddress.ip_network(pool)
        except ValueError as error:
            raise Invalid(f"--default-addr-pool {pool}: {error}: write it as 10.20.0.0/16") from None
        if network.is_multicast or network.is_loopback or network.network_address.is_unspecified:
            raise Invalid(
                f"--default-addr-pool {pool} is reserved: use a private range, such as 10.20.0.0/16"
            )
        if network.version == 4 and network.prefixlen > subnet_size:
            raise Invalid(
                f"--default-addr-pool {pool} holds no subnet of /{subnet_size}: "
                "use a larger pool or increase --default-addr-pool-mask-length"
            )
    if all(":" in pool for pool in pools):
        raise Invalid("--default-addr-pool: networks also need an IPv4 pool, such as 10.20.0.0/16")


def checked_pools(spec: NetworkSpec) -> list[tuple[str, IPNetwork]]:
    """Return the subnets that a spec requests, each with a label for error messages.

    Raises InvalidFields if the address settings are invalid."""
    subject = f"network {spec.name}"
    try:
        return [(f"{subject}: {path_text(path)}", subnet) for path, subnet in _subnets(spec)]
    except InvalidFields as error:
        raise InvalidFields(error.problems, subject) from None


def _subnets(spec: NetworkSpec) -> list[tuple[FieldPath, IPNetwork]]:
    if not spec.enable_ipv4 and not spec.enable_ipv6:
        text = "enable IPv4 or IPv6: with both disabled the network has no addresses"
        raise InvalidFields([FieldProblem(("enable_ipv4",), text, names_field=True)])
    seen: list[tuple[FieldPath, IPNetwork]] = []
    for number, pool in enumerate(spec.ipam):
        where = ("ipam", number)
        subnet = _check_pool(pool, spec, where)
        if subnet is None:
            continue
        if any(other.version == subnet.version for _, other in seen):
            raise invalid_field(
                where, f"a second IPv{subnet.version} subnet: a network can have only one per address family"
            )
        seen.append(((*where, "subnet"), subnet))
    return seen


def _check_pool(pool: IpamPool, spec: NetworkSpec, where: FieldPath) -> IPNetwork | None:
    if not pool.subnet:
        for name, text in (("ip_range", pool.ip_range), ("gateway", pool.gateway)):
            if text:
                raise invalid_field(
                    where, f"{name} {text} needs a subnet: specify the subnet that contains it"
                )
        if pool.aux_addresses:
            raise invalid_field(where, "aux_addresses need a subnet: specify the subnet that contains them")
        return None
    subnet = _subnet(pool.subnet, (*where, "subnet"))
    if subnet.version == 4 and not spec.enable_ipv4:
        raise invalid_field((*where, "subnet"), f"{subnet} is IPv4, which enable_ipv4 turned off")
    if subnet.version == 6 and not spec.enable_ipv6:
        raise invalid_field((*where, "subnet"), f"{subnet} is IPv6: set enable_ipv6 to use it")
    if subnet.num_addresses < 8:
        raise invalid_field(
            (*where, "subnet"), f"{subnet} has no room for tasks: use /{subnet.max_prefixlen - 3} or wider"
        )
    if subnet.is_multicast or subnet.is_loopback:
        raise invalid_field(
            (*where, "subnet"),
            f"{subnet} is a multicast or loopback range: use a private subnet, e.g. 10.10.0.0/24",
        )
    if pool.ip_range:
        ip_range = _subnet(pool.ip_range, (*where, "ip_range"))
        if ip_range.version != subnet.version or not ip_range.subnet_of(subnet):  # type: ignore[arg-type]  # same version
            raise invalid_field((*where, "ip_range"), f"{ip_range} does not lie in the subnet {subnet}")
    if pool.gateway:
        _check_address(pool.gateway, subnet, (*where, "gateway"))
    for name, address in sorted(pool.aux_addresses.items()):
        _check_address(address, subnet, (*where, "aux_addresses", name))
    return subnet


def _subnet(text: str, where: FieldPath) -> IPNetwork:
    with suppress(ValueError):
        return ipaddress.ip_network(text)
    try:
        masked = ipaddress.ip_network(text, strict=False)
    except ValueError:
        raise invalid_field(where, f"{text!r} is not a subnet: write it as 10.10.0.0/24") from None
    raise invalid_field(where, f"{text} has host bits set: do you mean {masked}?")


def _check_address(text: str, subnet: IPNetwork, where: FieldPath) -> None:
    address = parse_ip(text)
    if address is None:
        raise invalid_field(where, f"{text!r} is not an IP address")
    if address not in subnet:
        raise invalid_field(where, f"{text} does not lie in the subnet {subnet}")
    if address == subnet.network_address or (subnet.version == 4 and address == subnet.broadcast_address):
        raise invalid_field(
            where, f"{text} is the network or broadcast address of {subnet}: choose a host address"
        )
