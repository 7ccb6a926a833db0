"""Describes the paths between nodes, for the command line, the web UI and notifications."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

from pyswarm.docker import human
from pyswarm.objects import Finding, Node, NodeState, PathReport, PeerPath, Task
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.tasks.states import running
from pyswarm.status.wording import advice

_BEST_FIRST = ("direct", "relayed", "unknown", "down")
_NAMES_SHOWN = 5


@dataclass(frozen=True)
class PathMap:
    """The paths between the nodes that are ready. A node that is down is a problem of its own."""

    names: Mapping[str, str]
    """The nodes' hostnames by id."""
    reported: Mapping[frozenset[str], PeerPath]
    """The worse direction of each pair that has a tunnel or a blocked plain path. Other pairs use plain VXLAN."""
    slow: Sequence[str] = ()
    """The ids of the nodes that use wireguard-go."""
    blocked_senders: Mapping[tuple[str, str], set[str]] = field(
        default_factory=dict[tuple[str, str], set[str]]
    )
    """By node id and network id: the nodes whose plain VXLAN does not reach the tasks there."""

    @classmethod
    def of_nodes(cls, nodes: Iterable[Node], reports: Sequence[PathReport]) -> PathMap:
        ready = (node for node in nodes if node.status.state == NodeState.READY)
        return cls.of_names({node.id: node.description.hostname for node in ready}, reports)

    @classmethod
    def of_names(cls, names: Mapping[str, str], reports: Sequence[PathReport]) -> PathMap:
        reports = [report for report in reports if report.node_id in names]
        reported: dict[frozenset[str], PeerPath] = {}
        senders: dict[tuple[str, str], set[str]] = {}
        for report in reports:
            for path in (*report.paths, *report.blocked):
                if path.peer_id in names:
                    pair = frozenset((report.node_id, path.peer_id))
                    reported[pair] = max(reported.get(pair, path), path, key=_severity)
                    for network_id in path.network_ids:
                        senders.setdefault((path.peer_id, network_id), set()).add(report.node_id)
        slow = [report.node_id for report in reports if report.implementation == "wireguard-go"]
        return cls(names, reported, slow, senders)

    def with_blocked(self, pairs: Iterable[frozenset[str]]) -> PathMap:
        """Return the map with more pairs whose plain VXLAN packets are lost."""
        down = PeerPath(peer_id="", state="down", encrypted=False, plain=True)
        added = {pair: down for pair in pairs if self.between(*pair).state != "down"}
        return replace(self, reported={**self.reported, **added})

    def only(self, *, plain: bool) -> PathMap:
        """Return the map with only the blocked plain paths, or only the tunnels."""
        return replace(
            self, reported={pair: path for pair, path in self.reported.items() if path.plain == plain}
        )

    @cached_property
    def _down(self) -> Mapping[str, Sequence[str]]:
        """By node id: the peers to which its path is down."""
        peers: dict[str, list[str]] = {}
        for pair, path in self.reported.items():
            if path.state == "down":
                for node_id in pair:
                    peers.setdefault(node_id, []).extend(pair - {node_id})
        return peers

    @property
    def total(self) -> int:
        return len(self.names) * (len(self.names) - 1) // 2

    def between(self, node_id: str, peer_id: str) -> PeerPath:
        plain = PeerPath(peer_id=peer_id, state="direct", encrypted=False)
        return self.reported.get(frozenset((node_id, peer_id)), plain)

    def peers(self, node_id: str) -> list[str]:
        others = self.names.keys() - {node_id} if node_id in self.names else set[str]()
        return self._by_name(others)

    def _by_name(self, node_ids: Iterable[str]) -> list[str]:
        return sorted(node_ids, key=lambda node_id: (human.natural(self.names[node_id]), node_id))

    def connects(self, node_id: str) -> bool:
        """Return whether all of a node's reported paths work."""
        return all(
            path.state in ("direct", "relayed") for pair, path in self.reported.items() if node_id in pair
        )

    def is_cut_off(self, node_id: str) -> bool:
        """Return whether a node has no working tunnel to most other nodes."""
        down = sum(self.between(node_id, peer_id).encrypted for peer_id in self._down.get(node_id, ()))
        return down > 0 and 2 * down > len(self.names) - 1

    def blocked_paths_to(self, tasks: Iterable[Task]) -> list[tuple[str, str]]:
        """Return the blocked plain paths that have traffic for running tasks, as the ids of sender and receiver."""
        if not self.blocked_senders:
            return []
        places = {
            (task.node_id, joined.network_id) for task in filter(running, tasks) for joined in task.networks
        }
        return sorted(
            {(sender, place[0]) for place in places for sender in self.blocked_senders.get(place, ())}
        )

    def cuts_off(self, tasks: Sequence[Task]) -> bool:
        """Return whether a running task is behind a blocked plain path, or on a node that is cut off."""
        node_ids = {task.node_id for task in filter(running, tasks)}
        return any(map(self.is_cut_off, node_ids)) or bool(self.blocked_paths_to(tasks))

    def describe_blocked(self, tasks: Iterable[Task]) -> Finding | None:
        """Return from which nodes a service's tasks are cut off by blocked plain paths, and why, if they are."""
        if not (pairs := self.blocked_paths_to(tasks)):
            return None
        receivers = {receiver for _, receiver in pairs}
        senders = {sender for sender, _ in pairs}
        others = "other nodes" if senders & receivers else self.listed(senders)
        cause = self.between(*pairs[0]).reason
        text = f"its tasks on {self.listed(receivers)} are cut off from {others}: {cause}"
        return Finding(check="overlay", text=text, remedy=advice(cause))

    def route(self, path: PeerPath) -> str:
        if path.state == "relayed":
            return f"relayed through {self.names.get(path.relay_id, 'a manager')}"
        return "connecting" if path.state == "unknown" else path.state

    def describe(self, path: PeerPath) -> str:
        route = self.route(path)
        if path.encrypted or path.plain:
            text = route if path.state == "down" else f"{route}, encrypted"
        else:
            text = "direct, not encrypted" + ("" if path.state == "direct" else f"; its tunnel is {route}")
        return f"{text}; {path.reason}" if path.reason else text

    def lines(self, node_id: str) -> list[str]:
        """Return a node's paths, with one line for all peers that it reaches in the same way."""
        groups = group_by(self.peers(node_id), lambda peer_id: self.describe(self.between(node_id, peer_id)))
        return [f"Path to {self.listed(peers)}: {text}" for text, peers in groups.items()]

    def summary(self) -> str:
        states = Counter[str](path.state for path in self.reported.values() if path.encrypted)
        encrypted = states.total()
        blocked = sum(path.plain for path in self.reported.values())
        states["direct"] += self.total - encrypted - blocked
        states["down"] += blocked
        counts = ", ".join(f"{states[state]} {state}" for state in _BEST_FIRST if states[state])
        return f"Paths: {counts}; {'all' if encrypted == self.total else encrypted or 'none'} encrypted"

    def speed_notes(self, node_id: str = "") -> Iterator[str]:
        """Yield a note if this node, or without an id any node, lacks WireGuard in its kernel."""
        if slow := [slow_id for slow_id in self.slow if node_id in ("", slow_id)]:
            yield f"Encryption on {self.listed(slow)} uses the slow wireguard-go: the kernel lacks WireGuard"

    def outages(self) -> dict[str, list[Finding]]:
        """Return the paths that are down, by node id. Each is listed once, under the end with more such paths."""
        down = [pair for pair, path in self.reported.items() if path.state == "down"]
        counts = Counter(node_id for pair in down for node_id in pair)
        outages: dict[str, list[Finding]] = {}
        for pair in down:
            peer_id, node_id = sorted(pair, key=lambda end: (counts[end], self.names[end], end))
            outages.setdefault(node_id, []).append(self._outage(node_id, peer_id))
        return outages

    def outages_of(self, node_id: str) -> list[Finding]:
        """Return all of a node's paths that are down."""
        return [self._outage(node_id, peer_id) for peer_id in self._by_name(self._down.get(node_id, ()))]

    def _outage(self, node_id: str, peer_id: str) -> Finding:
        path = self.between(node_id, peer_id)
        ends = " and ".join(sorted((self.names[node_id], self.names[peer_id])))
        text = f"the {'path' if path.encrypted or path.plain else 'tunnel'} between {ends} is down"
        return Finding(
            check="overlay",
            text=f"{text}: {path.reason}" if path.reason else text,
            remedy=advice(path.reason),
        )

    def listed(self, node_ids: Iterable[str]) -> str:
        names = sorted((self.names[node_id] for node_id in node_ids), key=human.natural)
        return human.list_first(names, _NAMES_SHOWN)


def _severity(path: PeerPath) -> tuple[int, bool, bool]:
    return _BEST_FIRST.index(path.state), path.plain, path.reason is not None
