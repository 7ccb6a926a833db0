"""Applies the tunnel's plan to the kernel, and runs the rounds of probes."""

import contextlib
import json
import socket
import threading
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path

from node_agent.network import link_messages, namespaces, netlink, route_messages
from node_agent.network.tunnel import fragments, settings
from node_agent.network.tunnel.device import Device, check_port, enlarge_buffers, missing_program
from node_agent.network.tunnel.echo import EchoSocket
from node_agent.network.tunnel.keys import Keys, public_key
from node_agent.network.tunnel.path_mtu import PathMtu
from node_agent.network.tunnel.paths import Choice
from node_agent.network.tunnel.peer import Peer, failure_reason
from node_agent.network.tunnel.plan import DIRECT, TunnelNode, TunnelPlan, host_subnet
from pyswarm.errors import PyswarmError
from pyswarm.host import durable, json_records
from pyswarm.host.addresses import family_of
from pyswarm.objects import PeerPath, Reason

_REFRESH_ROUNDS = 20
"""Rounds between readings of the endpoints of peers that answer."""


@dataclass(frozen=True, slots=True)
class _SavedPath:
    """What the next agent needs in order to leave a path as it is."""

    via: int = DIRECT
    mtu: int = 0
    destination: str = ""
    unreachable: bool = False


class Tunnel:
    """One agent's tunnel. Its namespace is created on first use, and its device with the first peer.

    Methods block, and must be called in the host's namespace. Attributes may be read at any time.
    """

    def __init__(self, directory: Path, *, port: int) -> None:
        """`port` is the UDP port of every node's WireGuard."""
        self.keys = Keys(directory / "wireguard.key")
        self.destinations: Mapping[str, str] = {}
        """Where to send each peer's VXLAN packets, by the peer's `addr`."""
        self.paths: tuple[PeerPath, ...] = ()
        self.unreachable: frozenset[str] = frozenset()
        """The `addr` of each peer whose path is down, or has never worked."""
        self._path = directory / "tunnel"
        self._record = directory / "tunnel-paths.json"
        self._port = port
        self._device = Device(self._path)
        self._lock = threading.RLock()
        self._inner: netlink.Socket | None = None
        self._echo: EchoSocket | None = None
        self._link: netlink.Link | None = None
        self._plan: TunnelPlan | None = None
        self._failure: Reason | None = None
        self._peers: dict[str, Peer] = {}
        self._saved: Mapping[str, _SavedPath] = {}
        self._routable: dict[TunnelNode, Sequence[str]] = {}
        self._round = 0

    def use_port(self, port: int) -> None:
        """Change WireGuard's UDP port. The change takes effect at the next call of `connect`."""
        self._port = port

    def offered_key(self, renew_before: float = 0.0) -> str:
        """Return the public key to report to the managers, or "" if WireGuard is not installed.

        A new key is generated first if the current one was created before the Unix time `renew_before`, unless
        that would cut off a peer.
        """
        if missing_program():
            return ""
        with self._lock:
            if not any(peer.needs_current_key for peer in self._peers.values()):
                self.keys.renew(renew_before)
            return self.keys.offered()

    @property
    def route(self) -> netlink.Socket:
        """A netlink socket in the tunnel namespace. Links created through it send their packets through the tunnel."""
        with self._lock:
            if self._inner is None:
                enter = namespaces.run_in if namespaces.is_mounted(self._path) else namespaces.create
                self._inner = enter(self._path, netlink.Socket)
            return self._inner

    @property
    def active(self) -> bool:
        return bool(self._peers)

    @property
    def implementation(self) -> str:
        if (link := self._link) is None:
            return ""
        return "kernel" if link.kind == "wireguard" else "wireguard-go"

    @property
    def control(self) -> Path | None:
        """wireguard-go's control socket, if that program is used. A connection to it closes when the program exits."""
        return self._device.control if self._link and self._device.control.exists() else None

    def connect(self, host: netlink.Socket, plan: TunnelPlan) -> bool:
        """Make the tunnel match the plan. `host` is a netlink socket in the host's namespace.

        Returns whether the device had to be created. Raises MissingProgram, Conflict if another program uses the port,
        or Unavailable with WireGuard's error message."""
        with self._lock:
            self._adopt(plan)
            try:
                return self._set_up(host, plan)
            except PyswarmError as error:
                self._failure = failure_reason(error, plan.own, self._port)
                raise
            finally:
                self._publish(plan)

    def _adopt(self, plan: TunnelPlan) -> None:
        """Take the plan's peers, and keep the paths that this agent or the previous one has chosen."""
        if self._plan is None:
            self._saved = json_records.read(self._record, dict[str, _SavedPath]) or {}
        peers: dict[str, Peer] = {}
        for node in plan.peers:
            saved = self._saved.get(node.addr, _SavedPath())
            peer = self._peers.get(node.addr) or Peer(
                node, Choice(via=saved.via), PathMtu(limit=saved.mtu), unreachable=saved.unreachable
            )
            if peer.node.id != node.id and peer.node.key != node.key:  # another node has taken the address
                peer = Peer(node)
            peer.node, peer.choice = node, peer.choice.among(plan.relays_to(node))
            peers[node.addr] = peer
        self._plan, self._peers, self._failure, self._routable = plan, peers, None, {}

    def _set_up(self, host: netlink.Socket, plan: TunnelPlan) -> bool:
        self._link = self._find_link()
        is_new = self._link is None and bool(plan.peers)
        if is_new:
            self._device.create(host, self._port)
            self._link = self._find_link()
        if self._link is not None:
            self._configure_namespace(self._link.index, plan)
            self._configure_device(plan)
        return is_new

    def _find_link(self) -> netlink.Link | None:
        return next((link for link in self.route.links() if link.name == self._device.name), None)

    def _configure_namespace(self, index: int, plan: TunnelPlan) -> None:
        sysctls = {"net/ipv4/ip_forward": str(int(plan.own.relays))}
        for interface in ("all", self._device.name):
            sysctls |= {f"net/ipv4/conf/{interface}/{name}": "0" for name in ("send_redirects", "rp_filter")}
        namespaces.run_in(self._path, lambda: namespaces.write_sysctls(sysctls))
        self._echo = self._echo or namespaces.run_in(self._path, EchoSocket)
        routes = plan.routes()
        wanted = set(map(host_subnet, routes.values()))
        present = {
            cidr for at, cidr in self.route.addresses() if at == index and not cidr.startswith("fe80:")
        }
        self.route.run(
            [
                link_messages.link_mtu(index, plan.mtu),
                *(route_messages.address(index, cidr) for cidr in sorted(wanted - present)),
                *(route_messages.route(to, index=index, source=source) for to, source in routes.items()),
                # This also deletes the routes that have the address as their source.
                *(route_messages.address(index, cidr, delete=True) for cidr in sorted(present - wanted)),
            ]
        )
        self._save_paths(index, plan)

    def _configure_device(self, plan: TunnelPlan) -> None:
        actual, private_key = self._device.read(), self.keys.in_force(plan.own.key)
        has_new_key = actual.public_key != public_key(private_key)
        arguments = ["private-key", "/dev/stdin"] if has_new_key else []
        known = actual.peers
        if actual.port != self._port:
            check_port(self._port)
            arguments += ["listen-port", str(self._port)]
            # All nodes change their port together, so the endpoints are outdated.
            arguments += [argument for key in known for argument in settings.remove_peer(key)]
            known = dict[str, settings.PeerState]()
        arguments += settings.peer_changes(plan, known, self._candidates)
        self._device.change(arguments, private_key)
        if arguments and self.control is not None:
            enlarge_buffers(self._device.name)
        for peer in self._probed_peers(plan):
            if has_new_key or peer.node.key not in known:
                peer.await_handshake(known.get(peer.node.key, settings.PeerState()))
                self._probe(plan, peer)

    def _probed_peers(self, plan: TunnelPlan) -> list[Peer]:
        """Return the peers with a key, except those with an IPv6 `addr`, which registering replaces."""
        return [self._peers[node.addr] for node in plan.keyed_peers if ":" not in node.addr]

    def _candidates(self, node: TunnelNode) -> Sequence[str]:
        if node not in self._routable:
            self._routable[node] = list(filter(_has_route, node.candidate_endpoints(self._port)))
        return self._routable[node]

    def _probe(self, plan: TunnelPlan, peer: Peer) -> None:
        assert self._echo is not None
        for destination, size in peer.probes(plan):
            self._echo.send(destination, size)

    def check(self) -> bool:
        """Run one round without waiting for replies, and return whether `destinations` has changed."""
        with self._lock:
            plan, before = self._plan, self.destinations
            if plan is None or self._link is None or self._echo is None:
                return False
            peers, replies = self._probed_peers(plan), self._echo.replies()
            for peer in peers:
                peer.receive(plan, replies)
            try:
                self._dial(plan, peers)
            finally:
                for peer in peers:
                    self._probe(plan, peer)
            if self._chosen_paths(plan) != self._saved:
                self._save_paths(self._link.index, plan)
            self._publish(plan)
            return self.destinations != before

    def _dial(self, plan: TunnelPlan, peers: Sequence[Peer]) -> None:
        self._round += 1
        if self._round % _REFRESH_ROUNDS:
            peers = [peer for peer in peers if peer.needs_state(plan)]
        if not peers:
            return
        states = self._device.read().peers
        arguments: list[str] = []
        for peer in peers:
            self._routable.pop(peer.node, None)  # the host's routes may have changed
            state = states.get(peer.node.key, settings.PeerState())
            arguments += peer.dial(plan, state, self._candidates(peer.node))
        self._device.change(arguments)

    def _chosen_paths(self, plan: TunnelPlan) -> dict[str, _SavedPath]:
        return {
            addr: _SavedPath(
                peer.choice.via, min(peer.mtu.limit, plan.mtu), peer.destination(plan), peer.unreachable
            )
            for addr, peer in self._peers.items()
            if peer.choice.via != DIRECT or peer.mtu.limit or peer.unreachable
        }

    def _save_paths(self, index: int, plan: TunnelPlan) -> None:
        """Record the paths, and give those with a small MTU a route of their own."""
        chosen = self._chosen_paths(plan)
        narrow = {path.destination: path for path in chosen.values() if path.mtu}
        outdated = {path.destination for path in self._saved.values() if path.mtu} - narrow.keys()
        if narrow or outdated:
            route = partial(route_messages.route, index=index, table=fragments.ROUTING_TABLE)
            self.route.run(route(to, delete=True) for to in sorted(outdated))
            self.route.run([fragments.RULE, *(route(to, mtu=path.mtu) for to, path in narrow.items())])
            namespaces.run_in(self._path, lambda: fragments.reroute(narrow))
        if chosen != self._saved:
            record = {addr: asdict(path) for addr, path in chosen.items()}
            with contextlib.suppress(OSError):  # without the record, the next agent finds the paths again
                durable.write(self._record, json.dumps(record).encode())
        self._saved = chosen

    def _publish(self, plan: TunnelPlan) -> None:
        self.destinations = {addr: peer.destination(plan) for addr, peer in self._peers.items()}
        self.unreachable = frozenset(
            addr
            for addr, peer in self._peers.items()
            if self._failure or peer.unreachable or not peer.node.key
        )
        self.paths = tuple(
            PeerPath(peer_id=peer.node.id, state="down", reason=self._failure)
            if self._failure
            else peer.report(plan, self._port, routable=bool(self._candidates(peer.node)))
            for peer in self._peers.values()
            if peer.node.id
        )

    def close(self) -> None:
        """Close the sockets. The tunnel keeps running."""
        with self._lock:
            for handle in (self._inner, self._echo):
                if handle is not None:
                    handle.close()
            self._inner = self._echo = self._link = self._plan = None
            self._peers, self.destinations, self.paths, self.unreachable = {}, {}, (), frozenset()

    def remove(self) -> None:
        """Delete the device and its namespace, which also ends wireguard-go. Idempotent."""
        with self._lock:
            if namespaces.is_mounted(self._path):
                self.route.run([link_messages.link_delete(name=self._device.name)])
                # A killed wireguard-go leaves its control socket behind.
                self._device.control.unlink(missing_ok=True)
            self.close()
            self._record.unlink(missing_ok=True)
            namespaces.drop(self._path)


def _has_route(endpoint: str) -> bool:
    """Return whether the host can send to an endpoint on another machine. No packet is sent."""
    host, _, port = endpoint.rpartition(":")
    host = host.strip("[]")
    try:
        netlink.packed_address(host)  # never resolve a name
        with socket.socket(family_of(host), socket.SOCK_DGRAM) as sender:
            sender.connect((host, int(port)))
            return sender.getsockname()[0] != host
    except OSError, ValueError, OverflowError:
        return False
