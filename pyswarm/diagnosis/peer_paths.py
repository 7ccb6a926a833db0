"""Describes the paths between nodes, for the command line, the web UI and notifications."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from pyswarm.docker import human
from pyswarm.objects import Finding, Node, NodeState, PathReport, PeerPath
from pyswarm.status.wording import advice

_BEST_FIRST = ("direct", "relayed", "unknown", "down")
_NAMES_SHOWN = 5


@dataclass(frozen=True, slots=True)
class PathMap:
    """The paths between the nodes that are ready. A node that is down is a problem of its own."""

    names: Mapping[str, str]
    """The nodes' hostnames by id."""
    tunnels: Mapping[frozenset[str], PeerPath]
    """The worse direction of each pair that has a tunnel. Other pairs use plain VXLAN, which is not monitored."""
    slow: Sequence[str] = ()
    """The ids of the nodes that use wireguard-go."""
    blocked: frozenset[frozenset[str]] = frozenset()
    """The pairs whose plain VXLAN packets were lost in a probe."""

    @classmethod
    def of_nodes(cls, nodes: Iterable[Node], reports: Sequence[PathReport]) -> PathMap:
        ready = (node for node in nodes if node.status.state == NodeState.READY)
        return cls.of_names({node.id: node.description.hostname for node in ready}, reports)

    @classmethod
    def of_names(cls, names: Mapping[str, str], reports: Sequence[PathReport]) -> PathMap:
        reports = [report for report in reports if report.node_id in names]
        tunnels: dict[frozenset[str], PeerPath] = {}
        for report in reports:
            for path in report.paths:
                if path.peer_id in names:
                    pair = frozenset((report.node_id, path.peer_id))
                    tunnels[pair] = max(tunnels.get(pair, path), path, key=_severity)
        slow = [report.node_id for report in reports if report.implementation == "wireguard-go"]
        return cls(names, tunnels, slow)

    @property
    def total(self) -> int:
        return len(self.names) * (len(self.names) - 1) // 2

    def between(self, node_id: str, peer_id: str) -> PeerPath:
        plain = PeerPath(peer_id=peer_id, state="direct", encrypted=False)
        return self.tunnels.get(frozenset((node_id, peer_id)), plain)

    def peers(self, node_id: str) -> list[str]:
        others = self.names.keys() - {node_id} if node_id in self.names else set[str]()
        return sorted(others, key=lambda peer_id: (human.natural(self.names[peer_id]), peer_id))

    def connects(self, node_id: str) -> bool:
        """Return whether all of a node's tunnels work."""
        return all(
            path.state in ("direct", "relayed") for pair, path in self.tunnels.items() if node_id in pair
        )

    def is_cut_off(self, node_id: str) -> bool:
        """Return whether a node has no working path to most other nodes."""
        if not self.tunnels:
            return False
        paths = [self.between(node_id, peer_id) for peer_id in self.names if peer_id != node_id]
        return 2 * sum(path.encrypted and path.state == "down" for path in paths) > len(paths)

    def route(self, path: PeerPath) -> str:
        if path.state == "relayed":
            return f"relayed through {self.names.get(path.relay_id, 'a manager')}"
        return "connecting" if path.state == "unknown" else path.state

    def describe(self, path: PeerPath) -> str:
        route = self.route(path)
        if path.encrypted:
            text = route if path.state == "down" else f"{route}, encrypted"
        else:
            text = "direct, not encrypted" + ("" if path.state == "direct" else f"; its tunnel is {route}")
        return f"{text}; {path.reason}" if path.reason else text

    def lines(self, node_id: str) -> list[str]:
        """Return a node's paths, with one line for all peers that it reaches in the same way."""
        groups: dict[str, list[str]] = {}
        for peer_id in self.peers(node_id):
            blocked = frozenset((node_id, peer_id)) in self.blocked
            text = "down" if blocked else self.describe(self.between(node_id, peer_id))
            groups.setdefault(text, []).append(peer_id)
        return [f"Path to {self.listed(peers)}: {text}" for text, peers in groups.items()]

    def summary(self) -> str:
        states = Counter[str](path.state for path in self.tunnels.values() if path.encrypted)
        encrypted = states.total()
        states["direct"] += self.total - encrypted - len(self.blocked)
        states["down"] += len(self.blocked)
        counts = ", ".join(f"{states[state]} {state}" for state in _BEST_FIRST if states[state])
        return f"Paths: {counts}; {'all' if encrypted == self.total else encrypted or 'none'} encrypted"

    def speed_notes(self, node_id: str = "") -> Iterator[str]:
        """Yield a note if this node, or without an id any node, lacks WireGuard in its kernel."""
        if slow := [slow_id for slow_id in self.slow if node_id in ("", slow_id)]:
            yield f"Encryption on {self.listed(slow)} uses the slow wireguard-go: the kernel lacks WireGuard"

    def outages(self) -> dict[str, list[Finding]]:
        """Return the paths that are down, by node id. Each is listed once, under the end with more such paths."""
        down = [pair for pair, path in self.tunnels.items() if path.state == "down"]
        counts = Counter(node_id for pair in down for node_id in pair)
        outages: dict[str, list[Finding]] = {}
        for pair in down:
            peer_id, node_id = sorted(pair, key=lambda end: (counts[end], self.names[end], end))
            outages.setdefault(node_id, []).append(self._outage(node_id, peer_id))
        return outages

    def outages_of(self, node_id: str) -> list[Finding]:
        """Return all of a node's paths that are down."""
        peers = self.peers(node_id) if self.tunnels else ()
        return [self._outage(node_id, peer) for peer in peers if self.between(node_id, peer).state == "down"]

    def _outage(self, node_id: str, peer_id: str) -> Finding:
        path = self.between(node_id, peer_id)
        ends = " and ".join(sorted((self.names[node_id], self.names[peer_id])))
        text = f"the {'path' if path.encrypted else 'tunnel'} between {ends} is down"
        return Finding(
            check="overlay",
            text=f"{text}: {path.reason}" if path.reason else text,
            remedy=advice(path.reason),
        )

    def listed(self, node_ids: Iterable[str]) -> str:
        names = sorted((self.names[node_id] for node_id in node_ids), key=human.natural)
        return human.list_first(names, _NAMES_SHOWN)


def _severity(path: PeerPath) -> tuple[int, bool]:
    return _BEST_FIRST.index(path.state), path.reason is not None
