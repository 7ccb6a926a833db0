"""Finds the hosts that belong to the DNS provider's zones, and the addresses at which visitors reach each node. Does no
I/O."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from ipaddress import ip_address, ip_network

from manager.core.state import View
from manager.domains.routing import certificate_sources
from manager.networks.members import serves_ingress
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import DnsName, Node, Service
from pyswarm.rules.domains.dns_settings import ADDRESS_LABEL, labelled_addresses, zone_of
from pyswarm.rules.domains.syntax import wildcard_for
from pyswarm.rules.networks.data_path import TUNNEL_RANGE, is_private_address
from pyswarm.rules.networks.node_addresses import advertises_nat_address
from pyswarm.specs import DnsSettings

_SHARED_IPV4, _GLOBAL_IPV6 = ip_network("100.64.0.0/10"), ip_network("2000::/3")


def record_settings(view: View) -> DnsSettings | None:
    """Return the provider's settings if the cluster keeps address records there."""
    settings = view.settings.dns
    return settings if settings is not None and not settings.certificates_only else None


def choose_record_name(view: View, service: Service, host: str) -> str:
    """Return the name whose records answer for a host. Previews share a wildcard, or they could fill a zone."""
    own = view.get(DnsName, host)
    # A preview's own records stay while it does, because the wildcard may be someone else's.
    return wildcard_for(host) if service.preview_of and (own is None or own.unused_since) else host


def map_record_names(view: View) -> dict[str, str]:
    """Return the name of the records for each host of a service."""
    services = view.services_with_domains()
    return {route.host: choose_record_name(view, s, route.host) for s in services for route in s.routes}


def hosts(view: View, settings: DnsSettings) -> dict[str, str]:
    """Return the names in the provider's zones that need records, each with the stack of one of its services."""
    routes = [
        *((service, route) for service in view.services_handing_over() for route in service.outgoing_routes),
        *certificate_sources.routes(view),
    ]
    routes.sort(key=lambda pair: (pair[0].preview_of, pair[1].path), reverse=True)
    stacks = {choose_record_name(view, service, route.host): stack_of(service) for service, route in routes}
    stacks = {needed: stacks[name] for needed, name in find_needed_names(view, stacks)} | stacks
    return {name: stack for name, stack in stacks.items() if zone_of(settings, name)}


def find_needed_names(view: View, names: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield each name that must have records for the sake of one of `names`, together with that one."""
    for hidden in view.all(DnsName):
        if hidden.owned and hidden.hides_wildcard and wildcard_for(hidden.id) in names:
            yield hidden.id, wildcard_for(hidden.id)
    for name in names:
        if (stored := view.get(DnsName, name)) and stored.alias_of:
            yield stored.alias_of, name
        parent = name
        while parent := parent.partition(".")[2]:
            # A wildcard does not answer for a name that has records below it (RFC 4592).
            if wildcard_for(parent) in names:
                yield parent, wildcard_for(parent)


def is_public(address: str) -> bool:
    ip = ip_address(address)
    if ip.version == 6:
        return ip in _GLOBAL_IPV6
    return not (is_private_address(address) or ip in _SHARED_IPV4 or ip in TUNNEL_RANGE or ip.is_multicast)


def addresses_of(view: View, node: Node, settings: DnsSettings) -> Mapping[str, bool]:
    """Return the addresses at which visitors reach a node's proxy, each with whether the leader should probe it."""
    label = node.spec.labels.get(ADDRESS_LABEL, "")
    if label == "off" or not serves_ingress(view, node):
        return {}
    if label == "nat":
        return dict.fromkeys(_one_per_family([node.addresses.observed], public=True), False)
    if label:
        with suppress(Invalid):
            return dict.fromkeys(labelled_addresses(label), False)
        return {}
    public = not settings.private_addresses
    forwarded = (*node.external_addrs, *((node.status.addr,) if advertises_nat_address(node) else ()))
    if public and (found := _one_per_family(forwarded, public=True)):
        return dict.fromkeys(found, False)
    found = _one_per_family((node.status.addr, node.data_path_addr, *node.addresses.local), public=public)
    # A machine with a private IPv4 address and public IPv6 is usually behind a router that admits neither.
    if all(":" in address for address in found) and ":" not in node.status.addr:
        return {}
    return dict.fromkeys(found, True)


def _one_per_family(addresses: Iterable[str], *, public: bool) -> list[str]:
    first: dict[int, str] = {}
    for ip in map(ip_address, filter(None, addresses)):
        if is_public(str(ip)) == public and not (ip.is_loopback or ip.is_link_local):
            first.setdefault(ip.version, str(ip))
    return list(first.values())
