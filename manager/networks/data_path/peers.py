"""Keeps the peer table and the agents' path reports in the leader's memory. Does no I/O."""

from collections.abc import Sequence
from dataclasses import replace

from manager.core.state import Changed, View
from manager.networks.data_path import claims
from pyswarm.objects import Cluster, Network, Node, NodeState, PathReport, PeerEntry, PeerPath, PeerTable
from pyswarm.rules.networks.data_path import is_private, is_private_address, needs_tunnel

MAX_CANDIDATES = 8


class PeerDirectory:
    """The current peer table, and the change that brings any table since the last `forget_change` up to date."""

    def __init__(self) -> None:
        self.table = PeerTable()
        self.change: PeerTable | None = None
        self.reports: dict[str, PathReport] = {}
        """The latest report of each node that is not Down, by node id."""
        self._unconfirmed: dict[str, dict[str, PeerPath]] = {}
        """The blocked paths whose peers have sent no heartbeat since the report, by node id and peer id. They are kept
        out of `reports`, because a dead machine answers no probes either, and is not Down at once."""
        self._changed_ids: set[str] = set()
        self._view: View | None = None
        """The state that the table was built from, or None if the table is stale."""

    def note(self, changes: Sequence[Changed]) -> None:
        for change in changes:
            if isinstance(change.obj, Node) and (
                change.after is None or change.obj.status.state == NodeState.DOWN
            ):
                self.reports.pop(change.obj.id, None)
                self._unconfirmed.pop(change.obj.id, None)
            if _inputs(change.before) != _inputs(change.after):
                self._view = None

    def record(self, node: Node, report: PathReport) -> None:
        known = {path.peer_id for path in self.reports.get(node.id, PathReport()).blocked}
        confirmed = tuple(path for path in report.blocked if path.peer_id in known)
        self.reports[node.id] = replace(report, node_id=node.id, blocked=confirmed)
        self._unconfirmed.pop(node.id, None)
        if new := {path.peer_id: path for path in report.blocked if path.peer_id not in known}:
            self._unconfirmed[node.id] = new
        if _relays(node):
            self._view = None

    def note_heartbeat(self, peer_id: str) -> None:
        """Accept the reports of blocked paths to a node, which has shown that it is alive."""
        for node_id, paths in self._unconfirmed.items():
            if path := paths.pop(peer_id, None):
                report = self.reports[node_id]
                self.reports[node_id] = replace(report, blocked=(*report.blocked, path))

    def reaches(self, node_id: str) -> bool:
        """Return whether a relay gets answers from the node's machine through the tunnel."""
        return any(
            path.peer_id == node_id and path.state in ("direct", "relayed")
            for peer in self.table.peers
            if peer.relay and peer.node_id in self.reports
            for path in self.reports[peer.node_id].paths
        )

    def refresh(self, view: View) -> bool:
        """Bring the table up to date, and return whether it changed."""
        if self._view is view:
            return False
        self._view = view
        table = PeerTable(policy=view.encryption, peers=self._entries(view))
        if table == self.table:
            return False
        self._changed_ids.update(peer.node_id for peer in set(table.peers) ^ set(self.table.peers))
        changed = tuple(peer for peer in table.peers if peer.node_id in self._changed_ids)
        removed = tuple(sorted(self._changed_ids - {peer.node_id for peer in changed}))
        self.table, self.change = table, replace(table, complete=False, peers=changed, removed=removed)
        return True

    def forget_change(self) -> None:
        self.change = None
        self._changed_ids.clear()

    def _entries(self, view: View) -> tuple[PeerEntry, ...]:
        nodes = claims.owners(registered_nodes(view))
        mode = view.encryption.prepare
        has_tunnels = any(needs_tunnel(mode, node) for node in nodes) or any(
            network.spec.encrypted for network in view.networks()
        )
        if not has_tunnels:
            return tuple(map(_plain_entry, nodes))
        # Only relays are believed: they are managers, and each has a tunnel to every translated node.
        endpoints: dict[str, list[str]] = {}
        for relay in filter(_relays, nodes):
            for path in self.reports.get(relay.id, PathReport()).paths:
                if path.state == "direct" and path.endpoint:
                    endpoints.setdefault(path.peer_id, []).append(path.endpoint)
        return tuple(_tunnel_entry(node, endpoints.get(node.id, ())) for node in nodes)


def registered_nodes(view: View) -> list[Node]:
    """Return the nodes that have a data path, sorted by id. A node that is Down is left out once another has its
    address, as when its machine has joined again."""
    nodes = sorted((node for node in view.nodes() if node.data_path_addr), key=lambda node: node.id)
    by_claim = sorted(nodes, key=lambda node: (node.status.state != NodeState.DOWN, node.status.since))
    holders = {node.node_addr: node for node in by_claim}
    return [node for node in nodes if node.status.state != NodeState.DOWN or holders[node.node_addr] is node]


def _inputs(obj: object) -> object:
    """Return the part of a stored object that the table depends on."""
    match obj:
        case Node():
            return _tunnel_entry(obj, ()), claims.lost_address(obj)
        case Cluster():
            return obj.encryption.policy
        case Network() if obj.spec.encrypted:
            return obj.id
        case _:
            return None


def _relays(node: Node) -> bool:
    is_manager = node.role == node.spec.role == "manager"
    return is_manager and bool(node.description.wireguard_key)


def _plain_entry(node: Node) -> PeerEntry:
    observed = node.addresses.observed
    return PeerEntry(
        node_id=node.id,
        hostname=node.description.hostname,
        node_addr=node.node_addr,
        local_addr=node.data_path_addr,
        number=node.number,
        private=is_private(node),
        observed_addr="" if observed == node.data_path_addr or ":" in observed else observed,
    )


def _tunnel_entry(node: Node, endpoints: Sequence[str]) -> PeerEntry:
    return replace(
        _plain_entry(node),
        key=node.description.wireguard_key,
        addresses=_candidates(node),
        endpoints=tuple(dict.fromkeys(endpoints)) if node.addresses.translated else (),
        relay=_relays(node),
        mtu=node.description.mtu,
        down=node.status.state == NodeState.DOWN,
    )


def _candidates(node: Node) -> tuple[str, ...]:
    known = [node.data_path_addr, node.status.addr, node.addresses.observed, *node.outside_addrs]
    if node.addresses.translated:
        known.sort(key=is_private_address)
    others = sorted(node.addresses.local, key=is_private_address)
    return tuple(dict.fromkeys(filter(None, (*known, *others))))[:MAX_CANDIDATES]
