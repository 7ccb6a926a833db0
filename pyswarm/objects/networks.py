"""Networks, and the network tables and ingress ports that are sent to agents."""

from collections.abc import Iterable
from dataclasses import field
from typing import Literal

from pyswarm.objects.meta import Meta
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import NetworkSpec, PortConfig


@dataclass(frozen=True, slots=True, kw_only=True)
class AllocatedPool(Message):
    """The allocated subnet of one address family of a network."""

    subnet: str
    gateway: str
    """Address of the bridge on every node (anycast), without prefix length; "" for internal networks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Network(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: NetworkSpec = field(default_factory=NetworkSpec)
    pools: tuple[AllocatedPool, ...] = ()
    """The network's allocated subnets, one per address family. Empty until they are allocated."""
    vni: int = 0
    """VXLAN network identifier, 4096 and up; 0 until allocated."""
    pending_delete: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Member(Message):
    """One task's address on a network, as every agent on that network must know it."""

    task_id: str
    service_id: str
    node_id: str
    node_addr: str
    """The VXLAN endpoint address of the task's node."""
    address: str
    """The task's IP address, without prefix length."""
    mac_address: str
    healthy: bool
    """Whether the task is RUNNING, healthy and not shutting down. Only then does it get load-balanced connections."""
    names: tuple[str, ...] = ()
    """Names that resolve only to this address: the task's name and its hostname."""
    address6: str = ""
    """On a dual-stack network, the IPv6 address of the same interface."""
    starting: bool = False
    """Whether the task has started but is not healthy yet. It gets no load-balanced connections, but its own DNS names
    resolve."""
    lost: bool = False
    """Whether the task's node is down, in which case connections to the task are reset."""
    stack: str = ""
    """The task's stack or, for a standalone container, its Compose project. If several stacks on the network use the
    same DNS name, lookups from this stack prefer this task's names (the field `names`) to those of other stacks.
    `ServiceEntry.stack` does the same for a service's DNS names."""
    fallback: bool = False
    """Whether the task, which is starting, gets its service's connections while the service has no healthy task."""
    awaits_ports: bool = False
    """Whether the task lacks only its ports. Its service's tasks find it, since it may need them to open those."""
    closed_group: str = ""
    """See `pyswarm.rules.tasks.closure.closed_group`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceEntry(Message):
    """A service on one network: its VIP and the names that resolve to it."""

    service_id: str
    name: str
    mode: Literal["vip", "dnsrr"] = "vip"
    vip: str = ""
    """The service's virtual IP, without prefix length; "" in the endpoint mode dnsrr."""
    names: tuple[str, ...] = ()
    """The service's name and aliases. Each also resolves to all members when prefixed with `tasks.`."""
    vip6: str = ""
    """On a dual-stack network, the IPv6 VIP."""
    stack: str = ""
    """The service's stack, within which its names take precedence over those of other stacks."""
    resolves_to_self: bool = False
    """Whether the service's single replica gets its own address first when it resolves the service's names."""
    replica_addresses: tuple[str, ...] = ()
    """If the names stand for the service's single replica, its stable address in each family: the static address, or
    else the VIP. The names resolve to these addresses, and other tasks see the replica's connections come from them."""
    replica_hostname: str = ""
    """The `hostname` of that replica, which resolves like the service's names."""
    preview_of: str = ""
    """For a preview's service, the stack whose names it must not resolve."""
    resolves_to_tasks: bool = False
    """Whether the names resolve to the tasks' addresses. The VIP still works, for clients that have cached it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TunnelEnd(Message):
    """A node's tunnel endpoint for encrypted networks."""

    node_addr: str
    """The node's VXLAN endpoint address."""
    key: str
    """The node's WireGuard public key (`NodeDescription.wireguard_key`)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NetworkTable(Message):
    """Everything that a node must know about one network. It is pushed to the nodes that have a task on it."""

    network: Network
    members: tuple[Member, ...] = ()
    services: tuple[ServiceEntry, ...] = ()
    node_addrs: tuple[str, ...] = ()
    """For the ingress network only: the VXLAN endpoints of all nodes. The node that gets this table needs them all,
    because any node may forward a connection on a published port to one of its tasks."""
    tunnel_ends: tuple[TunnelEnd, ...] = ()
    """Encrypted networks only: the tunnel endpoints of its nodes that have WireGuard, sorted by address."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NetworkChange(Message):
    """An incremental update of a `NetworkTable`, which lists a network's tasks (members) and services.

    The leader sends it to a node, with the changes since the last message to that node. Members are identified by task
    id, and services by service id. The table's `Network` object is never changed this way."""

    network_id: str
    members: tuple[Member, ...] = ()
    """New and changed members."""
    removed_members: tuple[str, ...] = ()
    services: tuple[ServiceEntry, ...] = ()
    removed_services: tuple[str, ...] = ()
    node_addrs: tuple[str, ...] | None = None
    """The complete list of nodes' VXLAN endpoints, or None if it is unchanged."""
    tunnel_ends: tuple[TunnelEnd, ...] | None = None
    """The complete list of WireGuard tunnel endpoints, or None if it is unchanged."""


@dataclass(frozen=True, slots=True, kw_only=True)
class IngressTarget(Message):
    address: str
    """Address of a task on the ingress network."""
    node_addr: str
    mac_address: str = ""
    node_id: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class IngressPort(Message):
    """A port published in ingress mode, and the healthy tasks behind it."""

    service_id: str
    port: PortConfig
    targets: tuple[IngressTarget, ...] = ()
    more_ports: tuple[PortConfig, ...] = ()
    """Further published ports of the service that lead to the same tasks as the field `port`. A service with many ports
    thus needs only one `IngressPort`, and its tasks are not listed again for every port."""


def single_ports(table: Iterable[IngressPort]) -> tuple[IngressPort, ...]:
    """Return a table of ingress ports with one entry per port."""
    return tuple(
        IngressPort(service_id=entry.service_id, port=port, targets=entry.targets)
        if entry.more_ports
        else entry
        for entry in table
        for port in (entry.port, *entry.more_ports)
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class IngressChange(Message):
    """The new complete list of one service's ingress ports; empty if it no longer has any."""

    service_id: str
    ports: tuple[IngressPort, ...] = ()


def ingress_order(port: IngressPort) -> tuple[str, int, str]:
    """Return the sort key for the table of ingress ports."""
    return (port.port.protocol, port.port.published_port, port.service_id)
