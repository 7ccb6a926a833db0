"""Lists the paths between nodes, from the agents' reports and the nodes' records. Does no I/O."""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from manager.core.state import View
from manager.networks.data_path.peers import registered_nodes
from pyswarm.objects import Node, NodeState, PathReport, PeerPath
from pyswarm.rules.networks.data_path import encrypts, needs_tunnel
from pyswarm.rules.networks.encryption import tunnel_obstacle
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


def live_nodes(view: View) -> list[Node]:
    """Return the nodes that have a data path and are not Down."""
    return [node for node in registered_nodes(view) if node.status.state != NodeState.DOWN]


def list_paths(view: View, reports: Mapping[str, PathReport], node_id: str = "") -> Iterator[PathReport]:
    """Yield the paths between live nodes that are reported or should be, optionally only those from and to one node."""
    policy, nodes = view.encryption, {node.id: node for node in live_nodes(view)}
    prepared = {id for id, node in nodes.items() if needs_tunnel(policy.prepare, node)}
    encrypting = {id for id in prepared if needs_tunnel(policy.send, nodes[id])}
    obstacles = {id: tunnel_obstacle(node) for id, node in nodes.items()} if prepared else {}
    for source in nodes:
        report = reports.get(source, PathReport(node_id=source))
        reported = {path.peer_id: path for path in report.paths if path.peer_id in nodes}
        due = nodes.keys() if source in prepared else prepared
        paths: list[PeerPath] = []
        for target in sorted({*due, *reported} - {source}):
            if node_id not in ("", source, target):
                continue
            path = reported.get(target) or PeerPath(peer_id=target)
            if target in due and (obstacle := obstacles[source] or obstacles[target]):
                path = PeerPath(peer_id=target, state="down", reason=obstacle)
            encrypted = source in encrypting or target in encrypting
            paths.append(path if path.encrypted == encrypted else replace(path, encrypted=encrypted))
        blocked = tuple(
            _blocked_path(view, nodes[source], nodes[path.peer_id], path.network_ids)
            for path in report.blocked
            if path.peer_id in nodes
            and path.peer_id != source
            and node_id in ("", source, path.peer_id)
            and not encrypts(policy.send, nodes[source], nodes[path.peer_id])
        )
        if paths or blocked:
            yield replace(report, paths=tuple(paths), blocked=blocked)


def _blocked_path(view: View, node: Node, peer: Node, network_ids: tuple[str, ...]) -> PeerPath:
    """Return a plain path that is down, with the likely cause."""
    if behind_nat := next((end for end in (node, peer) if end.addresses.translated), None):
        cause = reason(Code.VXLAN_BEHIND_NAT, node=behind_nat.hostname_or_id)
    else:
        cause = reason(Code.VXLAN_BLOCKED, port=view.settings.data_path_port)
    return PeerPath(
        peer_id=peer.id, state="down", reason=cause, encrypted=False, plain=True, network_ids=network_ids
    )
