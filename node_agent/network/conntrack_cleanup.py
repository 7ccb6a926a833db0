"""Deletes the connection tracking entries that still point to a removed backend after a change.

Connection tracking pins a connection to the server that it started with. Without cleanup, a UDP or TCP client would
keep sending to the removed server, and so would a new connection that reuses the source port. After an entry is
deleted, its next packet is routed again. Open TCP connections are reset."""

import socket
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from node_agent.network.conntrack import Connection, Conntrack
from node_agent.network.plan.data_path import NO_PEER_TABLE, DataPath
from node_agent.network.plan.overlay import EMPTY_PLAN, NetworkPlan
from node_agent.network.plan.published_ports import PortPlan
from node_agent.network.resets import ResetSender
from pyswarm.host.addresses import family_of

_UDP = (socket.IPPROTO_UDP,)
_CONNECTION_ORIENTED = (socket.IPPROTO_TCP, 132)
"""The IP protocol numbers of the connection-oriented protocols, TCP and SCTP."""
_MAX_SINGLE_QUERIES = 4
"""For up to this many IPv4 addresses, the kernel is queried once per address, and scans its conntrack table
each time. For more addresses, all connections are fetched, at a cost that grows with their number.
"""


class TrackedConnections:
    """One network namespace's conntrack table, together with raw sockets for sending TCP resets in that namespace."""

    def __init__(self) -> None:
        self.table = Conntrack()
        self.reset_sender = ResetSender()

    def close(self) -> None:
        self.table.close()
        self.reset_sender.close()


@dataclass(frozen=True, slots=True)
class Plans:
    """The desired configuration of this node's networks and published ports. It determines where connections are
    routed."""

    networks: Mapping[str, NetworkPlan] = field(default_factory=dict[str, NetworkPlan])
    ports: PortPlan = field(default_factory=PortPlan)
    data_path: DataPath = NO_PEER_TABLE


def changed_networks(old: Plans, new: Plans) -> Iterator[tuple[NetworkPlan, NetworkPlan]]:
    """Yield the old and new plan of each changed network, in order of id. EMPTY_PLAN stands for a missing plan."""
    for network_id in sorted({*old.networks, *new.networks}):
        before, after = old.networks.get(network_id, EMPTY_PLAN), new.networks.get(network_id, EMPTY_PLAN)
        if before is not after:
            yield before, after


class StaleConnections:
    """Collects the conntrack entries that have become stale since the last cleanup, and deletes them."""

    def __init__(self) -> None:
        self._targets: dict[tuple[str, int], frozenset[str]] = {}
        """Maps a UDP destination, as (address, port or 0 for any port), to the backends that are still valid for it."""
        self._removed_backends: set[tuple[str, int]] = set()
        """The backends that were removed from a published UDP port, as (address, published port)."""
        self._sources: set[str] = set()
        """The task addresses that are no longer translated to a VIP. Packets to the VIP would count as replies to
        their UDP flows, and never reach the replica's next task."""
        self._ports: set[int] = set()
        """The host's UDP ports whose destination has changed."""
        self._gone: set[str] = set()
        """The addresses of tasks that are gone."""

    def __bool__(self) -> bool:
        return bool(self._targets or self._sources or self._ports or self._gone)

    def note(self, old: Plans, new: Plans) -> None:
        """Record which connections become stale when the network plans change from `old` to `new`.

        A UDP connection is stale as soon as its backend is taken out of load balancing, because the client cannot
        notice that. A TCP connection is stale only once its task is gone, because a stopping task closes its
        connections itself.
        """
        self._targets.update(_changed_targets(old, new))
        self._removed_backends.update(_removed_udp_backends(old.ports, new.ports))
        before, after = _host_ports(old.ports), _host_ports(new.ports)
        self._ports.update(
            port for port in before.keys() | after.keys() if before.get(port) != after.get(port)
        )
        for was, now in changed_networks(old, new):
            self._sources.update(address for address, _ in was.sources.items() - now.sources.items())
            self._gone |= was.reachable
            self._gone -= now.reachable

    def flush(self, fabric: TrackedConnections, host: TrackedConnections) -> None:
        """Delete the conntrack entries that `note` has recorded as stale, in the overlay namespace (`fabric`) and on
        the host.

        This scans the kernel's whole conntrack table (9 ms for 262,144 buckets), so callers flush once for several
        network changes.
        """
        targets, self._targets = self._targets, {}
        removed, self._removed_backends = self._removed_backends, set()
        sources, self._sources = self._sources, set()
        ports, self._ports = self._ports, set()
        gone, self._gone = sorted(self._gone), set()
        for family in sorted({*(family_of(key[0]) for key in targets), *map(family_of, sources)}):
            found = fabric.table.connections(_UDP, family)
            outbound = [c for c in found if (c.source, c.source_port) in removed]
            fabric.table.delete([c for c in found if _is_stale(targets, c) or c.source in sources] + outbound)
            if outbound:
                _delete_on_host(host.table, family, outbound)
        for family in (socket.AF_INET, socket.AF_INET6) if ports else ():
            found = host.table.connections(_UDP, family)
            host.table.delete([c for c in found if c.destination_port in ports])
        self._flush_gone(gone, fabric, host)

    def _flush_gone(self, gone: Iterable[str], fabric: TrackedConnections, host: TrackedConnections) -> None:
        for family in (socket.AF_INET, socket.AF_INET6):
            addresses = {address for address in gone if family_of(address) == family}
            found = _answered_by(fabric.table, family, addresses) if addresses else []
            fabric.table.delete(found)
            for connection in found:
                if connection.open:
                    _reset(connection, fabric, host)


def delete_untranslated(host: Conntrack, ports: PortPlan, sources: Collection[str]) -> None:
    """Delete the UDP flows to `ports` or from `sources` that may have begun while the host had no NAT rules."""
    published = _host_ports(ports)
    for family in (socket.AF_INET, socket.AF_INET6):
        flows = [c for c in host.connections(_UDP, family) if c.answers_from == c.destination]
        host.delete([c for c in flows if c.destination_port in published or c.source in sources])


def _delete_on_host(table: Conntrack, family: int, outbound: Iterable[Connection]) -> None:
    """Delete the host's entries for these outbound UDP flows, whose source address differs there."""
    flows = {(c.source_port, c.destination, c.destination_port) for c in outbound}
    found = table.connections(_UDP, family)
    table.delete([c for c in found if (c.source_port, c.destination, c.destination_port) in flows])


def _answered_by(table: Conntrack, family: int, addresses: Collection[str]) -> list[Connection]:
    if family == socket.AF_INET and len(addresses) <= _MAX_SINGLE_QUERIES:
        return [c for address in addresses for c in table.connections(_CONNECTION_ORIENTED, family, address)]
    return [c for c in table.connections(_CONNECTION_ORIENTED, family) if c.answers_from in addresses]


def _reset(connection: Connection, fabric: TrackedConnections, host: TrackedConnections) -> None:
    """Reset a TCP connection whose server is gone.

    If the client is outside the overlay networks, the reset is sent from the host's network namespace, and its source
    is the address that the client originally connected to.
    """
    outer = host.table.behind(connection)
    item, memory = (outer, host) if outer is not None else (connection, fabric)
    memory.reset_sender.send((item.source, item.source_port), (item.destination, item.destination_port))


def _changed_targets(old: Plans, new: Plans) -> dict[tuple[str, int], frozenset[str]]:
    found: dict[tuple[str, int], frozenset[str]] = {}
    for before, after in changed_networks(old, new):
        was, now = before.targets, after.targets
        for vip in sorted({*was, *now}):
            # A VIP without backends, such as a new service's, has no flows to move.
            if was.get(vip, ()) != now.get(vip, ()):
                found[vip, 0] = frozenset(now.get(vip, ()))
    if old.ports is not new.ports:
        for key in sorted({*old.ports.targets, *new.ports.targets}):
            if key[1] == "udp" and old.ports.targets.get(key) != new.ports.targets.get(key):
                found[key[0], key[2]] = frozenset(new.ports.targets.get(key, ()))
    return found


def _removed_udp_backends(old: PortPlan, new: PortPlan) -> Iterator[tuple[str, int]]:
    """Yield (address, published port) for each backend that no longer serves a published UDP port.

    An outbound flow from that address and port is stale: the peer's packets to the published port count as its
    replies, and would keep reaching the removed backend.
    """
    if old is new:
        return
    for key, backends in old.targets.items():
        _, protocol, port = key
        if protocol == "udp" and backends != (remaining := new.targets.get(key, ())):
            yield from ((address, port) for address in set(backends).difference(remaining))


def _is_stale(targets: Mapping[tuple[str, int], frozenset[str]], connection: Connection) -> bool:
    """Return whether the connection is still forwarded to a backend that is no longer valid.

    `targets` maps a destination, as (address, port or 0 for any port), to its valid backends. A connection to any
    other destination is not stale.
    """
    for key in ((connection.destination, connection.destination_port), (connection.destination, 0)):
        if key in targets:
            return connection.answers_from not in targets[key]
    return False


def _host_ports(ports: PortPlan) -> dict[int, str]:
    """Map each UDP port that is published on the host to a string that describes where its packets are forwarded."""
    found: dict[int, str] = {}
    for rules, name in ((ports.host, "bound"), (ports.host, "ports"), (ports.host6, "ports")):
        for key, value in sorted(rules.elements.get(name, {}).items()):
            fields = key.split(" . ")
            if fields[-2] == "udp":
                found[int(fields[-1])] = found.get(int(fields[-1]), "") + f"{key}:{value};"
    return found
