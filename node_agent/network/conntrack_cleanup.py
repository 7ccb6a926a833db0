"""Connections that the kernel goes on leading to where nobody answers: found and forgotten after a change.

Connection tracking keeps to the server that a connection began with. A client of UDP would talk to nobody for as long
as it talks; one of TCP too, and so would each new connection from a port that an old one had. What is forgotten is led
anew with its next packet. A TCP connection that was open is reset.
"""

from __future__ import annotations

import socket
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from node_agent.network.conntrack import Connection, Conntrack
from node_agent.network.netlink import family_of
from node_agent.network.plan.overlay import NOTHING, NetworkPlan
from node_agent.network.plan.published_ports import PortPlan
from node_agent.network.resets import Prompter

_UDP = (socket.IPPROTO_UDP,)
_CONNECTED = (socket.IPPROTO_TCP, 132)
"""TCP and SCTP."""
_ONE_BY_ONE = 4
"""Up to so many IPv4 addresses the kernel is asked for the connections of each, a walk through its table every time;
else for all, which costs more the more there are."""


class Memory:
    """What one namespace remembers of connections, and a way to their clients."""

    def __init__(self) -> None:
        self.table = Conntrack()
        self.prompter = Prompter()

    def close(self) -> None:
        self.table.close()
        self.prompter.close()


@dataclass(frozen=True, slots=True)
class Known:
    """What decides where connections lead."""

    networks: Mapping[str, NetworkPlan] = field(default_factory=dict[str, NetworkPlan])
    ports: PortPlan = field(default_factory=PortPlan)


def changed_networks(old: Known, new: Known) -> Iterator[tuple[NetworkPlan, NetworkPlan]]:
    """Before and after, of each network that was planned anew, by id; NOTHING where it is not there."""
    for network_id in sorted({*old.networks, *new.networks}):
        before, after = old.networks.get(network_id, NOTHING), new.networks.get(network_id, NOTHING)
        if before is not after:
            yield before, after


class Leftovers:
    """What to look for since the last look."""

    def __init__(self) -> None:
        self._targets: dict[tuple[str, int], frozenset[str]] = {}
        """Of UDP: (address, port, or 0 for every port) -> who may answer."""
        self._ports: set[int] = set()
        """UDP ports of the host that lead elsewhere."""
        self._gone: set[str] = set()
        """Addresses that nobody answers at any more."""

    def __bool__(self) -> bool:
        return bool(self._targets or self._ports or self._gone)

    def note(self, old: Known, new: Known) -> None:
        """Remember what a change leaves behind. Of UDP every target that is none any more: its clients cannot tell.
        Of TCP those alone that are gone, for a task that is being stopped ends its connections itself."""
        self._targets.update(_changed_targets(old, new))
        before, after = _host_ports(old.ports), _host_ports(new.ports)
        self._ports.update(
            port for port in before.keys() | after.keys() if before.get(port) != after.get(port)
        )
        for was, now in changed_networks(old, new):
            self._gone |= was.reachable
            self._gone -= now.reachable

    def forget(self, fabric: Memory, host: Memory) -> None:
        """Have the kernel forget all of it. Costs a walk through its whole table (9 ms for 262,144 buckets), so
        callers let some changes come together."""
        targets, self._targets = self._targets, {}
        ports, self._ports = self._ports, set()
        gone, self._gone = sorted(self._gone), set()
        for family in sorted({family_of(key[0]) for key in targets}):
            found = fabric.table.connections(_UDP, family)
            fabric.table.delete([c for c in found if _is_stale(targets, c)])
        if ports:
            found = host.table.connections(_UDP)
            host.table.delete([c for c in found if c.destination_port in ports])
        self._forget_gone(gone, fabric, host)

    def _forget_gone(self, gone: Iterable[str], fabric: Memory, host: Memory) -> None:
        for family in (socket.AF_INET, socket.AF_INET6):
            addresses = {address for address in gone if family_of(address) == family}
            found = _answered_by(fabric.table, family, addresses) if addresses else []
            fabric.table.delete(found)
            for connection in found:
                if connection.open:
                    _reset(connection, fabric, host)


def _answered_by(table: Conntrack, family: int, addresses: Collection[str]) -> list[Connection]:
    if family == socket.AF_INET and len(addresses) <= _ONE_BY_ONE:
        return [c for address in addresses for c in table.connections(_CONNECTED, family, address)]
    return [c for c in table.connections(_CONNECTED, family) if c.answers_from in addresses]


def _reset(connection: Connection, fabric: Memory, host: Memory) -> None:
    """Where the client is outside, the host knows it by the address that it asked for."""
    outer = host.table.behind(connection)
    item, memory = (outer, host) if outer is not None else (connection, fabric)
    memory.prompter.prompt((item.source, item.source_port), (item.destination, item.destination_port))


def _changed_targets(old: Known, new: Known) -> dict[tuple[str, int], frozenset[str]]:
    found: dict[tuple[str, int], frozenset[str]] = {}
    for before, after in changed_networks(old, new):
        was, now = before.targets, after.targets
        for vip in sorted({*was, *now}):
            if was.get(vip) != now.get(vip):
                found[vip, 0] = frozenset(now.get(vip, ()))
    if old.ports is not new.ports:
        for key in sorted({*old.ports.targets, *new.ports.targets}):
            if key[1] == "udp" and old.ports.targets.get(key) != new.ports.targets.get(key):
                found[key[0], key[2]] = frozenset(new.ports.targets.get(key, ()))
    return found


def _is_stale(targets: Mapping[tuple[str, int], frozenset[str]], connection: Connection) -> bool:
    """Whether it goes to one of the changed addresses and is answered by none of those that may."""
    for key in ((connection.destination, connection.destination_port), (connection.destination, 0)):
        if key in targets:
            return connection.answers_from not in targets[key]
    return False


def _host_ports(ports: PortPlan) -> dict[int, str]:
    """UDP ports that are published on the host, and all that they lead to."""
    found: dict[int, str] = {}
    for name in ("bound", "ports"):
        for key, value in sorted(ports.host.elements.get(name, {}).items()):
            words = key.split(" . ")
            if words[-2] == "udp":
                found[int(words[-1])] = found.get(int(words[-1]), "") + f"{key}:{value};"
    return found
