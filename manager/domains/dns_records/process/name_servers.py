"""Asks a zone's name servers directly, because a resolver would cache that a record is missing."""

import socket
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from ipaddress import ip_address

import dns.exception
import dns.flags
import dns.message
import dns.query
import dns.rdatatype
import dns.resolver

from manager.domains.dns_records.zone import ADDRESS_TYPES, Record

_TIMEOUT = 3.0
_MAX_ADDRESSES = 32
_HOST_LOOKUP_SERVERS = 2
"""The number of servers that `find_addresses` tries. It runs every few seconds, and a firewall may block them all."""


def answers(zone: str, listed: Sequence[Record], name: str, type: str) -> Mapping[str, Sequence[str]]:
    """Return the records from each address of the zone's name servers that gives an authoritative answer."""
    return {
        server: [record.content for record in records]
        for server, records in _ask_all(zone, listed, name, type).items()
    }


def ttl(zone: str, listed: Sequence[Record], name: str, type: str) -> int:
    served = _ask_all(zone, listed, name, type).values()
    return max((record.ttl for records in served for record in records), default=0)


def find_addresses(host: str) -> list[str]:
    """Return a host's addresses from the first of its zone's name servers that answers, or []."""
    try:
        zone = dns.resolver.zone_for_name(host, lifetime=_TIMEOUT).to_text(omit_final_dot=True)
    except dns.exception.DNSException:
        return []
    if "." not in zone:  # the domain is not registered
        return []
    servers = [ip for server in _servers(zone, ()) for ip in _addresses(server, ())]
    servers.sort(key=lambda ip: ip_address(ip).version)  # IPv4 first, because many machines lack IPv6
    for server in servers[:_HOST_LOOKUP_SERVERS]:
        aliases = _ask(server, host, "CNAME")
        if aliases is None:
            continue
        addresses = [record.content for type in ADDRESS_TYPES for record in _ask(server, host, type) or ()]
        if aliases and not addresses:  # the target is in another zone
            return _addresses(aliases[0].content.removesuffix("."), ())
        return addresses
    return []


def _ask_all(zone: str, listed: Sequence[Record], name: str, type: str) -> Mapping[str, Sequence[Record]]:
    servers = [(server, ip) for server in _servers(zone, listed) for ip in _addresses(server, listed)][
        :_MAX_ADDRESSES
    ]
    with ThreadPoolExecutor(_MAX_ADDRESSES) as pool:
        asked = {f"{server} ({ip})": pool.submit(_ask, ip, name, type) for server, ip in servers}
    return {server: found for server, future in asked.items() if (found := future.result()) is not None}


def _servers(zone: str, listed: Sequence[Record]) -> list[str]:
    names = [record.content for record in listed if (record.name, record.type) == (zone, "NS")]
    return sorted(_normalize(names) or _resolve_servers(zone, 2 * _TIMEOUT))  # some providers list none


def find_other_servers(zone: str, own: Sequence[str]) -> list[str]:
    """Return the name servers that the zone is delegated to, if none of them is the provider's own."""
    public = _resolve_servers(zone, 1.0) if own else set[str]()  # briefly, because a failover may be waiting
    return [] if public & _normalize(own) else sorted(public)


def _resolve_servers(zone: str, seconds: float) -> set[str]:
    with suppress(dns.exception.DNSException):
        return _normalize([ns.to_text() for ns in dns.resolver.resolve(f"{zone}.", "NS", lifetime=seconds)])
    return set()


def _normalize(names: Sequence[str]) -> set[str]:
    return {name.lower().removesuffix(".") for name in names}


def _addresses(server: str, listed: Sequence[Record]) -> list[str]:
    found = [record.content for record in listed if record.name == server and record.type in ADDRESS_TYPES]
    if not found:
        with suppress(OSError):
            found = [str(each[4][0]) for each in socket.getaddrinfo(f"{server}.", 53, type=socket.SOCK_DGRAM)]
    return found


def _ask(address: str, name: str, type: str) -> list[Record] | None:
    query = dns.message.make_query(name, type, flags=dns.flags.Flag(0))
    try:
        response, _ = dns.query.udp_with_fallback(query, address, timeout=_TIMEOUT)
    except dns.exception.DNSException, OSError, EOFError:
        return None
    if not response.flags & dns.flags.AA:
        return None
    wanted = dns.rdatatype.from_text(type)
    return [
        Record(name, type, data.to_text().strip('"'), rrset.ttl)
        for rrset in response.answer
        if rrset.rdtype == wanted
        for data in rrset
    ]
