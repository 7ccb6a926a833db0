"""Describes the data that replicas left on a lost node when they started elsewhere with an empty inherited volume."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace

from pyswarm.anonymous_volumes import LEFT_ON_LABEL
from pyswarm.objects import Node, Reason, Volume
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


def left_on(volume: Volume) -> list[str]:
    """Return the ids of the other nodes that have earlier data of an inherited volume, oldest first."""
    return volume.spec.labels.get(LEFT_ON_LABEL, "").split()


def with_left_on(volume: Volume, node_ids: Iterable[str]) -> Volume:
    """Return the volume with these nodes, except its home node, recorded as having earlier data."""
    labels = {key: value for key, value in volume.spec.labels.items() if key != LEFT_ON_LABEL}
    if others := [node_id for node_id in node_ids if node_id != volume.node_id]:
        labels[LEFT_ON_LABEL] = " ".join(others)
    return replace(volume, spec=replace(volume.spec, labels=labels))


def notices(volume: Volume, nodes: Mapping[str, Node]) -> list[Reason]:
    """Return a notice for each node of the cluster that has earlier data of the volume."""
    home, owner = nodes.get(volume.node_id), volume.owner
    return [
        reason(
            Code.REPLICA_STARTED_EMPTY,
            replica=owner.replica,
            path=owner.path,
            volume=volume.spec.name,
            node=nodes[node_id].description.hostname,
            home=home.description.hostname,
        )
        for node_id in left_on(volume)
        if owner is not None and home is not None and node_id in nodes
    ]
