"""Asks the kernel about this machine's IP addresses. Sends no packets."""

import errno
import socket
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv6Address, ip_address
from pathlib import Path

_ANY_PORT = 9
_IPV6_ADDR_PREFERENCES, _IPV6_PREFER_SRC_PUBLIC = 72, 0x2
_IFA_F_TEMPORARY = 0x1


def family_of(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def is_local(address: str) -> bool:
    """Return whether an interface of this machine has the address."""
    try:
        with socket.socket(family_of(address), socket.SOCK_DGRAM) as probe:
            probe.bind((address, 0))
    except OSError as error:
        return error.errno not in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)
    return True


def can_listen(address: str, port: int) -> bool:
    """Return whether a TCP server could listen there now."""
    with suppress(OSError), socket.socket(family_of(address), socket.SOCK_STREAM) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        probe.bind((address, port))
        return True
    return False


def source_towards(addresses: Iterable[str]) -> str:
    """Return this machine's address on the route to the first IP address that has a route, or "".

    Temporary IPv6 addresses are avoided, because they expire within days (RFC 8981)."""
    for address in addresses:
        with suppress(OSError, ValueError), socket.socket(family_of(address), socket.SOCK_DGRAM) as probe:
            if ip_address(address).version == 6:
                probe.setsockopt(socket.IPPROTO_IPV6, _IPV6_ADDR_PREFERENCES, _IPV6_PREFER_SRC_PUBLIC)
            probe.connect((address, _ANY_PORT))
            if not (source := probe.getsockname()[0]).startswith("fe80:"):
                return source
    return ""


def temporary() -> set[str]:
    """Return the machine's temporary IPv6 addresses."""
    try:
        rows = map(str.split, Path("/proc/net/if_inet6").read_text().splitlines())
    except FileNotFoundError:  # IPv6 is disabled
        return set()
    return {str(IPv6Address(int(row[0], 16))) for row in rows if int(row[4], 16) & _IFA_F_TEMPORARY}
