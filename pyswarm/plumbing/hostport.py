"""Parses IP addresses, and formats and parses `host:port`, in which an IPv6 address has brackets."""

from collections.abc import Iterable
from ipaddress import IPv4Address, IPv6Address, ip_address

from pyswarm.errors import Invalid


def parse_ip(text: str) -> IPv4Address | IPv6Address | None:
    """Return the IP address, or None if the text is something else, such as a host name."""
    try:
        return ip_address(text)
    except ValueError:
        return None


def join(host: str, port: int | str) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def split(text: str) -> tuple[str, int]:
    """Split `10.0.0.1:2377` or `[::1]:2377`. The port is 0 if the text has none. Raises Invalid for a bad port."""
    host, port = _parts(text)
    if port and not (port.isdecimal() and len(port) < 6 and 0 < int(port) < 65536):
        raise Invalid(f"address {text!r}: the port must be a number from 1 to 65535")
    return host, int(port or 0)


def host_of(text: str) -> str:
    """Return the host without brackets. The port is optional."""
    return _parts(text)[0]


def with_host(address: str, host: str) -> str:
    return join(host, _parts(address)[1])


def _parts(text: str) -> tuple[str, str]:
    if text.startswith("["):
        host, _, rest = text[1:].partition("]")
        return host, rest.removeprefix(":")
    host, _, port = text.partition(":")
    return (text, "") if ":" in port else (host, port)


def grpc_target(addresses: Iterable[str]) -> str:
    """Return a gRPC target that uses the first `IP:port` at which a connection succeeds.

    A target has one address family, so IPv4 addresses are mapped to IPv6 in a mixed list."""
    unique = dict.fromkeys(addresses)
    if not any(address.startswith("[") for address in unique):
        return "ipv4:" + ",".join(unique)
    return "ipv6:" + ",".join(
        address if address.startswith("[") else with_host(address, f"::ffff:{host_of(address)}")
        for address in unique
    )
