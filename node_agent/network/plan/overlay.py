"""Plans one network, usually an overlay network, on this node: its bridge, remote MAC addresses, and the
load balancer rules for each service's virtual IP (VIP)."""

import ipaddress
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from node_agent.network.plan.addresses import (
    LOCAL_SUBNET,
    Node,
    bridge_name,
    by_address,
    is_v4,
    member_mac,
    node_key,
    node_mac,
    outbound6,
    short_hash,
    task_mac,
)
from node_agent.network.plan.balancing import prefer_reachable
from node_agent.network.plan.data_path import (
    MIN_IPV6_MTU,
    VXLAN6_OVERHEAD,
    VXLAN_OVERHEAD,
    wireguard_overhead,
)
from node_agent.network.plan.rules import Ruleset, balance, gateways_to_host
from pyswarm.errors import Invalid
from pyswarm.objects import IngressPort, Member, Network, NetworkTable, ServiceEntry
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.networks.lan_networks import Lan, lan_of

LOCAL_BRIDGE = "local"
LOCAL_INDEX = 1 << 28
MTU_OPTION = "com.docker.network.driver.mtu"


@dataclass(frozen=True, slots=True, kw_only=True)
class Peer:
    """The routing information for sending replies back through another node of the routing mesh.

    A client may connect to a published port on that node and be forwarded to a task on this one. The replies must
    return the same way.
    """

    mark: int
    """The conntrack mark that is set on connections that arrive from this peer node. It is also the number of the
    routing table that sends their replies back to that node.
    """
    gateway: str
    """A placeholder address for the node in the routing table. It is also that node's `proxy_source`."""
    mac: str


@dataclass(frozen=True, slots=True, kw_only=True)
class NetworkPlan:
    """The desired state of one network on this node."""

    network_id: str
    bridge: str
    index: int
    """The bridge's interface index. We choose it, which saves looking it up."""
    vni: int
    """0 for a node-local network."""
    mac: str
    mtu: int
    ipv6: bool
    outbound6: bool = False
    """Whether tasks get node-local IPv6 addresses, only for outbound connections."""
    addresses: frozenset[str] = frozenset()
    """CIDRs on the bridge: gateways, and VIPs as /32 and /128."""
    routes: frozenset[str] = frozenset()
    """Subnets without a gateway on the bridge, which still need a route through it."""
    neighbours: frozenset[tuple[str, str]] = frozenset()
    """The (IP address, MAC) of every task on the network."""
    forwards: frozenset[tuple[str, str]] = frozenset()
    """The (MAC, node key) of the network's tasks on other nodes."""
    peers: frozenset[Peer] = frozenset()
    rules: Ruleset = field(default_factory=Ruleset)
    rules6: Ruleset = field(default_factory=Ruleset)
    """The IPv6 rules, which are in a separate table."""
    targets: Mapping[str, tuple[str, ...]] = field(default_factory=dict[str, tuple[str, ...]])
    """Maps each VIP to its valid backends. Connections to other backends are stale."""
    sources: Mapping[str, str] = field(default_factory=dict[str, str])
    """Maps a single replica's task address to the address from which this node's tasks see it connect."""
    reachable: frozenset[str] = frozenset()
    """The addresses of the network's tasks, except those on nodes that are down."""
    encrypted: bool = False
    lan: Lan | None = None
    """Set for a macvlan or ipvlan network, for which only the tasks' own links are created."""
    tunnel_ends: Mapping[str, str] = field(default_factory=dict[str, str])
    """Node key -> WireGuard public key, for all nodes on an encrypted network including this one."""

    @property
    def leads_out6(self) -> bool:
        """Whether the network's tasks have outbound IPv6 access, which requires IPv6 forwarding on the host."""
        return bool(self.rules6.elements.get("egress"))


EMPTY_PLAN = NetworkPlan(network_id="", bridge="", index=0, vni=0, mac="", mtu=0, ipv6=False)


def bridge_index(vni: int) -> int:
    return (1 << 26) + vni


def overlay_mtu(network: Network, node: Node) -> int:
    """Return the MTU of an overlay network. Raises Invalid if its MTU driver option is not a valid number.

    In a cluster that encrypts any path, it is the nodes' shared MTU, or the option if that is smaller. Otherwise it is
    the option, or what the node's interface leaves after the headers of VXLAN and, if it is encrypted, of WireGuard.
    """
    option = network.spec.driver.options.get(MTU_OPTION, "")
    if option and not (option.isdecimal() and 68 <= int(option) <= 65535):
        raise Invalid(
            f"network {network.spec.name}: option {MTU_OPTION} is {option!r}; use a number from 68 to 65535"
        )
    if node.shared_mtu and network.vni:
        return min(int(option or node.shared_mtu), node.shared_mtu)
    if option:
        return int(option)
    tunnel = wireguard_overhead(node.local_addr) if network.spec.encrypted else 0
    return node.underlay_mtu - tunnel - (VXLAN_OVERHEAD if is_v4(node.local_addr) else VXLAN6_OVERHEAD)


def unreachable_peers(table: NetworkTable, node: Node) -> Sequence[str]:
    """Return the VXLAN endpoints of the other nodes that are on this encrypted network but do not have WireGuard.
    No traffic is sent to those nodes.
    """
    if not table.network.spec.encrypted:
        return ()
    ends = {end.node_addr for end in table.tunnel_ends}
    return sorted({member.node_addr for member in table.members} - ends - {"", node.addr})


def vips_of(entry: ServiceEntry) -> list[str]:
    return [vip for vip in (entry.vip, entry.vip6) if vip]


_MAX_GONE = 64


def gone_addresses(
    previous: NetworkTable | None, table: NetworkTable, gone: Iterable[str] = ()
) -> tuple[str, ...]:
    """Return the addresses of the tasks that were recently removed from a network.

    `previous` and `table` are the managers' previous and current lists of the network's tasks, and `gone` is this
    function's previous result. The result has the addresses from `gone` and `previous` that are not in `table`.
    """
    now = {member.address for member in by_address(table.members)}
    left = [member.address for member in by_address(previous.members)] if previous is not None else []
    return tuple(address for address in dict.fromkeys((*gone, *left)) if address not in now)[-_MAX_GONE:]


def plan_network(
    table: NetworkTable,
    node: Node,
    ingress: Sequence[IngressPort] = (),
    gone: Iterable[str] = (),
    unreachable: Collection[str] = (),
) -> NetworkPlan:
    """Plan a network's bridge and nftables rules on this node, from `table`, the managers' description
    of the network and its tasks.

    `ingress` lists the routing mesh's ports, and matters only for the ingress network. `gone` are the addresses of
    recently removed tasks. Connections to them are refused, like connections to tasks on nodes that are down.
    VIPs avoid the tasks on `unreachable` nodes.
    """
    network = table.network
    if (lan := lan_of(network.spec.driver)) is not None:
        return replace(EMPTY_PLAN, network_id=network.id, ipv6=network.spec.enable_ipv6, lan=lan)
    name = bridge_name(network)
    index = bridge_index(network.vni) if network.vni else (1 << 29) + int(short_hash(network.id)[:6], 16)
    members = by_address(table.members)
    targets = _vip_targets(table, members, unreachable)
    sources = _sources(table, members)
    closed = network.spec.internal or network.spec.ingress
    egress = {} if closed else {f'"{name}"': ""}
    gateways = () if closed else [p.gateway for p in network.pools if p.gateway and is_v4(p.gateway)]
    refused = [*gone, *(member.address for member in members if member.lost)]
    services = _services(targets, sources, members, refused, node, name, v4=True)
    peers = _peers(table, node, ingress) if network.spec.ingress else frozenset[Peer]()
    plan = NetworkPlan(
        network_id=network.id,
        bridge=name,
        index=index,
        vni=network.vni,
        mac=node_mac(node.addr),
        mtu=overlay_mtu(network, node),
        ipv6=network.spec.enable_ipv6,
        addresses=_bridge_addresses(table),
        routes=frozenset(pool.subnet for pool in network.pools if not pool.gateway and is_v4(pool.subnet)),
        neighbours=_neighbours(table, node, members, ingress),
        forwards=_forwards(table, node, members),
        peers=peers,
        targets=targets,
        sources=sources,
        reachable=frozenset(member.address for member in members if not member.lost),
        encrypted=network.spec.encrypted,
        tunnel_ends={end.node_addr: end.key for end in table.tunnel_ends},
        rules6=_services(targets, sources, members, refused, node, name, v4=False).with_elements(
            egress=egress
        )
        if network.spec.enable_ipv6
        else Ruleset(),
        rules=services.with_elements(
            vips={**services.elements["vips"], **gateways_to_host(name, gateways)},
            egress=egress,
            ingress={f'"{name}"': ""} if network.spec.ingress else {},
            subnets={} if network.spec.ingress else _subnets(network, name),
            peers={f'"{name}" . {peer.mac}': f"{peer.mark:#x}" for peer in sorted_peers(peers)},
            proxies={f"{peer.mark:#x} . {peer.gateway}": "" for peer in sorted_peers(peers)},
        ),
    )
    return _with_outbound6(plan, node)


def _with_outbound6(plan: NetworkPlan, node: Node) -> NetworkPlan:
    """Let the tasks of an IPv4 network call out from a host without IPv4. Service names keep resolving to IPv4 only,
    and other nodes are not affected."""
    egress = plan.rules.elements.get("egress")
    if not node.ipv6_only or plan.ipv6 or not egress or plan.mtu < MIN_IPV6_MTU:
        return plan
    gateways = {outbound6(address) for address in plan.addresses if not address.endswith("/32")}
    return replace(
        plan,
        ipv6=True,
        outbound6=True,
        addresses=plan.addresses | gateways,
        rules6=plan.rules6.with_elements(egress=egress),
    )


def _subnets(network: Network, bridge: str) -> dict[str, str]:
    return {
        f'"{bridge}" . {pool.subnet}': "" for pool in network.pools if pool.gateway and is_v4(pool.subnet)
    }


def sorted_peers(peers: Iterable[Peer]) -> list[Peer]:
    return sorted(peers, key=lambda peer: peer.mark)


def local_plan(node: Node) -> NetworkPlan:
    """Plan the node-local bridge for tasks without networks."""
    gateway = str(LOCAL_SUBNET[1])
    plan = NetworkPlan(
        network_id="",
        bridge=LOCAL_BRIDGE,
        index=LOCAL_INDEX,
        vni=0,
        mac=node_mac(node.addr),
        mtu=node.underlay_mtu,
        ipv6=False,
        addresses=frozenset({f"{gateway}/{LOCAL_SUBNET.prefixlen}"}),
        rules=Ruleset(
            elements={
                "vips": gateways_to_host(LOCAL_BRIDGE, (gateway,)),
                "egress": {f'"{LOCAL_BRIDGE}"': ""},
                "subnets": {f'"{LOCAL_BRIDGE}" . {LOCAL_SUBNET}': ""},
            }
        ),
    )
    return _with_outbound6(plan, node)


def _bridge_addresses(table: NetworkTable) -> frozenset[str]:
    found: set[str] = set()
    for pool in table.network.pools:
        if pool.gateway and (is_v4(pool.gateway) or table.network.spec.enable_ipv6):
            found.add(f"{pool.gateway}/{pool.subnet.partition('/')[2]}")
    for entry in table.services:
        found.update(f"{vip}/{32 if is_v4(vip) else 128}" for vip in vips_of(entry))
    return frozenset(found)


def serving(members: Sequence[Member]) -> list[Member]:
    """Return the members that get their service's connections: the healthy ones or, if it has none, the fallbacks."""
    served = {member.service_id for member in members if member.healthy}
    return [
        member
        for member in members
        if member.healthy or (member.fallback and member.service_id not in served)
    ]


def _vip_targets(
    table: NetworkTable, members: Sequence[Member], unreachable: Collection[str]
) -> dict[str, tuple[str, ...]]:
    backends = group_by(serving(members), lambda member: (member.service_id, is_v4(member.address)))
    return {
        vip: tuple(
            member.address
            for member in prefer_reachable(backends.get((entry.service_id, is_v4(vip)), []), unreachable)
        )
        for entry in sorted(table.services, key=lambda entry: entry.service_id)
        if entry.mode == "vip"
        for vip in vips_of(entry)
    }


def _sources(table: NetworkTable, members: Sequence[Member]) -> dict[str, str]:
    """Map the address of each task of a single replica to the replica's stable address, if the two differ.

    Health does not matter, because a task connects to others while it starts and stops."""
    stable = {
        (entry.service_id, is_v4(address)): address
        for entry in table.services
        for address in entry.replica_addresses
    }
    sources = {m.address: stable.get((m.service_id, is_v4(m.address))) for m in members if not m.lost}
    return {address: source for address, source in sources.items() if source and source != address}


def _services(
    targets: Mapping[str, tuple[str, ...]],
    sources: Mapping[str, str],
    members: Sequence[Member],
    refused: Sequence[str],
    node: Node,
    bridge: str,
    *,
    v4: bool,
) -> Ruleset:
    """Return a network's nftables load-balancing rules and address sets, for IPv4 if `v4` is true, otherwise for IPv6.

    The rules forward each virtual IP (VIP) to its `targets`. One set has the addresses of this node's tasks. Another
    has the `refused` addresses, to which connections are rejected. A VIP without a healthy task gets no rule, so
    connections to it are rejected too. A map has the translated `sources`.
    """
    chains: dict[str, tuple[str, ...]] = {}
    vips: dict[str, str] = {}
    for vip, addresses in targets.items():
        if addresses and is_v4(vip) is v4:
            chain = f"v_{bridge.replace('-', '_')}_{vip.replace(':', '_')}"
            chains[chain] = (f"dnat to {balance(addresses)}",)
            vips[f'"{bridge}" . {vip}'] = f"goto {chain}"
    local = [m.address for m in members if m.node_id == node.id]
    own = {f'"{bridge}" . {address} . {address}': "" for address in local if is_v4(address) is v4}
    lost = {f'"{bridge}" . {address}': "" for address in refused if is_v4(address) is v4}
    same = {f'"{bridge}" . "{bridge}"': ""}
    snat = {f'"{bridge}" . {address}': source for address, source in sources.items() if is_v4(address) is v4}
    return Ruleset(
        chains=chains, elements={"vips": vips, "sources": snat, "own": own, "lost": lost, "same": same}
    )


def _targets(ingress: Sequence[IngressPort]) -> list[tuple[str, str, str]]:
    """Return the distinct (address, node endpoint, MAC) of all ingress targets."""
    found = {
        (target.address, target.node_addr, target.mac_address) for port in ingress for target in port.targets
    }
    return sorted(found)


def _peers(table: NetworkTable, node: Node, ingress: Sequence[IngressPort]) -> frozenset[Peer]:
    addrs = {member.node_addr for member in table.members}
    addrs.update(table.node_addrs)
    addrs.update(addr for _, addr, _ in _targets(ingress))
    addrs -= {"", node.addr}
    return frozenset(
        Peer(
            mark=node_key(addr),
            gateway=str(ipaddress.IPv4Address(node_key(addr))),
            mac=node_mac(addr),
        )
        for addr in addrs
    )


def _neighbours(
    table: NetworkTable, node: Node, members: Sequence[Member], ingress: Sequence[IngressPort]
) -> frozenset[tuple[str, str]]:
    """Return a network's static ARP and NDP entries.

    On the ingress network, the address of a task on another node maps to that node's MAC; on other networks,
    to the task's own MAC.
    """
    found: dict[str, str] = {}
    through_nodes = table.network.spec.ingress
    if through_nodes:
        for address, addr, mac in _targets(ingress):
            found[address] = node_mac(addr) if addr != node.addr else mac or task_mac(address)
    for member in members:
        remote = member.node_addr not in ("", node.addr)
        found[member.address] = node_mac(member.node_addr) if through_nodes and remote else member_mac(member)
    v6 = table.network.spec.enable_ipv6
    return frozenset((ip, mac) for ip, mac in found.items() if v6 or is_v4(ip))


def _forwards(table: NetworkTable, node: Node, members: Sequence[Member]) -> frozenset[tuple[str, str]]:
    if not table.network.vni:
        return frozenset()
    remote = [member for member in members if member.node_addr not in ("", node.addr)]
    if not table.network.spec.ingress:
        return frozenset((member_mac(member), member.node_addr) for member in remote)
    addrs = {member.node_addr for member in remote} | set(table.node_addrs)
    by_mac = {node_mac(addr): addr for addr in addrs if addr and addr != node.addr}
    return frozenset(by_mac.items())
