"""Describes this node's paths for `pyswarm join`, which on a worker cannot ask the managers."""

from collections.abc import AsyncIterator, Callable
from dataclasses import replace

from pyswarm.api.local_agent import PathsDescription
from pyswarm.objects import PathReport, PeerPath, PeerTable
from pyswarm.rules.networks.data_path import encrypts
from pyswarm.rules.networks.peer_paths import PathMap

PathReports = Callable[[], AsyncIterator[PathReport]]


def describe_paths(node_id: str, table: PeerTable, report: PathReport) -> PathsDescription:
    peers = {peer.node_id: peer for peer in table.peers if not peer.down}
    if node_id not in peers:
        return {"connected": False, "cut_off": False, "lines": []}
    reported = {path.peer_id: path for path in report.paths}
    tunnels = tuple(
        reported.get(peer_id, PeerPath(peer_id=peer_id))
        for peer_id, peer in peers.items()
        if peer_id != node_id and encrypts(table.policy.send, peers[node_id], peer)
    )
    names = {peer_id: peer.hostname for peer_id, peer in peers.items()}
    paths = PathMap.of_names(names, [replace(report, node_id=node_id, paths=tunnels)])
    remedies = dict.fromkeys(outage.remedy for outage in paths.outages_of(node_id) if outage.remedy)
    return {
        "connected": paths.connects(node_id),
        "cut_off": paths.is_cut_off(node_id),
        "lines": [*paths.lines(node_id), *remedies, *paths.speed_notes()],
    }
