"""Reserves published ports on the host by keeping them bound, and tracks those that other programs already use."""

import errno
import logging
import socket
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cache

from node_agent.interfaces import PortInUse
from node_agent.network import port_owners
from node_agent.network.attached_tasks import AttachedTask
from node_agent.network.plan.addresses import is_v4
from node_agent.network.plan.published_ports import bound_host, port_key
from node_agent.network.relay import open_listener
from pyswarm.errors import Conflict, Invalid
from pyswarm.host.limits import is_scarce
from pyswarm.identity.mentions import mention, mention_stack
from pyswarm.objects import IngressPort, Reference, Task
from pyswarm.plumbing import hostport
from pyswarm.specs import PortConfig
from pyswarm.status.phrases import phrase, refer

_log = logging.getLogger(__name__)

_SOCKET_KINDS = {
    "tcp": (socket.SOCK_STREAM, 0),
    "udp": (socket.SOCK_DGRAM, 0),
    "sctp": (socket.SOCK_STREAM, 132),
}
_HINT = "choose another port, publish it in ingress mode, or limit the service to one task per node"


class PortClaims:
    def __init__(self) -> None:
        self._held: dict[tuple[str, str, int], socket.socket | None] = {}
        """The sockets bound to published ports, by address, protocol and port. None for a port that was found free, but
        is not kept bound because the process would run out of file descriptors, or because the relay binds it."""
        self.complete = True
        """Whether the last `hold` got every port, so that repeating it would change nothing."""
        self._not_held: set[tuple[str, str, int]] = set()
        """The ports that could not be bound, kept so that the warning is logged once."""
        self._taken: frozenset[tuple[str, str, int]] = frozenset()
        """The ports that could not be reserved, because another program listens on them."""

    @property
    def any_taken(self) -> bool:
        """Whether another program on this node listens on a published port."""
        return bool(self._taken)

    def taken(self, port: PortConfig) -> bool:
        return bool(self._taken) and port_key(port) in self._taken

    def reserve(
        self,
        task_id: str,
        wanted: Sequence[PortConfig],
        attached: Mapping[str, AttachedTask],
        ingress: Sequence[IngressPort],
        tasks: Mapping[str, Task],
    ) -> tuple[PortConfig, ...]:
        """Reserve a task's published ports on the host by binding them. If one cannot be bound, none stays reserved.

        Returns the ports with their actual numbers. The kernel chooses the number for a port that specifies none.
        """
        bound: list[PortConfig] = []
        holders = _holders(task_id, attached, ingress, tasks)
        try:
            for port in wanted:
                competitors = (
                    holders.get((port.protocol, port.published_port), ()) if port.published_port else ()
                )
                if holder := next((name for other, name in competitors if _overlap(port, other)), ""):
                    raise Conflict(
                        phrase("port {} of this node is in use by {}; {}", _text(port), holder, _HINT)
                    )
                try:
                    item = _bind(port)
                except OSError as exc:
                    if exc.errno == errno.EADDRINUSE and port_owners.sockets(port):
                        raise port_in_use(port) from exc
                    raise Conflict(
                        f"port {_text(port)} cannot be opened on this node: {exc.strerror}; {_HINT}"
                    ) from exc
                # The kernel chose the port, and could choose it again once it is free.
                chosen = not port.published_port
                port = replace(port, published_port=item.getsockname()[1]) if chosen else port
                self._held[port_key(port)] = item if chosen else _keep_or_close(item)
                bound.append(port)
        except BaseException:
            for port in bound:
                self._free(port_key(port))
            raise
        return tuple(bound)

    def hold(self, wanted: Iterable[PortConfig]) -> None:
        """Keep a socket bound to every published port, so that no other program can bind the port. Such a program
        would never receive any traffic, because the nftables rules forward it to the tasks.
        """
        keys = {port_key(port): port for port in wanted}
        on_all_addresses = {key[1:] for key in self._held if not key[0]}
        self.release(frozenset(keys))
        self._not_held &= keys.keys()
        taken: set[tuple[str, str, int]] = set()
        held_ports, listeners = {key[1:] for key in self._held}, cache(port_owners.listeners)
        self.complete = True
        for key, port in sorted(keys.items()):
            if key in self._held or ("", *key[1:]) in self._held or (not key[0] and key[1:] in held_ports):
                continue
            if not is_v4(key[0]) and key[1:] in on_all_addresses:
                self._held[key] = (
                    None  # the relay still listens on `::`, and would be taken for another program
                )
                continue
            try:
                self._held[key] = _keep_or_close(_bind(port))
                held_ports.add(key[1:])
                self._not_held.discard(key)
            except (OSError, Invalid) as exc:
                self._warn_not_held(key, port, exc)
                self.complete = False
                if isinstance(exc, OSError) and exc.errno == errno.EADDRINUSE and key[2] in listeners(key[1]):
                    taken.add(key)
        self._taken = frozenset(taken)
        self._leave_ipv6_to_relay()

    def _leave_ipv6_to_relay(self) -> None:
        """Close the sockets on IPv6 addresses, so that the relay can listen there."""
        for key, item in self._held.items():
            if item is not None and item.family == socket.AF_INET6:
                item.close()
                self._held[key] = None

    def _warn_not_held(self, key: tuple[str, str, int], port: PortConfig, exc: OSError | Invalid) -> None:
        """Log a warning, once per port, that a published port cannot be reserved on this node.

        Nothing is logged if the port is published on an IP address that this node does not have, since it may be
        another node's.
        """
        foreign_address = isinstance(exc, OSError) and exc.errno == errno.EADDRNOTAVAIL
        if key not in self._not_held and not foreign_address:
            self._not_held.add(key)
            _log.warning("published port %s cannot be reserved on this node: %s", _text(port), exc)

    def release(self, keep: frozenset[tuple[str, str, int]] = frozenset()) -> None:
        for key in self._held.keys() - keep:
            self._free(key)

    def _free(self, key: tuple[str, str, int]) -> None:
        if (item := self._held.pop(key)) is not None:
            item.close()


def _keep_or_close(item: socket.socket) -> socket.socket | None:
    """Return the socket, or close it if descriptors are running short."""
    if not is_scarce(item.fileno()):
        return item
    item.close()
    return None


def _holders(
    task_id: str,
    attached: Mapping[str, AttachedTask],
    ingress: Sequence[IngressPort],
    tasks: Mapping[str, Task],
) -> Mapping[tuple[str, int], Sequence[tuple[PortConfig, str]]]:
    """Return the ports that are already published by other tasks or by the routing mesh, keyed by (protocol, port
    number).

    Each port comes with a description of the task or service that publishes it.
    """
    named: list[tuple[Sequence[PortConfig], str]] = []
    for other_id, other in sorted(attached.items()):
        if other_id != task_id:
            task = tasks.get(other_id)
            name = (
                mention(task, f"{other_id} of service {task.service_name}")
                if task
                else mention_stack("", other_id)
            )
            named.append((other.ports, phrase("task {}", name)))
    for entry in ingress:
        service = refer(entry.service_id, [Reference(kind="service", id=entry.service_id)])
        holder = phrase("service {}, which publishes it in ingress mode", service)
        named.append(((entry.port, *entry.more_ports), holder))
    found: dict[tuple[str, int], list[tuple[PortConfig, str]]] = {}
    for ports, holder in named:
        for port in ports:
            found.setdefault((port.protocol, port.published_port), []).append((port, holder))
    return found


def _bind(port: PortConfig) -> socket.socket:
    """Bind a socket to the port on the host, which checks that it is free and reserves it."""
    if not is_v4(bound_host(port.host_ip)):
        if port.protocol == "sctp":
            raise Invalid(f"port {_text(port)}: SCTP can be published only on the node's IPv4 addresses")
        return open_listener(port_key(port))
    kind, protocol = _SOCKET_KINDS[port.protocol]
    item = socket.socket(socket.AF_INET, kind | socket.SOCK_CLOEXEC, protocol)
    try:
        item.bind((bound_host(port.host_ip), port.published_port))
    except BaseException:
        item.close()
        raise
    return item


def port_in_use(port: PortConfig) -> PortInUse:
    """Return the error that names the program that listens on the port."""
    listener = port_owners.find_listener(port)
    return PortInUse(f"port {_text(port)} of this node is in use by {listener}", listener.program)


def _overlap(one: PortConfig, other: PortConfig) -> bool:
    """Return whether two ports conflict on one node: the same protocol and port, with overlapping addresses."""
    hosts = {bound_host(one.host_ip), bound_host(other.host_ip)}
    return port_key(one)[1:] == port_key(other)[1:] and (len(hosts) == 1 or "" in hosts)


def _text(port: PortConfig) -> str:
    address = hostport.join(port.host_ip, port.published_port) if port.host_ip else port.published_port
    return f"{address}/{port.protocol}"
