"""Lists the paths between nodes, from the agents' reports and the nodes' records. Does no I/O."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from manager.data_path.peers import registered_nodes
from manager.state import View
from pyswarm.data_path import needs_tunnel
from pyswarm.objects import Node, NodeState, PathReport, PeerPath
from pyswarm.risks.encryption import tunnel_obstacle


def live_nodes(view: View) -> list[Node]:
    """Return the nodes that have a data path and are not Down."""
    return [node for node in registered_nodes(view) if node.status.state != NodeState.DOWN]


def tunnel_paths(view: View, reports: Mapping[str, PathReport], node_id: str = "") -> Iterator[PathReport]:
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
        if paths:
            yield replace(report, paths=tuple(paths))
