"""Plans the nftables rules for published ports and the routing mesh, which preserves the client's source IP.

Some rules go on the host. The others go in the overlay namespace, the network namespace that holds all of this node's
overlay networks.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import product
from types import MappingProxyType

from node_agent.network.plan.addresses import Node, is_v4, v4_addresses
from node_agent.network.plan.interfaces import default_route, reaches_outside
from node_agent.network.plan.rules import Ruleset, balance
from pyswarm.errors import Invalid
from pyswarm.objects import IngressPort, NetworkTable, Task
from pyswarm.rules.networks.lan_networks import lan_of
from pyswarm.rules.tasks.closure import guarded_original
from pyswarm.rules.validate import is_ip
from pyswarm.specs import PortConfig

_MAX_DEDICATED_CHAINS = 16
_Groups = dict[tuple[str, str, tuple[str, ...]], dict[int, int]]
"""Published ports, grouped by their backends. The key is (the address on the link between the host and the overlay
namespace, protocol, backend addresses). The value maps each published port to its target port.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Published:
    """An open host-mode port. `port.published_port` is the port number in use."""

    task_id: str
    port: PortConfig
    address: str
    """The task's address."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PortPlan:
    """The nftables rules for this node's published ports, and the extra IP addresses that those rules need.

    The `host` rules go in the host's network namespace. The `fabric` rules go in the overlay namespace, the network
    namespace that holds this node's overlay networks.
    """

    host: Ruleset = field(default_factory=Ruleset)
    fabric: Ruleset = field(default_factory=Ruleset)
    host6: Ruleset = field(default_factory=Ruleset)
    fabric6: Ruleset = field(default_factory=Ruleset)
    metadata_exceptions: Sequence[str] = ()
    """The `cloud_metadata.exception_rules` of this node's tasks."""
    aliases: frozenset[str] = frozenset()
    """Extra addresses on the overlay namespace's end of its link to the host. Each host IP on which ports are
    published specifically gets one, and so does the HTTP proxy.
    """
    targets: Mapping[tuple[str, str, int], tuple[str, ...]] = field(
        default_factory=dict[tuple[str, str, int], tuple[str, ...]]
    )
    """The valid backend addresses of each published port, keyed by the (address, protocol, port) at which the
    port's traffic enters the overlay namespace.
    """
    relayed: Mapping[tuple[str, str, int], tuple[str, int]] = field(
        default_factory=dict[tuple[str, str, int], tuple[str, int]]
    )
    """Maps each (IPv6 address, protocol, port) on which the `relay` module listens to the (address, port) in the
    overlay namespace that it connects to.
    """


def answer_addresses(tasks: Iterable[Task], tables: Mapping[str, NetworkTable]) -> dict[str, str]:
    """Map each local task's ingress network address to the address that the routing mesh should forward to instead.

    A task on several networks has several addresses. A UDP server that is bound to all of them replies from its address
    on the network that has the default route. Requests must be forwarded to that same address, or the replies would
    come from an unexpected one.
    """
    ingress = {key for key, table in tables.items() if table.network.spec.ingress}
    found: dict[str, str] = {}
    for task in tasks:
        if not any(attachment.network_id in ingress for attachment in task.networks):
            continue
        known = all(attachment.network_id in tables for attachment in task.networks)
        inbound = default_route(task, tables, published=True) if known else None
        if inbound is None:
            continue
        task_addresses = v4_addresses(task.networks[inbound].addresses)
        for attachment in task.networks:
            if task_addresses and attachment.network_id in ingress:
                found.update(dict.fromkeys(v4_addresses(attachment.addresses), task_addresses[0]))
    return {address: task_addresses for address, task_addresses in found.items() if address != task_addresses}


def find_lan_clients(task: Task, tables: Mapping[str, NetworkTable]) -> Iterator[str]:
    """Yield `task address . subnet . protocol` for the clients that the task would answer over its LAN, around NAT."""
    networks = [tables[a.network_id].network for a in task.networks if a.network_id in tables]
    lans = [pool.subnet for network in networks if lan_of(network.spec.driver) for pool in network.pools]
    if (
        lans
        and not guarded_original(task.closure)  # it would take them for the proxy
        and len(networks) == len(task.networks)
        and (inbound := default_route(task, tables, published=True)) is not None
    ):
        # With its default route on the LAN, a task has a source route, which only UDP replies miss.
        protocols = ("tcp", "udp", "sctp") if inbound == default_route(task, tables) else ("udp",)
        addresses = v4_addresses(task.networks[inbound].addresses)
        yield from map(" . ".join, product(addresses, filter(is_v4, lans), protocols))


def outgoing_addresses(tasks: Iterable[Task], tables: Mapping[str, NetworkTable]) -> list[str]:
    """Return the addresses, on the ingress network, of the tasks that may open outbound connections."""
    return [
        address
        for task in tasks
        if reaches_outside(task, tables)
        for attachment in task.networks
        if attachment.network_id in tables and tables[attachment.network_id].network.spec.ingress
        for address in v4_addresses(attachment.addresses)
    ]


@dataclass(frozen=True, slots=True)
class Server:
    """The container port behind one of a local task's published ports, with the task's IPv4 and IPv6 addresses."""

    task_id: str
    protocol: str
    port: int
    address: str
    """The IPv4 address that the port's rules forward to."""
    address6: str


def servers6(
    tasks: Iterable[Task], tables: Mapping[str, NetworkTable], host_mode: Mapping[str, str]
) -> list[Server]:
    """Return the ports of this node's tasks to which IPv6 clients could be forwarded directly, without an IPv4 proxy.

    Only tasks that publish ports and have an IPv6 route back to external clients are included. `host_mode` maps a
    task's id to the address to which its host-mode ports are forwarded.
    """
    found: list[Server] = []
    for task in tasks:
        if not task.endpoint.ports or any(
            attachment.network_id not in tables for attachment in task.networks
        ):
            continue
        positions = [default_route(task, tables, v4=v4, published=True) for v4 in (True, False)]
        if positions[1] != default_route(task, tables, v4=False):
            continue
        four, six = (
            task.networks[position].addresses if position is not None else () for position in positions
        )
        address4 = host_mode.get(task.id) or next(iter(v4_addresses(four)), "")
        address6 = next((cidr.partition("/")[0] for cidr in six if not is_v4(cidr)), "")
        if address4 and address6:
            ports = {(port.protocol, port.target_port) for port in task.endpoint.ports}
            found += [Server(task.id, *port, address4, address6) for port in sorted(ports)]
    return found


def plan_ports(
    ingress: Sequence[IngressPort],
    published: Sequence[Published],
    node: Node,
    answers: Mapping[str, str] = MappingProxyType({}),
    outgoing: Iterable[str] = (),
    open6: Iterable[Server] = (),
    lan_clients: Iterable[str] = (),
) -> PortPlan:
    """Plan the nftables rules for all published ports: the routing mesh's ports in `ingress`, and the host-mode ports
    in `published`.

    Traffic normally goes to a task's address on the ingress network. `answers` maps such an address to another address
    of the same task, which is then used instead (see `answer_addresses`). `outgoing` lists the ingress network
    addresses of the tasks that may open outbound connections. `open6` lists the ports on which this node's tasks listen
    for IPv6 (see `servers6`).

    If two entries publish the same port, the first one gets it, and ingress ports come before host-mode ports. Such
    conflicts are normally rejected earlier, by the managers' port allocator or by `NetworkManager.publish`.
    """
    wanted: dict[tuple[str, str, int], tuple[tuple[str, ...], int]] = {}
    for entry in sorted(ingress, key=lambda entry: (entry.service_id, entry.port.target_port)):
        addresses = tuple(
            sorted({answers.get(t.address, t.address) for t in entry.targets if is_v4(t.address)})
        )
        for port in (entry.port, *entry.more_ports):
            if port.published_port and _serves(port.host_ip):
                wanted.setdefault(port_key(port), (addresses, port.target_port))
    for item in sorted(published, key=lambda item: (item.task_id, item.port.target_port)):
        if _serves(item.port.host_ip):
            wanted.setdefault(port_key(item.port), ((item.address,), item.port.target_port))
    hosts = sorted({host for host, _, _ in wanted if host})
    alias = {host: node.bound_address(number) for number, host in enumerate(hosts)}
    ports: dict[str, str] = {}
    bound: dict[str, str] = {}
    relayed: dict[tuple[str, str, int], tuple[str, int]] = {}
    groups: _Groups = {}
    allowed: dict[tuple[str, str, int], tuple[str, ...]] = {}
    for (host, protocol, number), (targets, target_port) in sorted(wanted.items()):
        frontend = alias.get(host, node.fabric_address)
        if not host:
            ports[f"{protocol} . {number}"] = f"{frontend} . {number}"
            relayed["::", protocol, number] = frontend, number
        elif is_v4(host):
            bound[f"{host} . {protocol} . {number}"] = f"{frontend} . {number}"
        elif ("", protocol, number) not in wanted:  # the kernel allows no second listener beside that on `::`
            relayed[host, protocol, number] = frontend, number
        allowed[frontend, protocol, number] = targets
        if targets:
            groups.setdefault((frontend, protocol, targets), {})[number] = target_port
    chains, frontends = _forwarding(groups)
    host6, fabric6, allowed6 = _plan_ports6(wanted, node, open6)
    return PortPlan(
        host=Ruleset(elements={"ports": ports, "bound": bound}),
        host6=host6,
        fabric6=fabric6,
        fabric=Ruleset(
            chains=chains,
            elements={
                "frontends": frontends,
                "arrivals": dict(answers),
                "outgoing": dict.fromkeys(outgoing, ""),
                "lan_clients": dict.fromkeys(lan_clients, ""),
                **_udp_sets(allowed),
            },
        ),
        aliases=frozenset(f"{address}/32" for address in alias.values()),
        targets=allowed | allowed6,
        relayed={key: target for key, target in relayed.items() if key[1] != "sctp"},
    )


def _plan_ports6(
    wanted: Mapping[tuple[str, str, int], tuple[Sequence[str], int]], node: Node, open6: Iterable[Server]
) -> tuple[Ruleset, Ruleset, dict[tuple[str, str, int], tuple[str, ...]]]:
    """Plan the IPv6 nftables rules for published ports.

    nftables can forward a port over IPv6 only if all tasks behind it are on this node and listen on IPv6. For other
    ports, the `relay` module proxies the IPv6 clients.

    Returns the rules for the host, the rules for the network namespace that holds the overlay networks, and the IPv6
    addresses of the tasks behind each forwarded port.
    """
    served = {(server.address, server.protocol, server.port): server.address6 for server in open6}
    frontend = node.fabric_address6
    ports: dict[str, str] = {}
    groups: _Groups = {}
    allowed: dict[tuple[str, str, int], tuple[str, ...]] = {}
    for (host, protocol, number), (targets, target_port) in sorted(wanted.items()) if served else ():
        found = tuple(served.get((target, protocol, target_port), "") for target in targets)
        if host or not found or not all(found):
            continue
        groups.setdefault((frontend, protocol, found), {})[number] = target_port
        ports[f"{protocol} . {number}"] = f"{frontend} . {number}"
        allowed[frontend, protocol, number] = found
    chains, frontends = _forwarding(groups)
    return (
        Ruleset(elements={"ports": ports}),
        Ruleset(chains=chains, elements={"frontends": frontends, **_udp_sets(allowed)}),
        allowed,
    )


def _udp_sets(targets: Mapping[tuple[str, str, int], tuple[str, ...]]) -> dict[str, dict[str, str]]:
    """Return the nftables sets of the published UDP ports and of their backends. `targets` is as in `PortPlan`."""
    udp = [(port, backends) for (_, protocol, port), backends in targets.items() if protocol == "udp"]
    return {
        "udp_ports": {str(port): "" for port, _ in udp},
        "udp_backends": {address: "" for _, backends in udp for address in backends},
    }


def _forwarding(groups: _Groups) -> tuple[dict[str, tuple[str, ...]], dict[str, str]]:
    """Return the nftables chains that forward published ports to their backends, and the map elements that send
    each port to its chain.

    Adding a chain gets slower the more chains there are, so many ports with the same backends share one chain.
    """
    chains: dict[str, tuple[str, ...]] = {}
    frontends: dict[str, str] = {}
    for (frontend, protocol, targets), ports in groups.items():
        name = f"p_{frontend}_{protocol}" if is_v4(frontend) else f"p_{protocol}"
        to = f"[{targets[0]}]" if len(targets) == 1 and not is_v4(frontend) else balance(targets)
        rule = f"meta l4proto {protocol} dnat to {to}"
        if len(ports) <= _MAX_DEDICATED_CHAINS:
            chains |= {f"{name}_{number}": (f"{rule}:{target}",) for number, target in ports.items()}
            frontends |= {f"{frontend} . {protocol} . {number}": f"goto {name}_{number}" for number in ports}
            continue
        if any(number != target for number, target in ports.items()):
            rule += f" : th dport map {{ {', '.join(f'{number} : {target}' for number, target in ports.items())} }}"
        chains[chain := f"{name}_{min(ports)}"] = (rule,)
        frontends |= {f"{frontend} . {protocol} . {number}": f"goto {chain}" for number in ports}
    return chains, frontends


def _serves(host_ip: str) -> bool:
    """Return whether a port can be published on this address. A stored spec may have any text there."""
    return not host_ip or is_ip(host_ip)


def port_key(port: PortConfig) -> tuple[str, str, int]:
    return (bound_host(port.host_ip), port.protocol, port.published_port)


def bound_host(host_ip: str) -> str:
    """Return the address to bind, or "" for all addresses."""
    return "" if host_ip in ("", "0.0.0.0", "::") else host_ip


def published_address(task: Task, tables: Mapping[str, NetworkTable], local_address: str) -> str:
    """Return the IPv4 address of the task to which its host-mode ports are forwarded.

    Raises Invalid if the task has no such address, as when all of its networks are `internal`.
    """
    if not task.networks and local_address:
        return local_address
    inbound = default_route(task, tables, published=True)
    if inbound is not None and (task_addresses := v4_addresses(task.networks[inbound].addresses)):
        return task_addresses[0]
    raise Invalid(
        f"task {task.id}: a port in host mode needs a network that is not internal; "
        "add one to the service, or publish the port in ingress mode"
    )
