"""Warns about services that begin to publish a database's port, or keep it open to the internet."""

from collections.abc import Collection, Iterable, Iterator
from ipaddress import ip_network

from pyswarm.objects import Node, Reason
from pyswarm.plumbing.hostport import parse_ip
from pyswarm.rules.data.engines import BY_PORT, Engine
from pyswarm.rules.domains.exposure.openings import is_reachable
from pyswarm.rules.networks.data_path import is_private_address
from pyswarm.rules.tasks.constraints import meets_placement
from pyswarm.specs import PortConfig, ServiceSpec
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.notes import lasting_note
from pyswarm.status.risks import RiskCode, new_risk

_ALL_ADDRESSES = ("", "0.0.0.0", "::")
_UNROUTED = tuple(map(ip_network, ("100.64.0.0/10", "fc00::/7", "fe80::/10", "::1")))
"""Besides the private IPv4 ranges, the internet cannot reach these: VPNs and carrier NAT, and local IPv6."""
_WEB_APP_PORTS = range(8000, 10000)
"""People number their apps through this range, so `8086:80` does not mean InfluxDB."""


def database_warnings(services: Iterable[ServiceSpec], nodes: Collection[Node]) -> Iterator[Reason]:
    """Yield a warning for each well-known database port that a service publishes on a public address."""
    for spec in services:
        for port in spec.endpoint.ports:
            if (database := _database_at(port)) and any(_public_addresses(spec, port, nodes)):
                yield lasting_note(
                    NoteCode.DATABASE_PORT_PUBLIC,
                    _describe(spec, port, database, nodes),
                    service=spec.name,
                    published=port.published_port,
                    target=port.target_port,
                )


def find_new_ports(
    old_ports: Collection[PortConfig], spec: ServiceSpec, nodes: Collection[Node], *, only_public: bool
) -> Iterator[Reason]:
    """Yield a risk for each well-known database port that other machines can reach only after the change.

    `only_public` is for a first deploy, which changes nothing that its user relied on."""
    for port in spec.endpoint.ports:
        database = _database_at(port)
        if database is None or not is_reachable(port):
            continue
        if only_public and not any(_public_addresses(spec, port, nodes)):
            continue
        if not any(_covers(old, port) for old in old_ports):
            text = _describe(spec, port, database, nodes)
            yield new_risk(
                RiskCode.DATABASE_PORT_PUBLISHED, text, service=spec.name, target=str(port.target_port)
            )


def _database_at(port: PortConfig) -> Engine | None:
    """Return the database behind a port. A well-known published port may lead to a proxy for one."""
    if port.published_port in _WEB_APP_PORTS:
        return BY_PORT.get(port.target_port)
    return BY_PORT.get(port.target_port) or BY_PORT.get(port.published_port)


def _covers(old: PortConfig, new: PortConfig) -> bool:
    """Return whether `old` already published the container's port on the addresses of `new`."""
    is_same_port = (old.target_port, old.protocol) == (new.target_port, new.protocol)
    return is_same_port and old.host_ip in (*_ALL_ADDRESSES, new.host_ip)


def _describe(spec: ServiceSpec, port: PortConfig, database: Engine, nodes: Iterable[Node]) -> str:
    published = f"port {port.published_port}" if port.published_port else "a port"
    address = min(_public_addresses(spec, port, nodes), default="")
    place = f"on the public address {address}" if address else "to other machines"
    return (
        f"service {spec.name} opens {published} ({database.title}) {place}, "
        "and a host firewall such as ufw does not close it. Services on its networks need no published "
        f"port: remove it, and connect with `pyswarm port-forward {spec.name} {port.target_port}`"
    )


def _public_addresses(spec: ServiceSpec, port: PortConfig, nodes: Iterable[Node]) -> Iterator[str]:
    for node in nodes:
        if port.publish_mode == "host" and not meets_placement(spec.task.placement, node):
            continue
        local = {node.data_path_addr, *node.addresses.local}
        forwarded = {node.status.addr, *node.outside_addrs} - local
        if port.host_ip in _ALL_ADDRESSES:
            yield from filter(_is_public, local | forwarded)
        elif port.host_ip in local:
            outside = forwarded if port.host_ip == node.data_path_addr else ()
            yield from filter(_is_public, (port.host_ip, *outside))


def _is_public(address: str) -> bool:
    parsed = parse_ip(address)
    if parsed is None:
        return False
    return not is_private_address(address) and not any(parsed in network for network in _UNROUTED)
