"""Lists the addresses at which users reach a service: its domains and its published ports. Does no I/O."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from typing import Literal

from pyswarm.objects import Node, NodeState, Service, Task
from pyswarm.plumbing import hostport
from pyswarm.rules.data import engines
from pyswarm.rules.networks.node_addresses import known_addresses
from pyswarm.rules.tasks.closure import guarded_original
from pyswarm.rules.tasks.states import lost, running
from pyswarm.specs import PortConfig

_SCHEMES = {
    **dict.fromkeys((80, 81, 1880, 2368, 3000, 3001, 4000, 4200, 5000, 5173, 8025, 8888), "http"),
    **dict.fromkeys((9090, 9091, 9093, 15672), "http"),
    **dict.fromkeys((*range(8000, 8009), *range(8080, 8091)), "http"),
    **dict.fromkeys((443, 8443, 9443), "https"),
    **dict.fromkeys((*engines.BY_PORT, 22), ""),
}
"""The URL schemes of well-known TCP ports; "" for a port that is not for browsers, however it is published."""
_MIN_RANGE = 4
"""The number of consecutive ports from which they are shown as one range."""


@dataclass(frozen=True, slots=True)
class Entrance:
    """Where the user reaches the cluster. A node's own address may be private, and of no use to that user."""

    host: str = ""
    """The host name or IP address that the user connected to; "" if unknown or on the node itself."""
    node_id: str = ""
    """The node that answered; "" if unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Address:
    url: str
    """Such as `https://shop.example`, `http://10.0.0.1:8080`, `10.0.0.1:5432` or `10.0.0.1:53/udp`."""
    service: str
    kind: Literal["domain", "port"]
    link: bool
    """Whether the user's browser can open `url`."""
    note: str = ""
    """A restriction, such as `only on the node`."""

    def __str__(self) -> str:
        return f"{self.url} ({self.note})" if self.note else self.url


def of_service(
    service: Service, tasks: Sequence[Task], nodes: Mapping[str, Node], entrance: Entrance
) -> tuple[Address, ...]:
    """Return the service's addresses, domains first. A host-mode port has one for each node that runs a task."""
    name = service.spec.name
    addresses: list[Address] = []
    for route in service.spec.domains:
        addresses.append(Address(url=route.url, service=name, kind="domain", link="*" not in route.host))
    allocated = service.endpoint.ports if service.endpoint else service.spec.endpoint.ports
    if ingress := [port for port in allocated if port.publish_mode == "ingress"]:
        addresses += _of_ports(name, ingress, _ingress_host(nodes, entrance))
    for task in sorted(filter(running, tasks), key=lambda task: (task.slot, task.node_id)):
        if (node := nodes.get(task.node_id)) and not lost(node):
            on_host = [port for port in task.status.ports if port.publish_mode == "host"]
            addresses += _of_ports(name, on_host, _host_of(node, entrance))
    if guarded_original(service.closure):
        addresses = [replace(a, link=False, note="closed") if a.kind == "port" else a for a in addresses]
    return tuple(dict.fromkeys(addresses))


def _ingress_host(nodes: Mapping[str, Node], entrance: Entrance) -> str:
    """Return the address of the node that the user reached, or else of a ready node, preferably a manager."""

    def preference(node: Node) -> tuple[bool, bool, bool, str]:
        is_ready = node.status.state == NodeState.READY
        return not is_ready, node.id != entrance.node_id, node.role != "manager", node.hostname_or_id

    node = min(nodes.values(), key=preference, default=None)
    if entrance.host and not entrance.node_id and not _is_loopback(entrance.host):
        return entrance.host
    return (_host_of(node, entrance) if node else entrance.host) or "localhost"


def _host_of(node: Node, entrance: Entrance) -> str:
    # A loopback address is the end of a tunnel, which does not carry the published ports.
    usable = entrance.host and not _is_loopback(entrance.host)
    if usable and (node.id == entrance.node_id or entrance.host in known_addresses(node)):
        return entrance.host
    return next(iter(node.external_addrs), node.status.addr)


def _is_loopback(host: str) -> bool:
    address = hostport.parse_ip(host)
    return host == "localhost" if address is None else address.is_loopback


def _of_ports(service: str, ports: Iterable[PortConfig], node_host: str) -> Iterator[Address]:
    for run in _runs(port for port in ports if port.published_port):
        first = run[0]
        host = node_host if first.host_ip in ("", "0.0.0.0", "::") else first.host_ip
        note = "only on the node" if _is_loopback(first.host_ip) else ""
        scheme = _scheme(first) if len(run) == 1 else ""
        numbers = (
            first.published_port if len(run) == 1 else f"{first.published_port}-{run[-1].published_port}"
        )
        url = hostport.join(host, numbers)
        if scheme:
            url = f"{scheme}://{url.removesuffix(':80' if scheme == 'http' else ':443')}"
        elif first.protocol != "tcp":
            url += f"/{first.protocol}"
        yield Address(url=url, service=service, kind="port", link=bool(scheme) and not note, note=note)


def _runs(ports: Iterable[PortConfig]) -> Iterator[list[PortConfig]]:
    """Yield each range of consecutive ports as one list, and every other port alone."""
    ordered = sorted(ports, key=lambda port: (port.protocol, port.host_ip, port.published_port))
    for _, numbered in groupby(
        enumerate(ordered), lambda item: (item[1].protocol, item[1].host_ip, item[1].published_port - item[0])
    ):
        run = [port for _, port in numbered]
        yield from [run] if len(run) >= _MIN_RANGE else ([port] for port in run)


def _scheme(port: PortConfig) -> str:
    """Return `http` or `https`, or "" for another or an unknown protocol. The container's port counts first."""
    if port.protocol != "tcp":
        return ""
    if declared := port.app_protocol.lower():
        return declared if declared in ("http", "https") else ""
    return _SCHEMES.get(port.target_port, _SCHEMES.get(port.published_port, ""))
